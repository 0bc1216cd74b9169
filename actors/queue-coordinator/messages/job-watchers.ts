/**
 * Tells clients when jobs end, as soon as that is committed. A watcher names the records of its jobs once, and then polls.
 * Nothing is logged: a successor does not know the watcher, which then names its jobs again.
 */
import type { Timer } from '../../../runtime/actor.ts';
import { denyIndirect, onTopic } from '../../../src/core/access/indirect.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { Slot } from '../../../src/core/delivery/window.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { RecordLocation } from '../../../src/model/message.ts';
import { JOB, JOBS_PER_REQUEST_MAX, resultsTopicOf } from '../../../src/model/queues/job.ts';
import type { HeldMessage, MessageState } from '../../../src/model/queues/queue.ts';
import type { JobPlace } from '../../../src/requests/calls/queue-messages.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import { IndexScan, OffsetRanges } from '../backlog/index-scan.ts';
import type { Caller } from '../consumers.ts';
import type { Commits, Reads } from '../roles.ts';
import type { Router } from '../router.ts';
import { plainlyHeld, stateOf } from './held.ts';
import { isUnfinished } from './job-search.ts';

interface Watcher {
  readonly id: string;
  readonly user: string | undefined;
  readonly wantsReports: boolean;
  readonly keys: Set<string>;
  readonly ended: HeldMessage[];
  /** The jobs that the client must look up itself. */
  readonly gone: JobPlace[];
  reportBytes: number;
  charged: number;
  poll: Caller | null;
  /** Ends the poll, or else the watcher. */
  timer: Timer | null;
}

interface Watched extends RecordLocation {
  readonly place: JobPlace;
  readonly watchers: Set<Watcher>;
}

interface Audience {
  readonly queue: Queue;
  readonly watchers: Map<string, Watcher>;
  readonly jobs: Map<string, Watched>;
  /** What the queue had counted when the jobs were last checked. Jobs can leave it in bulk, as in a purge. */
  left: number;
  parked: number;
  isChecking: boolean;
}

const WATCHER_BYTES = 3_000;
const JOB_BYTES = 500;
const REPORT_BYTES_MAX = MIB;
const IDLE_MS_MAX = 30_000;
const CHECK_DELAY_MS = 1_000;

const keyOf = ({ log, logOffset }: RecordLocation): string => `${log}:${logOffset}`;
const leftOf = ({ totals }: Queue): number => totals.dropped + totals.deadLettered;

export class JobWatchers {
  readonly #engine: Reads & Commits;
  readonly #router: Router;
  readonly #audiences = new Map<Queue, Audience>();

  constructor(engine: Reads & Commits, router: Router) {
    this.#engine = engine;
    this.#router = router;
  }

