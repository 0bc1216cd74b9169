/**
 * Carries out a restore with consumers. The topics are filled under hidden names, and get the backup's offsets, queues and
 * delayed messages before they get their names. Every step can be repeated.
 */

import { onCode } from '../client/errors.ts';
import { CallboardError } from '../client/index.ts';
import { pluginOfGroup } from '../model/components/plugins.ts';
import { FORMATS_DOCUMENTS } from '../model/features.ts';
import { id, type TopicId } from '../model/ids.ts';
import { KIB } from '../model/limits.ts';
import type { MetadataDocument } from '../model/metadata/documents.ts';
import { COPIED_LOGS } from '../model/mirror/state.ts';
import type { RestoredTopic } from '../model/operations/backup.ts';
import { consumerText } from '../model/operations/impact-text.ts';
import type { RestoredDocument, RestoredOffsets, RestoredState } from '../model/operations/restored-topics.ts';
import { QUEUE_DOCUMENTS } from '../model/queues/named-queue.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { ConsumerPlan } from './consumer-plan.ts';
import type { Contents } from './contents.ts';
import type { BackedUpLog } from './manifest.ts';
import { withoutRetention } from './restore.ts';
import type { Rewind } from './rewind.ts';
import { call, type Run } from './run.ts';
import { namesOf, type Restore, type Restored } from './selective.ts';
import { bytesOf } from './topic-copy.ts';

const OFFSETS_PER_COMMIT = 20;
const REQUEST_CHARS = 64 * KIB;

/** The local id of each filled topic. */
type Filled = ReadonlyMap<TopicId, TopicId>;

export async function restoreWithConsumers(restore: Restore, plan: ConsumerPlan): Promise<Restored> {
  const { copy, choice } = restore;
  const topics = [...plan.filled.values()];
  const notes = [...plan.notes];
  for (const topic of [...topics, ...plan.pending])
    notes.push(...(await copy.step('checkTopic', [recordOf(restore, topic)])).notes);
  for (const rewind of plan.rewinds) await checkRewind(restore, rewind);
  if (!choice.dryRun) notes.push(...(await carryOut(restore, plan)));
  const changed = [...new Set(namesOf([...topics, ...plan.pending]))];
  const queues = plan.wholeQueues.flatMap(({ name }) => (choice.queues ? `queue ${name}` : []));
  return {
    restored: [...changed, ...namesOf(plan.unchanged)],
    unchanged: namesOf(plan.unchanged),
    subjects: [...changed, ...queues, ...plan.rewinds.map(({ consumer }) => consumerText(consumer))],
    bytes: bytesOf(copy.logsOf(topics)),
    notes,
    impact: plan.impact,
  };
}

async function checkRewind(restore: Restore, { group, offsets, outdated }: Rewind): Promise<void> {
  for (const page of pagesOf([{ group, offsets, rewinds: true }])) await runStep(restore, 'checkOffsets', page);
  if (outdated.length > 0) await call(restore.run, { call: 'previewDeleteTopics', names: outdated });
}

async function carryOut(restore: Restore, plan: ConsumerPlan): Promise<string[]> {
  const { copy, run } = restore;
  const topics = [...plan.filled.values()];
  const stateLogs = stateLogsFor(restore.backup, plan);
  await copy.verify([...copy.logsOf(topics), ...stateLogs]);
  const filled = new Map<TopicId, TopicId>();
  for (const topic of topics) {
    const begun = await copy.step('beginTopic', [recordOf(restore, topic)]);
    await copy.fillTopic(topic, begun);
    filled.set(topic.id, (begun.into as RestoredTopic).id);
  }
  if (stateLogs.length > 0) await copy.fill(stateLogs, COPIED_LOGS, await copy.step('beginState', []));

  run.progress.begin('restoring the consumers');
  for (const page of pagesOf(offsetsFor(restore.backup, plan, filled))) await runStep(restore, 'offsets', page);
  // The cluster can still refuse the offsets, so the deletion comes after them.
  for (const name of plan.rewinds.flatMap(({ outdated }) => outdated)) await deleteState(run, name);
  const hasState = topics.length + plan.wholeQueues.length + plan.rewinds.length > 0;
  const notes = hasState ? await runStep(restore, 'adopt', [stateFor(restore, plan, filled, stateLogs)]) : [];

  run.progress.begin('giving the topics their names');
  for (const topic of [...topics, ...plan.pending]) await copy.step('takeName', [{ type: 'topic', topic }]);
  return notes;
}

/** The deletion is final, because its undo would mix the outdated state with the restored one. */
async function deleteState(run: Run, name: string): Promise<void> {
  await call(run, { call: 'deleteTopic', name, final: true }).catch(onCode('UNKNOWN_TOPIC', null));
}

