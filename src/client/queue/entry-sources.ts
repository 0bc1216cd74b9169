/** The places in which the messages of one state lie, each of which is read page by page. */

import type { PartitionIndex } from '../../model/ids.ts';
import type { PublishedMessage } from '../../model/message.ts';
import { addressOf, JOB, ownIdOf, RESULT_PARTITIONS } from '../../model/queues/job.ts';
import {
  type HeldMessage,
  type MessageState,
  NO_OFFSET,
  type QueueRef,
  type QueueReport,
} from '../../model/queues/queue.ts';
import { type DueKey, formatHandle, HELD } from '../../model/queues/schedule.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../records/batch.ts';
import { DEAD_LETTER, headerText } from '../../records/properties.ts';
import { Records } from '../../records/record.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { invalidOption } from '../errors.ts';
import { type Draft, finishedEntry, heldEntry, jobIdOf } from './entries.ts';
import { resultsSince } from './job-lookup.ts';
import { countBefore, type MatchCount } from './match-count.ts';
import { type ListOrder, Outcomes } from './outcomes.ts';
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
  /** For a source in a partition: its messages that are older than this time, as far as offsets tell. */
  readonly countOlder?: ((timestamp: number) => Promise<MatchCount>) | undefined;
  /** @param from is empty for the first page. */
  read(from: readonly number[], limit: number): Promise<SourcePage>;
}

const COUNT_OF = {
  waiting: 'ready',
  running: 'leased',
  retrying: 'delayed',
  failed: 'parked',
  delayed: 'scheduled',
} as const;

/** @param order applies to the copies of finished messages. */
export async function sourcesOf(view: QueueView, state: MessageState, order: ListOrder = 'oldest'): Promise<Source[]> {
  if (state === 'delayed') return delayedSources(view);
  if (state === 'completed' || state === 'cancelled') return resultSources(view, state, order);
  const held = await heldSources(view, state);
  return state === 'failed' ? [...held, ...(await deadLetterSources(view, order))] : held;
}

export async function describeHeld(view: QueueView, queue: QueueRef, held: HeldMessage): Promise<Draft> {
  const topic = await view.nameOf(held.topic);
  const plainId = 'topic' in queue ? addressOf(topic, held) : String(held.position);
  return view.isJobs
    ? { ...heldEntry(jobIdOf(topic, held), topic, held), position: held.position }
    : heldEntry(plainId, topic, held);
}

export const heldSources = async (view: QueueView, state: keyof typeof COUNT_OF): Promise<Source[]> =>
  (await view.parts()).map((part) => heldSource(view, part, state));

const heldSource = (view: QueueView, part: QueueReport, state: keyof typeof COUNT_OF): Source => ({
  rank: 'topic' in part.queue ? [0, part.queue.topic, part.queue.partition] : [0, 0, 0],
  count: part[COUNT_OF[state]] ?? 0,
  async countOlder(timestamp) {
    const present = part[COUNT_OF[state]] ?? 0;
    if (!('topic' in part.queue)) return { count: 0, countMax: present };
    return countBefore(present, part.start, ...(await view.offsetsFrom(part.queue, timestamp)));
  },
  async read([from = 0], messagesMax) {
    const { queue } = part;
    const { messages, next } = await view.call({ call: 'browseQueue', queue, state, from, messagesMax });
    const drafts: Draft[] = [];
    for (const held of messages) drafts.push(await describeHeld(view, queue, held));
    if (state === 'delayed') drafts.sort((one, other) => (one.dueAt ?? 0) - (other.dueAt ?? 0));
    return { drafts, next: next === undefined ? undefined : [next] };
  },
});

/** Undefined for the dead letter of another queue that shares the topic. */
export function describeDeadLetter(view: QueueView, { name }: Topic, copy: PublishedMessage): Draft | undefined {
  if ((headerText(copy.headers, DEAD_LETTER.queue) ?? view.name) !== view.name) return undefined;
  return finishedEntry(view.isJobs ? jobIdOf(name, copy) : addressOf(name, copy), name, copy, 'failed');
}

