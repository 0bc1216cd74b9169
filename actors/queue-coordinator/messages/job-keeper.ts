/**
 * Enforces a job queue's limits on finished jobs. Its outcome queues (see kept-jobs.ts) live with their partitions, and
 * are trimmed whenever they are declared. Clients declare them before they read, and the job queue's coordinator does so
 * after jobs have finished and when the oldest is due. Nothing else is stored, so a new coordinator simply trims again.
 *
 * The ages of finished jobs leave out forward steps of the clock. A user's queue with the name of an outcome queue cannot
 * exist together with a limit on finished jobs, and without a limit, all results count as kept.
 */
import type { Timer } from '../../../runtime/actor.ts';
import type { PartitionBacklog } from '../../../src/core/delivery/backlog.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type Timestamp } from '../../../src/model/ids.ts';
import { writeRefusal } from '../../../src/model/mirror/link.ts';
import { JOBS_PER_REQUEST_MAX, RESULT_PARTITIONS } from '../../../src/model/queues/job.ts';
import {
  type KeepLimits,
  keepLimitsOf,
  keepSettingIn,
  limitedTopicsOf,
  outcomesIn,
} from '../../../src/model/queues/kept-jobs.ts';
import { coordinatorOfPartition, type PartitionQueueRef, type QueueReport } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { KeptQuery } from '../../../src/requests/calls/queues.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import type { PartitionReply } from '../../delivery/broker-client.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { oldestTimestamp } from '../browsing.ts';
import { type QueueCoordinatorRequest, type QueueCoordinatorResponse, queueCoordinatorAddress } from '../contract.ts';
import type { Queues, Reads } from '../roles.ts';
import { all, ask, attempt, awaitMoves, checkExists, pause, Refusal, refuseIf, searchTopic } from './steps.ts';

/** A busy queue is trimmed this often. */
const ROUND_MS = 1_000;
const RETRY_MS = 5_000;
/** Timers stop while the machine sleeps, and do not follow a step of the clock. */
const TIMER_MS_MAX = 3_600_000;
const TRIMMED_PER_STEP = 20_000;
const NEVER = Number.POSITIVE_INFINITY;

/** What the last round of a job queue has covered, and its next round. */
interface Watch {
  settings: Queue['settings'] | null;
  ended: number;
  unfinished: number;
  /** `due`: the next round is at most ROUND_MS away. `stale`: the queue has changed during the running one. */
  phase: 'idle' | 'due' | 'running' | 'stale';
  timer?: Timer | undefined;
}

export class JobKeeper {
  readonly #engine: Queues;
  readonly #watches = new Map<Queue, Watch>();

  constructor(engine: Queues) {
    this.#engine = engine;
  }

  /** Call for each queue that has changed or was deleted, and for every queue after a replay. */
  tend(queue: Queue): void {
    const { settings, totals, window } = queue;
    if (!settings.jobs) return;
    const watch = this.#watches.get(queue) ?? { settings: null, ended: 0, unfinished: 0, phase: 'idle' };
    if (keepSettingIn(settings) === undefined || !this.#engine.state.has(queue) || queue.isDormant) {
      watch.timer?.cancel();
      this.#watches.delete(queue);
      return;
    }
    const ended = totals.acked + totals.deadLettered + totals.dropped;
    if (watch.settings === settings && watch.ended === ended && watch.unfinished === window.length) return;
    this.#watches.set(queue, Object.assign(watch, { settings, ended, unfinished: window.length }));
    if (watch.phase === 'running') watch.phase = 'stale';
    else if (watch.phase === 'idle') this.#plan(queue, watch, 0);
  }