/** Waits for a step that may outlast its request, and repeats it after a failover. */
async function runStep(
  { copy, run }: Restore,
  action: 'checkOffsets' | 'offsets' | 'adopt',
  records: readonly unknown[],
): Promise<string[]> {
  let deadline: number | undefined;
  for (;;) {
    const begun = await copy.step(action, records);
    if (begun.job === undefined) return [...begun.notes];
    const request = { call: 'mirror', action: 'wait', name: '', options: '{}', job: begun.job } as const;
    try {
      for (;;) {
        const { result } = await run.client.call(request, { signal: run.signal });
        if (result !== undefined) return JSON.parse(result);
      }
    } catch (error) {
      deadline ??= performance.now() + run.timeoutMs;
      if (!(error instanceof CallboardError && error.retryable) || performance.now() >= deadline) throw error;
    }
  }
}

function recordOf({ backup, choice }: Restore, topic: Topic): object {
  const ends = topic.partitions.map((log) => backup.spanOf(log).end);
  const routes = backup.namespaces.filter((namespace) => namespace.startsWith('plugin-routes/'));
  const routedTo = topic.partitions.map((log, index) =>
    routes.reduce((lowest, namespace) => {
      const checkpoint = JSON.parse(backup.documents.get(namespace, `${topic.name}/${index}`)?.json ?? '{}');
      return checkpoint.source === log ? Math.min(lowest, checkpoint.offset) : lowest;
    }, ends[index] as number),
  );
  return { type: 'topic', topic: choice.retention === false ? withoutRetention(topic) : topic, ends, routedTo };
}

function stateLogsFor({ manifest, schedules, moveTargets, mapped }: Contents, plan: ConsumerPlan): BackedUpLog[] {
  const hasState = [...plan.filled.keys()].some(
    (topic) => schedules.has(topic) || moveTargets.has(topic) || mapped.has(topic),
  );
  const isNeeded = hasState || plan.queues.length + plan.wholeQueues.length > 0;
  return isNeeded ? manifest.logs.filter(({ log }) => COPIED_LOGS.includes(log)) : [];
}

function* offsetsFor(backup: Contents, plan: ConsumerPlan, filled: Filled): Generator<RestoredOffsets> {
  for (const { group, offsets } of plan.rewinds) yield { group, offsets, rewinds: true };
  for (const [group, topics] of backup.groups)
    for (const [source, positions] of topics) {
      const topic = filled.get(source);
      if (topic === undefined) continue;
      const offsets = Array.from(positions, ([index, { offset, metadata }]): RestoredOffsets['offsets'][number] => {
        // A consumer beyond the end would skip the records that are written there.
        const { end } = backup.spanOf(backup.topics.get(source)?.partitions[index]);
        return { topic, partition: id(index), offset: id(Math.min(offset, end)), metadata };
      });
      yield { group, offsets };
    }
}

function* pagesOf(all: Iterable<RestoredOffsets>): Generator<RestoredOffsets[]> {
  let [page, chars] = [[] as RestoredOffsets[], 0];
  // A group without offsets is sent too, for the cluster to check.
  for (const { offsets, ...rest } of all)
    for (let at = 0; at === 0 || at < offsets.length; at += OFFSETS_PER_COMMIT) {
      page.push({ ...rest, offsets: offsets.slice(at, at + OFFSETS_PER_COMMIT) });
      chars += JSON.stringify(page.at(-1)).length;
      if (chars < REQUEST_CHARS) continue;
      yield page;
      [page, chars] = [[], 0];
    }
  if (page.length > 0) yield page;
}

const plain = ({ key, json }: MetadataDocument): RestoredDocument => ({ key, json });

function stateFor(
  { backup, cluster }: Restore,
  plan: ConsumerPlan,
  filled: Filled,
  logs: readonly BackedUpLog[],
): RestoredState {
  const { documents } = backup;
  const consumed = new Set(plan.wholeQueues.flatMap(({ unfinished }) => [...unfinished.keys()]));
  const [queues, wholeQueues] = [namesOf(plan.queues), namesOf(plan.wholeQueues)];
  return {
    topics: [...filled.values()],
    staying: [...backup.topics.values()].flatMap((source) => {
      // A dead letter that was on its way takes its value from a topic that may stay.
      const isUsed = consumed.has(source.id) || backup.moveSources.has(source.id);
      const live = isUsed ? plan.stayingFor(source) : undefined;
      return live ? { local: live.id, topic: source.id, partitions: source.partitions } : [];
    }),
    queues,
    wholeQueues,
    mapped: [...filled].flatMap(([source, local]) => (backup.mapped.has(source) ? local : [])),
    logs: logs.map(({ log, begin, end }) => ({ log, begin, end })),
    markers: logs.length > 0 ? documents.list(FORMATS_DOCUMENTS).map(({ key }) => key) : [],
    definitions: [...queues, ...wholeQueues].flatMap((name) => documents.get(QUEUE_DOCUMENTS, name) ?? []).map(plain),
    pluginStates: plan.rewinds.map(({ group }) => {
      const plugin = pluginOfGroup(group);
      return { plugin, documents: documents.list(`plugin-state/${plugin}`).map(plain) };
    }),
    isForeign: !cluster.isSource,
  };
}