async function deadLetterSources(view: QueueView, order: ListOrder): Promise<Source[]> {
  const topic = await view.deadLetters();
  if (topic === undefined) return [];
  const describe = (copy: PublishedMessage) => describeDeadLetter(view, topic, copy);
  return Promise.all(
    topic.partitions.map(async (_, index) =>
      finishedSource(view, await Outcomes.open(view, topic, index), 0, order, describe),
    ),
  );
}

async function resultSources(view: QueueView, state: 'completed' | 'cancelled', order: ListOrder): Promise<Source[]> {
  const topic = await resultsOf(view, state);
  if (topic === undefined) return [];
  const outcomes = await Outcomes.open(view, topic, RESULT_PARTITIONS[state]);
  const describe = (copy: PublishedMessage) => finishedEntry(jobIdOf(topic.name, copy), topic.name, copy, state);
  return [{ ...(await finishedSource(view, outcomes, resultsSince(view, topic), order, describe)), rank: [0, 0, 0] }];
}

export function resultsOf(view: QueueView, state: 'completed' | 'cancelled'): Promise<Topic | undefined> {
  if (view.isJobs) return view.results();
  throw invalidOption(`state is ${state}, but queue ${view.name} is not a job queue, so it keeps no such messages`);
}

async function finishedSource(
  view: QueueView,
  outcomes: Outcomes,
  since: number,
  order: ListOrder,
  describe: (copy: PublishedMessage) => Draft | undefined,
): Promise<Source> {
  const [begin, end] = outcomes.length === 0 ? [0, 0] : await outcomes.offsetsFrom(since);
  const count = Math.max(0, Math.min(outcomes.length, end - begin));
  return {
    rank: [1, 0, outcomes.queue.partition],
    count,
    countOlder: async (timestamp) => countBefore(count, begin, ...(await outcomes.offsetsFrom(timestamp))),
    markers: view.isJobs ? () => outcomes.countMarkers(begin, end) : undefined,
    async read([at], limit) {
      const bounds =
        order === 'newest' ? ([begin, Math.min(end, at ?? end)] as const) : ([Math.max(begin, at ?? 0), end] as const);
      const { copies, next } = await outcomes.read(bounds, order, limit);
      return { drafts: copies.flatMap((copy) => describe(copy) ?? []), next: next === undefined ? undefined : [next] };
    },
  };
}

async function delayedSources(view: QueueView): Promise<Source[]> {
  const [topics, { parts }] = await Promise.all([view.sources(), view.call({ call: 'countScheduled' })]);
  const [first] = await view.parts();
  // The scheduler leaves out the topics that the user may not see, so the queue checks the rights.
  if (first !== undefined)
    await view.call({ call: 'browseQueue', queue: first.queue, state: 'delayed', from: 0, messagesMax: 1 });
  const held = await heldSources(view, 'delayed');
  const scheduled = parts
    .filter(({ topic }) => topics.has(topic))
    .map(
      ({ topic, partition, messages }): Source => ({
        rank: [0, topic, partition],
        count: messages,
        read: ([deliverAt, last = 0], limit) =>
          readDelayed(view, { topic, partition }, deliverAt === undefined ? undefined : { deliverAt, id: last }, limit),
      }),
    );
  return [...scheduled, ...held.map((source): Source => ({ ...source, rank: [1, source.rank[1], source.rank[2]] }))];
}

export async function readDelayed(
  view: QueueView,
  topicPartition: TopicIdPartition,
  after: DueKey | undefined,
  countMax: number,
): Promise<SourcePage> {
  const { handles, batch } = await view.call({
    call: 'listScheduled',
    ...topicPartition,
    countMax,
    ...(after && { after }),
  });
  const last = handles.at(-1);
  if (last === undefined) return { drafts: [] };
  const topic = await view.nameOf(topicPartition.topic);
  const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  const drafts = handles.flatMap((handle) => {
    records.next();
    const { key, value, headers } = records;
    const ownId = view.isJobs ? ownIdOf(headers) : undefined;
    // A transactional message belongs to its producer until that has decided.
    if (handle.deliverAt === HELD && headerText(headers, JOB.token) === undefined) return [];
    const message = {
      topic: topicPartition.topic,
      partition: topicPartition.partition as PartitionIndex,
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
