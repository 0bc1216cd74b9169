/**
 * Finds jobs by their ids. No id takes memory: the key index of a topic has the record, and the queue's index tells whether
 * that is unfinished. The places are searched in the order in which a job passes through them, so none is missed.
 */
import { digestOf } from '../../../src/core/delivery/dispatch.ts';
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { MovedMessage } from '../../../src/core/delivery/move.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { keyShelf } from '../../../src/core/delivery/shelves.ts';
import type { Slot } from '../../../src/core/delivery/window.ts';
import { BATCH_HEADER_BYTES } from '../../../src/model/batch.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import {
  isUnchecked,
  JOB,
  JOBS_PER_REQUEST_MAX,
  type JobOutcome,
  ownIdOf,
  parseAddress,
  RESULT_PARTITIONS,
  resultsTopicOf,
  tokenOf,
} from '../../../src/model/job.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { PublishedMessage, StoredMessage } from '../../../src/model/message.ts';
import { DEAD_LETTER, headerText } from '../../../src/model/properties.ts';
import { type HeldMessage, NO_OFFSET } from '../../../src/model/queue.ts';
import { Records } from '../../../src/model/record.ts';
import type { ScheduleHandle } from '../../../src/model/schedule.ts';
import type { Topic } from '../../../src/model/topic.ts';
import type { FindMessagesReply, FindMessagesRequest } from '../../../src/requests/lookup.ts';
import { type LookupRequest, type LookupResponse, lookupAddress } from '../../lookup/contract.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { homeSchedulerOf, schedulerOf } from '../../scheduler/contract.ts';
import type { Engine } from '../engine.ts';
import { runOf } from '../job-records.ts';
import type { Router } from '../router.ts';
import { countEnding, heldMessage, plainlyHeld } from './held.ts';
import { all, ask, askScheduler, checkExists, pause } from './steps.ts';

export interface Sighting {
  /** The job, unless it has left the queue. */
  held?: HeldMessage;
  /** A record with the id that has yet to be screened. */
  arriving?: HeldMessage;
  /** Set for a delayed job. */
  scheduled?: { readonly scheduler: PartitionId; readonly handle: ScheduleHandle };
  /** The latest record with the id. */
  record?: StoredMessage;
  /** Those of the latest record in each partition. */
  tokens?: readonly (string | undefined)[];
  /** One of those records may be a dropped duplicate, which hides the token of the job before it. */
  mayHideToken?: true;
}

/** By id. It covers a prefix of the ids that were asked for, and at least one. */
export type Sightings = Map<string, Sighting>;

interface Place {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly log: PartitionId;
}

interface FindOptions {
  /** For the schedulers of the topics to which jobs will be added. */
  readonly claims?: ReadonlyMap<TopicId, number>;
  /** Leaves out the records that may yet turn out to be duplicates. */
  readonly onlyAdmitted?: boolean;
}

const SEARCHED_IDS_MAX = 2_000;
const NO_BATCH = new Uint8Array(0);
const LOCATED_PER_TURN = 100;
const UNSTORED_BYTES_MAX = 4 * MIB;

export const isUnfinished = ({ held }: Sighting): boolean =>
  held !== undefined && held.state !== 'completed' && held.state !== 'cancelled' && held.state !== 'failed';

const placesOf = ({ id: topic, partitions }: Topic): Place[] =>
  partitions.map((log, index) => ({ topic, partition: id(index), log }));

const storedAt = ({ log }: Place, message: PublishedMessage): StoredMessage => ({
  ...message,
  log,
  logOffset: message.offset,
  batch: NO_BATCH,
  ticket: null,
});

export class JobFinder {
  readonly #engine: Engine;
  readonly #router: Router;
  /** For the ids that have come most recently with many records: the offset below which none is in the queue. */
  readonly #searchedTo = new Map<string, number>();

  constructor(engine: Engine, router: Router) {
    this.#engine = engine;
    this.#router = router;
  }

