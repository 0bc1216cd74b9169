/**
 * Restores single topics, queues and plugins into a running cluster. A topic that keeps its name comes with its consumers,
 * unless the cluster has never had them. Otherwise it is created read-only under a new id, filled, and opened.
 */

import { quoteShort } from '../base/text.ts';
import { CallboardError } from '../client/index.ts';
import { matchesGlob } from '../model/mirror/spec.ts';
import { foldDependents, impactUnknown } from '../model/operations/dependents.ts';
import type { Impact } from '../model/operations/impact.ts';
import { descendsFrom, existsText, restoredBefore } from '../model/operations/restored-topics.ts';
import type { Topic } from '../model/topics/topic.ts';
import { ConsumerPlan } from './consumer-plan.ts';
import { Contents } from './contents.ts';
import type { Manifest } from './manifest.ts';
import { type Cluster, clusterOf, repeatsOf } from './repeats.ts';
import { withoutRetention } from './restore.ts';
import { restoreWithConsumers } from './restore-consumers.ts';
import type { Run } from './run.ts';
import {
  checkRetention,
  namesOf,
  type Restore,
  type Restored,
  refusal,
  repeatedFor,
  type TopicChoice,
} from './selective.ts';
import type { Target } from './target.ts';
import { bytesOf, TopicCopy } from './topic-copy.ts';
import { readMetadata, topicsOf } from './verify.ts';

/** The restore would make consumers repeat their work, and has changed nothing. */
export class WouldRepeat extends Error {
  readonly impact: Impact;

  constructor(impact: Impact) {
    super('the restore would make consumers repeat their work, because it cannot bring back their positions');
    this.impact = impact;
  }
}

/** How many earlier backups are searched for a topic's name. */
const EARLIER_MAX = 30;

export async function restoreTopics(
  target: Target,
  manifest: Manifest,
  run: Run,
  choice: TopicChoice,
): Promise<Restored> {
  const backup = await Contents.read(target, manifest);
  const namesakes = await namesakeNotes(target, backup, choice.topics ?? []);
  try {
    const topics = choose(backup, choice);
    const copy = new TopicCopy(target, manifest, run);
    const restore = { backup, cluster: await clusterOf(run, backup), copy, run, choice };
    const result = (await bringsConsumers(restore, topics))
      ? await restoreWithConsumers(restore, await ConsumerPlan.of(restore, topics))
      : await restoreRecords(restore, topics);
    return { ...result, notes: [...result.notes, ...namesakes] };
  } catch (error) {
    if (!(error instanceof CallboardError && error.code === 'INVALID_REQUEST') || namesakes.length === 0) throw error;
    throw new CallboardError(error.code, [error.message, ...namesakes].join('. Note: '));
  }
}

async function bringsConsumers(restore: Restore, topics: readonly Topic[]): Promise<boolean> {
  const { backup, cluster, run, choice } = restore;
  if (choice.consumers === false || choice.as !== undefined) return false;
  if ((choice.consumers ?? choice.queues ?? choice.plugins) !== undefined || cluster.isSource) return true;
  const { repeats, notes } = await repeatsOf(backup, cluster, run, absent(cluster, topics));
  return repeats.length + notes.length > 0;
}

const absent = (cluster: Cluster, topics: readonly Topic[]): Topic[] =>
  topics.filter(({ name }) => !cluster.topics.has(name));