  #plan(queue: Queue, watch: Watch, ms: number): void {
    watch.timer?.cancel();
    watch.phase = ms <= ROUND_MS ? 'due' : 'idle';
    if (ms === NEVER || this.#watches.get(queue) !== watch) return;
    watch.timer = this.#engine.client.after(Math.min(TIMER_MS_MAX, Math.max(ROUND_MS, ms)), () => {
      watch.phase = 'running';
      attempt(this.#round(queue), (dueMs) =>
        this.#plan(queue, watch, watch.phase === 'stale' ? 0 : typeof dueMs === 'number' ? dueMs : RETRY_MS),
      );
    });
  }

  /** Returns in how many ms the oldest job that is kept reaches its age limit. */
  *#round({ ref, settings }: Queue): Task<number> {
    const engine = this.#engine;
    const topics = limitedTopicsOf(ref.name, settings).flatMap((name) => engine.client.topics.get(name) ?? []);
    yield* awaitMoves(
      engine,
      topics.map((topic) => topic.id),
    );
    const trims = topics.flatMap((topic) => {
      const isFailed = topic.name === settings.deadLetterTopic;
      const keep = keepLimitsOf(settings, isFailed ? 'failed' : 'completed');
      const logs = isFailed ? topic.partitions : topic.partitions.slice(0, RESULT_PARTITIONS.reports);
      return logs.map((log, partition) => this.#trim(topic, id(partition), log, keep));
    });
    return Math.min(...(yield* all(trims)));
  }

  *#trim(topic: Topic, partition: PartitionIndex, log: PartitionId, keep: KeepLimits): Task<number> {
    const { metadata, context } = this.#engine.client;
    // The source of a mirror decides what its copy keeps.
    refuseIf(writeRefusal(topic));
    const queue = { name: topic.name, topic: topic.id, partition };
    const { reply } = yield* ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      this.#engine,
      leaderAddress(metadata, coordinatorOfPartition(log), queueCoordinatorAddress),
      { type: 'queueRequest', ask: { call: 'declareQueue', queue, keep } },
    );
    const { ready, oldestTimestamp: oldest } = (reply as { report: QueueReport }).report;
    if (keep.ageMs < 0 || ready === 0) return NEVER;
    // Markers have no age, and reading the oldest record may have timed out.
    return oldest === undefined ? keep.ageMs : oldest + keep.ageMs + 1 - context.time.expiryTime(keep.ageMs);
  }
}

type Trimmed = Pick<QueueReport, 'oldestTimestamp'> & { readonly count?: number };

/**
 * Trims the queue if it is an outcome queue of jobs, and otherwise calls back at once.
 * `keep` has the job queue's own limits, which may be newer than this node's metadata. The oldest timestamp is then reported.
 */
export function trimOutcomes(
  engine: Reads,
  queue: Queue,
  end: number,
  { keep: given, counts }: { readonly keep?: KeepLimits; readonly counts?: KeptQuery },
  then: (outcome: Trimmed | Fault) => void,
): void {
  const { ref } = queue;
  const { topics, metadata } = engine.client;
  const topic = 'topic' in ref ? topics.get(ref.topic) : undefined;
  const outcomes = outcomesIn(metadata.documents, ref, topic?.name);
  if (topic === undefined || outcomes === undefined) {
    const isEarly = given !== undefined && topic !== undefined;
    then(isEarly ? fault('UNAVAILABLE', `queue ${ref.name} is not known to hold finished jobs`) : {});
    return;
  }
  const { count, ageMs } = given ?? keepLimitsOf(outcomes.settings, outcomes.state);
  // Retention deletes whole segments, and so is later than this.
  const retainedMs = outcomes.state === 'failed' ? -1 : topic.settings.retentionMs;
  const shortestMs = Math.min(...[ageMs, retainedMs].filter((ms) => ms >= 0));
  function* trim(): Task<Trimmed> {
    yield* dropOlder(engine, queue, end, count === 0 ? 0 : shortestMs);
    if (count > 0) yield* dropExcess(engine, queue, end, count);
    if (counts !== undefined) return { count: yield* countKept(engine, queue, end, counts) };
    if (given === undefined || ageMs < 0 || queue.report(end, []).ready === 0) return {};
    const oldest = yield* wait<number | undefined>((found) => oldestTimestamp(engine, queue, found));
    checkExists(engine, queue);
    return oldest === undefined ? {} : { oldestTimestamp: oldest };
  }
  attempt(trim(), then);
}

