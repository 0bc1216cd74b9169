/** The operations on a whole queue. */

import type { PartitionIndex } from '../../model/ids.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import { JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { Position } from '../position.ts';
import type { QueueCounts, QueueDescription } from '../queue/queue-admin.ts';
import { dropping, type Run, sum, tryImpact, tryRead, validating } from './operation.ts';
import { withUndo } from './undo.ts';

type QueuePartition = QueueDescription['partitions'][number];

export interface PartitionReset {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  readonly to: number;
  readonly dropped: number;
  readonly repeated: number;
}

const unfinishedIn = ({ ready, leased, delayed, parked }: QueueCounts): number => ready + leased + delayed + parked;

export async function deleteQueue(client: Client, name: string, run: Run): Promise<Impact> {
  const impact = await tryImpact(run, async (limits) => {
    const queue = await client.admin().queues.describe(name, limits);
    const { scheduled = 0, workerCount = 0 } = queue;
    const notes = workerCount > 0 ? [`It has ${countText(workerCount, 'connected worker')}.`] : [];
    if (queue.settings.jobs) notes.push('Its topics stay, with the records of its completed and failed jobs.');
    return dropping({ kind: 'queue', name }, unfinishedIn(queue) + scheduled, ...notes);
  });
  return withUndo(client, run, async (undo) => {
    await client.call({ call: 'dropQueue', name, ...validating(run), ...undo }, run.limits);
    return impact;
  });
}

export function purgeQueue(client: Client, name: string, run: Run): Promise<{ count: number; impact: Impact }> {
  return withUndo(client, run, async (undo) => {
    const count = await client.admin().queues.purge(name, { ...run.limits, dryRun: run.dryRun, ...undo });
    return { count, impact: dropping({ kind: 'queue', name }, count) };
  });
}

/** `partitions` is empty if they could not be counted. */
export async function resetQueue(
  client: Client,
  name: string,
  topic: string,
  position: Position,
  run: Run,
): Promise<{ partitions: PartitionReset[]; impact: Impact }> {
  const plan = await tryRead(run, (limits) => planReset(client, name, topic, position, limits));
  return withUndo(client, run, async (undo) => {
    await client.admin().queues.reset(name, topic, position, { ...run.limits, dryRun: run.dryRun, ...undo });
    return outcomeOf(name, plan);
  });
}

function outcomeOf(
  name: string,
  plan: (PartitionReset & { isExact: boolean })[] | CallboardError,
): { partitions: PartitionReset[]; impact: Impact } {
  if (plan instanceof CallboardError) return { partitions: [], impact: impactUnknown(plan) };
  const partitions = plan.map(({ isExact: _, ...partition }) => partition);
  const dropped = sum(plan.map((one) => one.dropped));
  const repeated = sum(plan.map((one) => one.repeated));
  const notes = plan.every(({ isExact }) => isExact)
    ? []
    : ['These counts are estimates, because the queue has finished some messages out of order.'];
  return { partitions, impact: { deleted: 0, effects: [{ kind: 'queue', name, dropped, repeated }], notes } };
}

async function planReset(client: Client, name: string, topic: string, position: Position, limits: CallOptions) {
  const admin = client.admin();
  const isOffset = typeof position === 'object' && 'offset' in position;
  const [queue, begins, ends, targets] = await Promise.all([
    admin.queues.describe(name, limits),
    admin.offsets(topic, 'begin', limits),
    admin.offsets(topic, 'end', limits),
    isOffset ? [] : admin.offsets(topic, position, limits),
  ]);
  const plan = async (part: QueuePartition): Promise<PartitionReset & { isExact: boolean }> => {
    const { partition, start: from } = part;
    const [begin, end] = [begins[partition]?.offset ?? 0, ends[partition]?.offset ?? 0];
    const to = isOffset ? position.offset : (targets[partition]?.offset ?? end);
    // Retention may have deleted the records at either position.
    const [start, restart] = [Math.max(begin, from), Math.min(end, Math.max(begin, to))];
    const unfinished = Math.min(unfinishedIn(part), Math.max(0, end - start));
    const skipped = Math.max(0, restart - start);
    // The offsets from `start` on that are finished may lie on either side of the new position.
    const least = Math.max(0, skipped - (end - start - unfinished));
    const isKnown = least === Math.min(skipped, unfinished);
    const isAsked = !isKnown && skipped <= JOBS_PER_REQUEST_MAX;
    const dropped = isAsked ? await countUnfinished(client, name, part, start, skipped, limits) : least;
    const repeated = Math.max(0, end - restart - (unfinished - dropped));
    return { topic, partition, from, to, dropped, repeated, isExact: isKnown || isAsked };
  };
  return Promise.all(queue.partitions.filter((part) => part.topic === topic).map(plan));
}

async function countUnfinished(
  client: Client,
  name: string,
  { topic, partition }: QueuePartition,
  first: number,
  length: number,
  limits: CallOptions,
): Promise<number> {
  const [found] = (await client.call({ call: 'resolve', names: [topic], create: false }, limits)).topics;
  if (found === undefined || 'fault' in found) throw new CallboardError('UNKNOWN_TOPIC', `topic ${topic} is gone`);
  const queue = { name, topic: found.topic.id, partition: partition as PartitionIndex };
  const among = Array.from({ length }, (_, index) => first + index);
  return (await client.call({ call: 'browseQueue', queue, from: 0, messagesMax: 1, among }, limits)).count ?? 0;
}