async function restoreRecords(restore: Restore, chosen: readonly Topic[]): Promise<Restored> {
  const { backup, cluster, copy, choice } = restore;
  const recordOf = (topic: Topic) => [
    {
      type: 'topic',
      topic: choice.retention === false ? withoutRetention(topic) : topic,
      formerName: backup.topics.get(topic.id)?.name,
    },
  ];
  const notes: string[] = [];
  const [topics, unchanged]: [Topic[], Topic[]] = [[], []];
  for (const topic of chosen) {
    const checked = await copy.step('checkTopic', recordOf(topic)).catch((error) => explain(error, topic, choice));
    notes.push(...checked.notes);
    (checked.notes.includes(restoredBefore(topic.name)) ? unchanged : topics).push(topic);
  }
  checkRetention(restore, unchanged);
  // A topic that exists and has passed the cluster's check was begun by an earlier run of this restore.
  const check = repeatsImpact(restore, absent(cluster, topics));
  const impact = await (choice.consumers === false ? check.catch(impactUnknown) : check);
  if (impact.notes.length > 0 && choice.consumers !== false) throw new WouldRepeat(impact);
  const logs = copy.logsOf(topics);
  if (!choice.dryRun) {
    await copy.verify(logs);
    for (const topic of topics) {
      const begun = await copy.step('beginTopic', recordOf(topic));
      if (begun.into === undefined) continue;
      await copy.fillTopic(topic, begun);
      await copy.step('finishTopic', recordOf(topic));
    }
  }
  const names = { restored: namesOf(chosen), unchanged: namesOf(unchanged), subjects: namesOf(topics) };
  return { ...names, bytes: bytesOf(logs), notes, impact };
}

async function repeatsImpact({ backup, cluster, run }: Restore, topics: readonly Topic[]): Promise<Impact> {
  const { repeats, notes } = await repeatsOf(backup, cluster, run, topics);
  if (repeats.length > 0)
    notes.push('Each of these consumers gets all restored messages, and repeats those that it had finished.');
  return { deleted: 0, effects: foldDependents(repeats).map(repeatedFor), notes };
}

function explain(error: Error, { name }: Topic, { as }: TopicChoice): never {
  if (as !== undefined || error.message !== existsText(name)) throw error;
  throw refusal(
    `${error.message}; if it was created after the backup, --consumers keeps its records behind the restored ones`,
  );
}

/** The chosen topics under their new names. */
function choose({ topics: all, manifest }: Contents, { topics = [], as = '*' }: TopicChoice): Topic[] {
  const chosen = new Set(
    topics.flatMap((pattern) => {
      const found = [...all.values()].filter(({ name }) => matchesGlob(pattern, name));
      if (found.length > 0) return found;
      throw refusal(`backup ${manifest.id} has no topic that matches ${quoteShort(pattern)}`);
    }),
  );
  if (chosen.size > 1 && !as.includes('*'))
    throw refusal(`${chosen.size} topics cannot get one name; use a * in --as, as in '*.restored'`);
  return [...chosen].map((topic) => ({ ...topic, name: as.replaceAll('*', topic.name) }));
}

/** A backup that was made after a deletion lacks the topic, or has the one that a producer has created in its place. */
async function namesakeNotes(
  target: Target,
  { manifest, topics }: Contents,
  patterns: readonly string[],
): Promise<string[]> {
  const byName = new Map(Array.from(topics.values(), (topic) => [topic.name, topic]));
  const notes = new Map<string, string>();
  const earlier = patterns.length > 0 ? (await target.ids()).filter((id) => id < manifest.id) : [];
  for (const id of earlier.slice(-EARLIER_MAX).reverse()) {
    // An earlier backup that cannot be read must not stop the restore of this one.
    const found = await target.describe(id).catch(() => undefined);
    if (found?.state !== 'complete' || found.manifest.cluster !== manifest.cluster) continue;
    for (const other of topicsOf(await readMetadata(target, found.manifest).catch(() => []))) {
      const { name } = other;
      const topic = byName.get(name);
      const isOther = topic
        ? !descendsFrom(topic, other) && patterns.some((one) => matchesGlob(one, name))
        : patterns.includes(name);
      if (isOther && !notes.has(name))
        notes.set(
          name,
          `the older backup ${id} has ${topic ? 'another' : 'a'} topic ${name}, which was deleted since; restore that one with --id ${id}`,
        );
    }
  }
  return [...notes.values()];
}