function* countKept(engine: Queues, queue: Queue, end: number, query: KeptQuery): Task<number> {
  const isKept = (offset: number): boolean => queue.window.find(offset) !== undefined;
  if (query !== 'all') return Number(isKept(query));
  const markers = queue.countsUpTo(end).ready > 0 ? yield* findMarkers(engine, queue, end) : [];
  checkExists(engine, queue);
  return Math.max(0, queue.countsUpTo(end).ready - [...markers].filter(isKept).length);
}

const backlogOf = ({ window }: Queue): PartitionBacklog => window.backlog as PartitionBacklog;

function dropBefore(queue: Queue, offset: number): void {
  const { window } = queue;
  const { position: next } = backlogOf(queue).peek();
  const slots = [...window.slots].filter(({ entry }) => entry.position < offset);
  for (const slot of slots) window.finish(slot);
  window.skipBefore(backlogOf(queue), offset);
  if (offset > next || slots.length > 0) queue.wake();
}

/** The record that the last search by time has found for each outcome queue. Such a search reads a batch from the disk. */
const firstYoung = new WeakMap<Queue, { readonly offset: number; readonly timestamp: number }>();

/** Also drops the offsets whose records retention has deleted. */
function* dropOlder(engine: Reads, queue: Queue, end: number, ageMs: number): Task {
  const { reader, client } = engine;
  const since = ageMs === NEVER ? 0 : Math.floor(client.context.time.expiryTime(ageMs) - ageMs);
  const known = firstYoung.get(queue);
  const isTrimmed = known !== undefined && known.timestamp >= since && known.offset <= queue.report(end, []).start;
  const at = ageMs === 0 ? 'end' : since <= 0 || isTrimmed ? 'begin' : id<Timestamp>(since);
  const { log } = backlogOf(queue);
  function* find(place: typeof at) {
    const reply = yield* wait<PartitionReply<'found'>>((then) => reader.find(log, place, then));
    if (reply.type === 'refused') throw new Refusal(reply.fault);
    checkExists(engine, queue);
    return reply;
  }
  const found = yield* find(at);
  if (client.topics.ownerOf(log)?.topic.shortened)
    engine.hidden.spareBefore(queue, (at === 'begin' ? found : yield* find('begin')).offset);
  if (typeof at === 'number') firstYoung.set(queue, { offset: found.offset, timestamp: found.timestamp });
  dropBefore(queue, Math.min(end, found.offset));
}

/** Leaves the latest `count` records below `end`. */
function* dropExcess(engine: Queues, queue: Queue, end: number, count: number): Task {
  const { window } = queue;
  const length = (): number => window.size + backlogOf(queue).lengthUpTo(end);
  const markers = length() > count ? yield* findMarkers(engine, queue, end) : new Set<number>();
  for (;;) {
    checkExists(engine, queue);
    const excess = length() - [...markers].filter((offset) => window.find(offset)).length - count;
    let left = Math.min(excess, TRIMMED_PER_STEP);
    if (left <= 0) return;
    for (const { position } of window.from(0))
      if (!markers.has(position) && --left === 0) {
        dropBefore(queue, position + 1);
        break;
      }
    if (excess > TRIMMED_PER_STEP) yield* pause(engine, 0);
  }
}

/** The offsets that failovers and transactions have taken among the queue's records. */
function* findMarkers(engine: Queues, queue: Queue, end: number): Task<Set<number>> {
  const { topic, partition } = queue.ref as PartitionQueueRef;
  const { log } = backlogOf(queue);
  const markers = new Set<number>();
  for (let offset: Offset | undefined = id(queue.report(end, []).start); offset !== undefined; ) {
    const query = { offset, countMax: JOBS_PER_REQUEST_MAX, markers: true } as const;
    const reply: ReplyOf<'findMessages'> = yield* searchTopic(engine, { topic, partition, log }, query);
    for (const marker of reply.markers ?? []) if (marker < end) markers.add(marker);
    offset = reply.next;
  }
  return markers;
}
