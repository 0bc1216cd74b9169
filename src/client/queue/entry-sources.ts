/** The places in which the messages of one state lie, each of which is read page by page. */

import { BATCH_HEADER_BYTES } from '../../model/batch.ts';
import { id, type Offset, type PartitionIndex, type Timestamp } from '../../model/ids.ts';
import { addressOf, JOB, ownIdOf, RESULT_PARTITIONS } from '../../model/job.ts';
import type { PublishedMessage } from '../../model/message.ts';
import { DEAD_LETTER, headerText } from '../../model/properties.ts';
import { type HeldMessage, type MessageState, NO_OFFSET, type QueueRef, type QueueReport } from '../../model/queue.ts';
import { Records } from '../../model/record.ts';
import { type DueKey, formatHandle, HELD } from '../../model/schedule.ts';
import type { Topic } from '../../model/topic.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { CallboardError } from '../errors.ts';
import { type Draft, finishedEntry, heldEntry, jobIdOf } from './entries.ts';
import { resultsSince } from './job-lookup.ts';
import type { QueueView } from './queue-view.ts';

export interface SourcePage {
  readonly drafts: readonly Draft[];
  readonly next?: readonly number[] | undefined;
}

export interface Source {
  /** Orders the sources of a state, also when they come and go between two pages. */
  readonly rank: readonly [kind: number, topic: number, partition: number];
  readonly count: number;
  /** How much of `count` is markers, such as those of failovers. Only job queues have the index that finds them. */
  readonly markers?: (() => Promise<number>) | undefined;
  /** @param from is empty for the first page. */
  read(from: readonly number[], limit: number): Promise<SourcePage>;
}

const COUNT_OF = { waiting: 'ready', running: 'leased', retrying: 'delayed', failed: 'parked' } as const;

export async function sourcesOf(view: QueueView, state: MessageState): Promise<Source[]> {
  if (state === 'delayed') return delayedSources(view);
  if (state === 'completed' || state === 'cancelled') return resultSources(view, state);
  const held = (await view.parts()).map((part) => heldSource(view, part, state));
  return state === 'failed' ? [...held, ...(await deadLetterSources(view))] : held;
}

export async function describeHeld(view: QueueView, queue: QueueRef, held: HeldMessage): Promise<Draft> {
  const topic = await view.nameOf(held.topic);
  const plainId = 'topic' in queue ? addressOf(topic, held) : String(held.position);
  return heldEntry(view.isJobs ? jobIdOf(topic, held) : plainId, topic, held);
}

const heldSource = (view: QueueView, part: QueueReport, state: keyof typeof COUNT_OF): Source => ({
  rank: 'topic' in part.queue ? [0, part.queue.topic, part.queue.partition] : [0, 0, 0],
  count: part[COUNT_OF[state]],
  async read([from = 0], messagesMax) {
    const { queue } = part;
    const { messages, next } = await view.call({ call: 'browseQueue', queue, state, from, messagesMax });
    const drafts: Draft[] = [];
    for (const held of messages) drafts.push(await describeHeld(view, queue, held));
    return { drafts, next: next === undefined ? undefined : [next] };
  },
});

/** Undefined for the dead letter of another queue that shares the topic. */
export function describeDeadLetter(view: QueueView, { name }: Topic, copy: PublishedMessage): Draft | undefined {
  if ((headerText(copy.headers, DEAD_LETTER.queue) ?? view.name) !== view.name) return undefined;
  return finishedEntry(view.isJobs ? jobIdOf(name, copy) : addressOf(name, copy), name, copy, 'failed');
}

async function deadLetterSources(view: QueueView): Promise<Source[]> {
  const topic = await view.deadLetters();
  if (topic === undefined) return [];
  const parts = await Promise.all(topic.partitions.map((_, partition) => view.unresolved(topic, partition)));
  return parts.map(({ queue, ready, start }) => ({
    rank: [1, 0, queue.partition],
    count: ready,
    markers: view.isJobs
      ? () =>
          countMarkers(
            view,
            topic,
            queue.partition,
            start,
            async (among) =>
              (await view.call({ call: 'browseQueue', queue, from: 0, messagesMax: 1, among })).count ?? 0,
          )
      : undefined,
    async read([from = 0], messagesMax) {
      const { messages, next } = await view.call({ call: 'browseQueue', queue, from, messagesMax });
      const drafts = messages.flatMap((copy) => describeDeadLetter(view, topic, copy) ?? []);
      return { drafts, next: next === undefined ? undefined : [next] };
    },
  }));
}