  /** @param ids are distinct. */
  *find(queue: Queue, ids: readonly string[], { claims, onlyAdmitted }: FindOptions = {}): Task<Sightings> {
    const engine = this.#engine;
    const topics = engine.state.bindingsOf(queue).flatMap((topic) => engine.client.topics.get(topic) ?? []);
    const places = topics.flatMap(placesOf);
    const found: Sightings = new Map(ids.map((one) => [one, {}]));
    const keep = (counts: readonly number[]): string[] => {
      for (const one of [...found.keys()].slice(Math.min(...counts))) found.delete(one);
      return [...found.keys()];
    };
    for (const place of places) this.#notePending(place, found);
    const schedulers = places.flatMap((place) =>
      [...new Set([schedulerOf(place), homeSchedulerOf(place.topic)])].map((log) => [log, place] as const),
    );
    const rest = keep(
      yield* all(schedulers.map(([log, place]) => this.#noteDelayed(log, place, ids, found, claims?.get(place.topic)))),
    );
    const records: StoredMessage[] = [];
    for (const one of keep(yield* all(places.map((place) => this.#addLatest(place, rest, records))))) {
      const record = yield* this.#readAddress(topics, one);
      if (record !== null) noteRecord(found.get(one) as Sighting, record, yield* this.#locate(queue, record));
    }
    let slots = slotsByRun(queue, records.length);
    const doubtful: StoredMessage[] = [];
    for (const [index, record] of records.entries()) {
      const sighting = found.get(ownIdOf(record.headers) ?? '');
      if (sighting !== undefined) {
        const held = yield* this.#locate(queue, record, slots);
        const isDoubtful = isUnchecked(record) && (held?.position ?? -1) < 0;
        noteRecord(sighting, record, isDoubtful ? undefined : held);
        if (isDoubtful) {
          doubtful.push(record);
          sighting.mayHideToken = true;
          if (held !== undefined && !this.#router.screen?.isDuplicate(queue, record)) sighting.arriving = held;
        }
      }
      if ((index + 1) % LOCATED_PER_TURN > 0) continue;
      yield* pause(engine, 0);
      slots = slotsByRun(queue, records.length);
    }
    for (const place of doubtful.length > 0 ? places : []) {
      const hidden = doubtful.filter(({ log }) => log === place.log);
      if (hidden.length > 0) yield* this.#noteHidden(queue, place, hidden, found);
    }
    for (const sighting of found.values()) {
      if (sighting.arriving !== undefined && !onlyAdmitted && !isUnfinished(sighting))
        sighting.held = sighting.arriving;
      if (sighting.held?.state !== 'delayed') delete sighting.scheduled;
    }
    checkExists(engine, queue);
    return found;
  }

  /**
   * These records may be duplicates, which hide the job that they repeat. A job precedes its duplicates, so each round
   * looks at the next record of each id, from the oldest job of the partition on.
   */
  *#noteHidden(queue: Queue, place: Place, lasts: readonly StoredMessage[], found: Sightings): Task {
    const before = this.#router.routedTo(queue.id, place.log) ?? 0;
    const usage = { lowest: before, bytes: 0 };
    queue.window.measure({ log: place.log, before }, usage);
    const encoder = new TextEncoder();
    let open = lasts.map(({ headers, offset }) => {
      const jobId = ownIdOf(headers) as string;
      const key = digestOf(encoder.encode(`${queue.id}/${place.log}/${jobId}`));
      const from = Math.max(usage.lowest, this.#searchedTo.get(key) ?? 0);
      return { jobId, key, from, end: Math.min(before, offset), sighting: found.get(jobId) as Sighting };
    });
    for (;;) {
      open = open.filter(({ from, end, sighting }) => from < end && !isUnfinished(sighting));
      if (open.length === 0) return;
      const query = { latest: open.map(({ jobId }) => jobId), firstIn: open.map(({ from, end }) => [from, end]) };
      const { messages, answered } = yield* this.#search(place, query);
      const records = new Map(messages.map((message) => [ownIdOf(message.headers), storedAt(place, message)]));
      let located = 0;
      for (const one of open.slice(0, answered)) {
        const record = records.get(one.jobId);
        one.from = record === undefined ? one.end : record.offset + 1;
        if (record === undefined) continue;
        const held = yield* this.#locate(queue, record);
        if (held !== undefined) one.sighting.held = held;
        else this.#noteSearched(one.key, one.from);
        if (++located % LOCATED_PER_TURN === 0) yield* pause(this.#engine, 0);
      }
    }
  }

  #noteSearched(key: string, offset: number): void {
    this.#searchedTo.delete(key);
    if (this.#searchedTo.set(key, offset).size > SEARCHED_IDS_MAX)
      this.#searchedTo.delete(this.#searchedTo.keys().next().value as string);
  }

  /** Includes the token of the last job with each id that has ended in this state. */
  *finishedTokens(queue: Queue, state: JobOutcome['state'], ids: readonly string[]): Task<Set<string>> {
    const tokens = new Set<string>();
    for (const place of this.#finishedPlaces(queue, state))
      for (const token of yield* this.#tokensIn(place, ids)) tokens.add(token);
    return tokens;
  }

  #finishedPlaces(queue: Queue, state: JobOutcome['state']): Place[] {
    const name = state === 'failed' ? queue.settings.deadLetterTopic : resultsTopicOf(queue.ref.name);
    const topic = this.#engine.client.topics.get(name);
    const places = topic === undefined ? [] : placesOf(topic);
    return places.filter(({ partition }) => state === 'failed' || partition === RESULT_PARTITIONS[state]);
  }

  *#tokensIn(place: Place, ids: readonly string[]): Task<string[]> {
    const tokens = (this.#engine.mover.state.targets.get(place.log)?.messages ?? []).map(tokenOf);
    for (let done = 0; done < ids.length; ) {
      const { messages, answered = 0 } = yield* this.#search(place, {
        latest: ids.slice(done, done + JOBS_PER_REQUEST_MAX),
      });
      tokens.push(...messages.map(tokenOf));
      done += answered;
    }
    return tokens.filter((token) => token !== undefined);
  }

  /** The mover's records of jobs that have ended in this state, by partition. The first `sent` of them are in flight. */
  #unstored(queue: Queue, state: JobOutcome['state']): { place: Place; messages: MovedMessage[]; sent: number }[] {
    const isIts = ({ headers }: MovedMessage): boolean =>
      state !== 'failed' || headerText(headers, DEAD_LETTER.queue) === queue.ref.name;
    return this.#finishedPlaces(queue, state).map((place) => {
      const { messages = [], count = 0 } = this.#engine.mover.state.targets.get(place.log) ?? {};
      return { place, messages: messages.filter(isIts), sent: messages.slice(0, count).filter(isIts).length };
    });
  }

  /** Counts the jobs that have ended in this state, and whose records are not in their topic yet. */
  *countUnstored(queue: Queue, state: JobOutcome['state']): Task<number> {
    let count = countEnding(queue, state);
    for (const { place, messages, sent } of this.#unstored(queue, state)) {
      count += messages.length;
      const last = messages[sent - 1];
      if (last === undefined) continue;
      // The batch in flight may be stored although the mover has not learnt of that.
      const [stored] = (yield* this.#search(place, { latest: [ownIdOf(last.headers) ?? ''] })).messages;
      const outcome = headerText(last.headers, JOB.outcome);
      if (stored && stored.timestamp >= last.timestamp && headerText(stored.headers, JOB.outcome) === outcome)
        count -= sent;
    }
    return count;
  }

  /** The latest end of each of these jobs that is still in the mover, up to about 4 MiB. Null marks the first beyond that. */
  *findUnstored(queue: Queue, ids: readonly string[]): Task<Map<string, HeldMessage | null>> {
    const found = new Map<string, HeldMessage | null>();
    const wanted = new Set(ids);
    const latest = new Map<string, readonly [JobOutcome['state'], Place, MovedMessage]>();
    for (const state of ['failed', 'cancelled', 'completed'] as const)
      for (const { place, messages } of this.#unstored(queue, state))
        for (const message of messages) {
          const jobId = ownIdOf(message.headers) ?? '';
          if (wanted.has(jobId) && message.timestamp >= (latest.get(jobId)?.[2].timestamp ?? 0))
            latest.set(jobId, [state, place, message]);
        }
    let bytes = 0;
    for (const jobId of ids.filter((one) => latest.has(one))) {
      const [state, place, message] = latest.get(jobId) as [JobOutcome['state'], Place, MovedMessage];
      found.set(jobId, null);
      if (bytes >= UNSTORED_BYTES_MAX) break;
      bytes += message.size;
      const { valueFrom, headers } = message;
      const source = valueFrom
        ? yield* wait<StoredMessage | null>((then) => this.#engine.reader.read(valueFrom, then))
        : message;
      const outcome: JobOutcome = JSON.parse(headerText(headers, JOB.outcome) ?? '{}');
      const { attempts = 0, history = '', queuedAt: timestamp = message.timestamp, run } = outcome;
      found.set(jobId, {
        ...plainlyHeld(
          { ...message, ...place, offset: NO_OFFSET, timestamp: id(timestamp), value: source?.value ?? null },
          state,
        ),
        ...{ attempts, history, error: headerText(headers, DEAD_LETTER.error) ?? '', ...(run && { run }) },
      });
    }
    return found;
  }

  /** Jobs with ids of their own reach their topic through the mover. */
  #notePending({ topic, partition, log }: Place, found: Sightings): void {
    for (const message of this.#engine.mover.state.targets.get(log)?.messages ?? []) {
      const sighting = found.get(ownIdOf(message.headers) ?? '');
      if (sighting !== undefined)
        sighting[isUnchecked(message) ? 'arriving' : 'held'] = plainlyHeld(
          { ...message, topic, partition, offset: NO_OFFSET },
          'waiting',
        );
    }
  }

  /** Returns how many of the ids it has covered. */
  *#noteDelayed(
    scheduler: PartitionId,
    place: Place,
    messageIds: readonly string[],
    found: Sightings,
    claim: number | undefined,
  ): Task<number> {
    const { topic, partition } = place;
    const call = { call: 'listScheduled', topic, partition, messageIds, claim, countMax: 0 } as const;
    const { handles, batch, answered = 0 } = yield* askScheduler(this.#engine, scheduler, call);
    const records = handles.length === 0 ? null : new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    for (const handle of handles) {
      if (!records?.next()) break;
      const { key, value, headers } = records;
      const sighting = found.get(ownIdOf(headers) ?? '');
      if (sighting === undefined) continue;
      const message = { topic, partition, offset: NO_OFFSET, timestamp: handle.deliverAt, key, value, headers };
      if (isUnchecked(message) && sighting.held !== undefined) continue;
      sighting[isUnchecked(message) ? 'arriving' : 'held'] = {
        ...plainlyHeld(message, 'delayed'),
        until: handle.deliverAt,
      };
      sighting.scheduled = { scheduler, handle };
    }
    return answered;
  }

  *#addLatest(place: Place, ids: readonly string[], records: StoredMessage[]): Task<number> {
    const { messages, answered = 0 } = yield* this.#search(place, { latest: ids });
    for (const message of messages) records.push(storedAt(place, message));
    return answered;
  }

  *#search({ topic, partition, log }: Place, query: Partial<FindMessagesRequest>): Task<FindMessagesReply> {
    const { metadata, topics } = this.#engine.client;
    const indexed = topics.get(topic)?.settings.keyIndex === true;
    const { reply } = yield* ask<LookupRequest, LookupResponse>(
      this.#engine,
      leaderAddress(metadata, log, lookupAddress),
      (request) => ({
        type: 'search',
        request,
        log,
        indexed,
        ask: { call: 'findMessages', topic, partition, countMax: 1, ...query },
      }),
    );
    return reply;
  }

  *#readAddress(topics: readonly Topic[], text: string): Task<StoredMessage | null> {
    const address = parseAddress(text);
    const log = address && topics.find(({ name }) => name === address.topic)?.partitions[address.partition];
    if (address === null || log === undefined || log === null) return null;
    const { reader } = this.#engine;
    const end = yield* wait<number>((then) =>
      reader.find(log, 'end', (end) => then(end.type === 'found' ? end.offset : Infinity)),
    );
    if (address.offset >= end) return null;
    const record = yield* wait<StoredMessage | null>((then) => reader.read({ log, logOffset: address.offset }, then));
    return record !== null && ownIdOf(record.headers) === undefined ? record : null;
  }

  /**
   * Starts again after each page, because the job may have moved. Its priority and key tell which indexes can have it.
   * @param slots spares the first attempt a search of the window, if the job is there.
   */
  #locate(queue: Queue, record: StoredMessage, slots?: ReadonlyMap<string, Slot>): Task<HeldMessage | undefined> {
    const { pages, state } = this.#engine;
    const { window } = queue;
    const { log, logOffset } = record;
    const lane = queue.laneFor(record);
    const isIts = ({ entry }: Slot): boolean => entry.log === log && entry.logOffset === logOffset;
    return wait((then) =>
      pages.browse(queue, 0, (waiter, cursor) => {
        const end = (held?: HeldMessage): true => {
          then(held);
          return true;
        };
        if (!state.has(queue) || !window.backlog.indexed) return end();
        if (logOffset >= (this.#router.routedTo(queue.id, log) ?? 0))
          return end({ ...plainlyHeld(record, 'waiting'), run: runOf(this.#engine.client.topics, record) });
        const known = slots?.get(`${log}:${logOffset}`);
        if (known !== undefined && window.get(known.entry.position) === known)
          return end(heldMessage(this.#engine.client, queue, record, known.entry.position));
        const digest = record.key === null ? '' : digestOf(record.key);
        const shelves = [...new Set([keyShelf(digest, lane), keyShelf(digest)])].map((name) =>
          window.shelves?.get(name),
        );
        for (const index of [window.backlog.find(lane), ...shelves, ...(window.shelves?.dead.byName.values() ?? [])]) {
          const [entry] = index?.from(0, { log, from: logOffset, before: logOffset + 1 }) ?? [];
          if (entry === undefined) continue;
          if (!(entry instanceof Page))
            return end(heldMessage(this.#engine.client, queue, record, entry.position, index?.shelf));
          cursor.position = entry.position;
          pages.load(queue, entry, waiter);
          return false;
        }
        for (const slot of window.slots)
          if (isIts(slot)) return end(heldMessage(this.#engine.client, queue, record, slot.entry.position));
        return end();
      }),
    );
  }
}

/** Only worth building for many records. */
const slotsByRun = ({ window }: Queue, records: number): Map<string, Slot> | undefined =>
  records < LOCATED_PER_TURN
    ? undefined
    : new Map([...window.slots].map((slot) => [`${slot.entry.log}:${slot.entry.logOffset}`, slot]));

/** A scheduler or mover keeps a job until it learns of the append. */
const hasArrived = (moving: HeldMessage, record: StoredMessage): boolean =>
  moving.offset === NO_OFFSET && tokenOf(moving) !== undefined && tokenOf(moving) === tokenOf(record);

/** What was seen earlier stands, unless this record is the same job further on, or an unfinished one. */
function noteRecord(sighting: Sighting, record: StoredMessage, held: HeldMessage | undefined): void {
  const isLatest = record.timestamp >= (sighting.record?.timestamp ?? -Infinity);
  if (isLatest) sighting.record = record;
  if (tokenOf(record) !== undefined) sighting.tokens = [...(sighting.tokens ?? []), tokenOf(record)];
  if (sighting.held !== undefined && hasArrived(sighting.held, record)) {
    delete sighting.held;
    delete sighting.scheduled;
  }
  if (held === undefined || !(isUnfinished({ held }) || (isLatest && !isUnfinished(sighting)))) return;
  sighting.held = held;
  delete sighting.scheduled;
}
