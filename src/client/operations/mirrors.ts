/** Deletes a mirror. Its manager counts the messages, and this adds the consumers of the topics that are deleted with it. */

import type { MirrorResults } from '../../model/mirror/reports.ts';
import type { MirrorOptions } from '../../model/mirror/spec.ts';
import { droppedFor, foldDependents, handlesMessages, sumOfImpacts } from '../../model/operations/dependents.ts';
import { NO_IMPACT } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import type { Client } from '../client.ts';
import { type Run, tryImpact } from './operation.ts';

/** Each topic costs a request to every coordinator. */
const TOPICS_MAX = 20;

export async function deleteMirror(
  client: Client,
  name: string,
  options: Omit<MirrorOptions['delete'], 'dryRun'>,
  run: Run,
): Promise<MirrorResults['delete']> {
  const admin = client.admin();
  const ofConsumers =
    options.topics === 'delete' &&
    (await tryImpact(run, async (limits) => {
      const topics = await admin.listTopics(limits);
      const copies = topics.filter(({ mirror }) => mirror?.name === name && mirror.state === 'copying');
      const found = await Promise.all(
        copies.slice(0, TOPICS_MAX).map((topic) => admin.dependents('topic', topic.name, limits)),
      );
      const rest = copies.length - found.length;
      const notes = found.flatMap((one) => one.notes);
      if (rest > 0) notes.push(`The consumers of ${countText(rest, 'more topic')} are not counted.`);
      const consumers = foldDependents(found.flatMap(({ dependents }) => dependents.filter(handlesMessages)));
      return { ...NO_IMPACT, effects: consumers.map(droppedFor), notes };
    }));
  const result = await admin.mirrors.delete(name, { ...options, ...run.limits, dryRun: run.dryRun === true });
  return ofConsumers && result.impact ? { ...result, impact: sumOfImpacts([ofConsumers, result.impact]) } : result;
}