  /** The watcher's earlier poll ends at once. */
  poll(queue: Queue, request: RequestOf<'awaitJobs'>, caller: Caller): void {
    const engine = this.#engine;
    const audience = this.#audiences.get(queue) ?? newAudience(queue);
    const known = audience.watchers.get(request.watcher);
    if (known === undefined ? !request.isNew : known.user !== caller.principal?.user) {
      caller.respond(fault('UNKNOWN_MEMBER', 'the queue does not know this watcher'));
      return;
    }
    const bytes = JOB_BYTES * request.jobs.length + (known === undefined ? WATCHER_BYTES : 0);
    if (bytes > 0 && !engine.hasRoomFor(queue, bytes + MIB)) {
      caller.respond(engine.init.queueBudget.refusal('QUEUE_FULL', 'more waits for jobs'));
      return;
    }
    const watcher = known ?? newWatcher(request, caller);
    this.#audiences.set(queue, audience);
    audience.watchers.set(watcher.id, watcher);
    this.#respond(audience, watcher);
    watcher.poll = caller;
    watcher.timer?.cancel();
    watcher.timer = engine.client.after(request.waitMs, () => this.#respond(audience, watcher));
    const added = request.jobs.flatMap((place) => this.#watch(audience, watcher, place) ?? []);
    this.#flush(audience, watcher);
    if (added.length > 0) runTask(this.#check(audience, added));
  }

  #watch({ jobs }: Audience, watcher: Watcher, place: JobPlace): Watched | undefined {
    const log = this.#engine.client.topics.get(place.topic)?.partitions[place.partition];
    if (log === undefined) return void watcher.gone.push(place);
    const location = { log, logOffset: place.offset };
    const job = jobs.get(keyOf(location)) ?? { ...location, place, watchers: new Set<Watcher>() };
    jobs.set(keyOf(job), job);
    job.watchers.add(watcher);
    watcher.keys.add(keyOf(job));
    return job;
  }

  /** Call before finished jobs leave the window. */
  tend(queue: Queue): void {
    const audience = this.#audiences.get(queue);
    if (audience === undefined || audience.jobs.size === 0) return;
    const { window } = queue;
    for (const slot of window.dead) this.ended(queue, slot.entry, stateOf(queue, slot), slot);
    for (const slot of window.counts.parked === audience.parked ? [] : window.slots)
      if (slot.state === 'parked') this.ended(queue, slot.entry, stateOf(queue, slot), slot);
    audience.parked = window.counts.parked;
    if (audience.isChecking || audience.left === leftOf(queue)) return;
    audience.isChecking = true;
    this.#engine.client.after(CHECK_DELAY_MS, () => {
      audience.left = leftOf(queue);
      runTask(this.#check(audience, [...audience.jobs.values()]), () => {
        audience.isChecking = false;
        this.tend(queue);
      });
    });
  }

  /** @param state null if it is not known how the job has ended. */
  ended(queue: Queue, location: RecordLocation, state: MessageState | null, slot?: Slot): void {
    const audience = this.#audiences.get(queue);
    const job = audience?.jobs.get(keyOf(location));
    if (audience === undefined || job === undefined) return;
    const { deliveries: attempts = 0, error = '', history = '', report = null } = slot ?? {};
    const bare = state && plainlyHeld({ ...job.place, timestamp: id(0), key: null, value: null, headers: [] }, state);
    const headers = report === null ? [] : [{ key: JOB.report, value: report }];
    audience.jobs.delete(keyOf(job));
    this.#engine.whenLogged(() => {
      for (const watcher of job.watchers) {
        watcher.keys.delete(keyOf(job));
        if (bare === null || watcher.reportBytes >= REPORT_BYTES_MAX) watcher.gone.push(job.place);
        else if (!watcher.wantsReports) watcher.ended.push(bare);
        else {
          watcher.ended.push({ ...bare, headers, attempts, error, history });
          watcher.reportBytes += (report?.length ?? 0) + error.length + history.length;
        }
        if (watcher.ended.length + watcher.gone.length === 1)
          this.#engine.atEndOfTurn(() => this.#flush(audience, watcher));
      }
    });
  }

  /** Ends the polls, and forgets the watchers, of one queue or of all. */
  dismiss(reason: Fault, queue?: Queue): void {
    for (const audience of queue ? [this.#audiences.get(queue) ?? []].flat() : [...this.#audiences.values()])
      for (const watcher of [...audience.watchers.values()]) {
        watcher.poll?.respond(reason);
        this.#forget(audience, watcher);
      }
  }

  /** Reports the jobs that are no longer unfinished. A record that has yet to be routed counts as unfinished. */
  *#check(audience: Audience, jobs: readonly Watched[]): Task {
    const { queue } = audience;
    const routedTo = (log: PartitionId): number => this.#router.routedTo(queue.id, log) ?? Number.POSITIVE_INFINITY;
    const missing = new Map(jobs.flatMap((job) => (job.logOffset < routedTo(job.log) ? [[keyOf(job), job]] : [])));
    const ranges = new OffsetRanges();
    for (const { logOffset } of missing.values()) ranges.add(logOffset);
    const scan = new IndexScan(this.#engine, queue, ranges, (entry) => missing.has(keyOf(entry)));
    for (const found of yield* scan.complete()) {
      const state = stateOf(queue, found);
      missing.delete(keyOf(found.entry));
      if (!isUnfinished({ state })) this.ended(queue, found.entry, state, queue.window.get(found.entry.position));
    }
    for (const job of missing.values()) this.ended(queue, job, null);
  }

  #flush(audience: Audience, watcher: Watcher): void {
    if (audience.watchers.get(watcher.id) !== watcher) return;
    if (watcher.ended.length + watcher.gone.length > 0) this.#respond(audience, watcher);
    const count = watcher.keys.size + watcher.ended.length + watcher.gone.length;
    this.#charge(watcher, WATCHER_BYTES + JOB_BYTES * count + watcher.reportBytes);
  }

  #respond(audience: Audience, watcher: Watcher): void {
    const { poll, ended, gone } = watcher;
    if (poll === null) return;
    const { security, client } = this.#engine;
    const { ref, settings } = audience.queue;
    const rights = [resultsTopicOf(ref.name), settings.deadLetterTopic].map((topic) => onTopic('read', topic));
    if (watcher.wantsReports && poll.principal && ended.length > 0 && denyIndirect(security, poll.principal, rights))
      for (const { topic, partition, offset } of ended.splice(0)) gone.push({ topic, partition, offset });
    const messages = ended.splice(0, JOBS_PER_REQUEST_MAX);
    if (ended.length === 0) watcher.reportBytes = 0;
    watcher.poll = null;
    watcher.timer?.cancel();
    watcher.timer = client.after(IDLE_MS_MAX, () => this.#forget(audience, watcher));
    poll.respond(poll.recheck() ?? { call: 'awaitJobs', messages, gone: gone.splice(0, JOBS_PER_REQUEST_MAX) });
  }

  #forget({ queue, watchers, jobs }: Audience, watcher: Watcher): void {
    watcher.timer?.cancel();
    watcher.poll = null;
    watchers.delete(watcher.id);
    for (const key of watcher.keys) {
      const others = jobs.get(key)?.watchers;
      if (others?.delete(watcher) && others.size === 0) jobs.delete(key);
    }
    this.#charge(watcher, 0);
    if (watchers.size === 0) this.#audiences.delete(queue);
  }

  #charge(watcher: Watcher, bytes: number): void {
    this.#engine.state.charge(bytes - watcher.charged, watcher.user);
    watcher.charged = bytes;
  }
}

const newAudience = (queue: Queue): Audience => ({
  queue,
  watchers: new Map(),
  jobs: new Map(),
  left: leftOf(queue),
  parked: queue.window.counts.parked,
  isChecking: false,
});

const newWatcher = ({ watcher, reports }: RequestOf<'awaitJobs'>, { principal }: Caller): Watcher => ({
  id: watcher,
  user: principal?.user,
  wantsReports: reports,
  keys: new Set(),
  ended: [],
  gone: [],
  reportBytes: 0,
  charged: 0,
  poll: null,
  timer: null,
});