/** @param count returns how many of some markers' offsets matter. */
async function countMarkers(
  view: QueueView,
  topic: Topic,
  partition: number,
  from: number,
  count: (offsets: readonly number[]) => Promise<number> | number,
): Promise<number> {
  let sum = 0;
  for await (const { markers = [] } of view.search(topic, partition, { markers: true, offset: id(from) }))
    if (markers.length > 0) sum += await count(markers);
  return sum;
}

/** The latest come first. */
async function resultSources(view: QueueView, state: 'completed' | 'cancelled'): Promise<Source[]> {
  if (!view.isJobs)
    throw new CallboardError(
      'INVALID_OPTION',
      `queue ${view.name} is not a job queue, so it keeps no ${state} messages`,
    );
  const topic = await view.results();
  if (topic === undefined) return [];
  const place = { topic: topic.id, partition: RESULT_PARTITIONS[state] };
  const since = { timestamp: id<Timestamp>(resultsSince(view, topic)) };
  const { parts } = await view.call({
    call: 'offsets',
    parts: [since, 'end' as const].map((at) => ({ ...place, at })),
  });
  const [begin = 0, end = 0] = parts.map((part) => {
    if ('fault' in part) throw CallboardError.from(part.fault);
    return part.offset;
  });
  const read: Source['read'] = async ([before = end], limit) => {
    const first = Math.max(begin, before - limit);
    const copies: PublishedMessage[] = [];
    for (let offset: Offset | undefined = id(first); offset !== undefined && offset < before; ) {
      const found: { messages: readonly PublishedMessage[]; next?: Offset } = await view.call({
        call: 'findMessages',
        ...place,
        offset,
        countMax: before - offset,
      });
      copies.push(...found.messages.filter((copy) => copy.offset < before));
      offset = found.next;
    }
    const drafts = copies.reverse().map((copy) => finishedEntry(jobIdOf(topic.name, copy), topic.name, copy, state));
    return { drafts, next: first > begin ? [first] : undefined };
  };
  const markers = (): Promise<number> =>
    countMarkers(view, topic, place.partition, begin, (offsets) => offsets.filter((at) => at < end).length);
  return [{ rank: [0, 0, 0], count: Math.max(0, end - begin), markers, read }];
}

async function delayedSources(view: QueueView): Promise<Source[]> {
  const [topics, { parts }] = await Promise.all([view.sources(), view.call({ call: 'countScheduled' })]);
  const [first] = await view.parts();
  // The scheduler leaves out the topics that the user may not see, so the queue checks the rights.
  if (first !== undefined)
    await view.call({ call: 'browseQueue', queue: first.queue, state: 'delayed', from: 0, messagesMax: 1 });
  return parts
    .filter(({ topic }) => topics.has(topic))
    .map(({ topic, partition, messages }) => ({
      rank: [0, topic, partition],
      count: messages,
      read: ([deliverAt, last = 0], limit) =>
        readDelayed(view, { topic, partition }, deliverAt === undefined ? undefined : { deliverAt, id: last }, limit),
    }));
}

export async function readDelayed(
  view: QueueView,
  place: TopicIdPartition,
  after: DueKey | undefined,
  countMax: number,
): Promise<SourcePage> {
  const { handles, batch } = await view.call({ call: 'listScheduled', ...place, countMax, ...(after && { after }) });
  const last = handles.at(-1);
  if (last === undefined) return { drafts: [] };
  const topic = await view.nameOf(place.topic);
  const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  const drafts = handles.flatMap((handle) => {
    records.next();
    const { key, value, headers } = records;
    const ownId = view.isJobs ? ownIdOf(headers) : undefined;
    // A transactional message belongs to its producer until that has decided.
    if (handle.deliverAt === HELD && headerText(headers, JOB.token) === undefined) return [];
    const message = {
      topic: place.topic,
      partition: place.partition as PartitionIndex,
      offset: NO_OFFSET,
      timestamp: handle.deliverAt,
      key,
      value,
      headers,
    };
    const untried = { position: -1, attempts: 0, error: '', history: '' };
    return heldEntry(ownId ?? formatHandle(handle), topic, {
      ...message,
      ...untried,
      state: 'delayed',
      until: handle.deliverAt,
    });
  });
  return { drafts, next: [last.deliverAt, last.id] };
}
