/** Handles the requests about single messages of a native queue, and about jobs. */
import { denyIndirect, moveRights, onTopic } from '../../../src/core/access/indirect.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { fault } from '../../../src/model/faults.ts';
import { notSupported, supports } from '../../../src/model/features.ts';
import { isUnchecked, resultsTopicOf, tokenOf } from '../../../src/model/job.ts';
import { retryTopicOf } from '../../../src/model/named-queue.ts';
import type { HeldMessage, MessageState } from '../../../src/model/queue.ts';
import { HELD } from '../../../src/model/schedule.ts';
import type {
  BrowseRequest,
  ChangeMessageRequest,
  FindJobsRequest,
  MessageRequest,
  QueueReply,
  SettleRequest,
} from '../../../src/requests/queues.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Caller } from '../consumers.ts';
import type { Engine } from '../engine.ts';
import { runOf } from '../job-records.ts';
import type { Router } from '../router.ts';
import { settle } from '../settling.ts';
import { cancelHeld, isWritten, listHeld } from './held.ts';
import { JobAdder } from './job-adder.ts';
import { JobFinder, type Sighting, type Sightings } from './job-finder.ts';
import { JobScreen } from './job-screen.ts';
import { askScheduler, attempt, awaitMoves, checkExists, IN_TRANSIT, Refusal, refuseIf, serve } from './steps.ts';

type Scheduled = NonNullable<Sighting['scheduled']>;

export class MessageCalls {
  readonly #engine: Engine;
  readonly #router: Router;
  readonly #finder: JobFinder;
  readonly #adder: JobAdder;
  readonly #screen: JobScreen;
  /** The delayed jobs that are being cancelled, by queue and id. */
  readonly #cancelling = new Set<string>();

  constructor(engine: Engine, router: Router) {
    this.#engine = engine;
    this.#router = router;
    this.#finder = new JobFinder(engine, router);
    this.#adder = new JobAdder(engine, this.#finder, (queue, found) => this.#resumeCancellations(queue, found));
    this.#screen = new JobScreen(engine, router, this.#finder, this.#adder);
    router.screen = this.#screen;
  }

  /** Leaves each lease half of its remaining time. */
  settleJobs(queue: Queue, request: SettleRequest, caller: Caller): void {
    const engine = this.#engine;
    const msMax = (): number =>
      request.settlements.reduce(
        (ms, { first }) => Math.min(ms, ((queue.window.get(first)?.until || Infinity) - engine.now) / 2),
        Infinity,
      );
    this.#screen.whenScreened(queue, msMax, () => {
      const refusal = engine.state.has(queue) ? caller.recheck() : engine.whyDeleted(queue);
      if (refusal === null) settle(engine, queue, request, caller);
      else caller.respond(refusal);
    });
  }

  handle(queue: Queue, request: MessageRequest, caller: Caller): void {
    const isAboutJobs = request.call === 'addJobs' || request.call === 'findJobs' || 'id' in request;
    if (isAboutJobs && !queue.settings.jobs)
      caller.respond(fault('INVALID_REQUEST', `queue ${queue.ref.name} is not a job queue`));
    else if (request.call === 'addJobs') this.#adder.add(queue, request, caller);
    else if (request.call === 'browseQueue') serve(this.#browse(queue, request, caller), caller);
    else if (request.call === 'findJobs') serve(this.#find(queue, request, caller), caller);
    else serve(this.#change(queue, request, caller), caller);
  }

  *#catchUp(queue: Queue): Task {
    if (!queue.window.backlog.indexed) return;
    yield* awaitMoves(this.#engine, queue.settings.jobs ? this.#engine.state.bindingsOf(queue) : []);
    refuseIf(yield* wait((then) => this.#router.barrier(queue.extension ?? queue.id, then)));
  }

  /** A topic may have been bound, or a right revoked, while the request waited. */
  #recheck(queue: Queue, { recheck, principal }: Caller, messages: readonly HeldMessage[] = []): void {
    const { security, client } = this.#engine;
    const topics = [...new Set(messages.map(({ topic }) => topic))];
    const rights = topics.map((topic) => onTopic('read', client.topics.get(topic)?.name));
    checkExists(this.#engine, queue);
    refuseIf(recheck() ?? (principal && denyIndirect(security, principal, rights)));
  }

  *#browse(queue: Queue, request: BrowseRequest, caller: Caller): Task<QueueReply> {
    if (request.among?.length === 0 && request.state !== undefined)
      return { call: request.call, messages: [], count: yield* this.#countUnstored(queue, request.state) };
    if (request.among !== undefined)
      return { call: request.call, messages: [], count: request.among.filter((at) => queue.window.find(at)).length };
    yield* this.#catchUp(queue);
    const page = yield* listHeld(this.#engine, queue, request);
    // A dead letter that is missing here because of a redrive must be in its retry topic by now.
    const { name } = queue.ref;
    if (request.state === undefined && name.endsWith('.dlq')) {
      const hasSpace = yield* awaitMoves(this.#engine, [retryTopicOf(name.slice(0, -'.dlq'.length))]);
      refuseIf(hasSpace ? null : fault('DISK_FULL', 'redriven dead letters are waiting for disk space'));
    }
    this.#recheck(queue, caller, page.messages);
    return { call: request.call, ...page };
  }

  /** Unless a disk is full, it waits until the records of the finished jobs are stored, and returns 0. */
  *#countUnstored(queue: Queue, state: MessageState): Task<number> {
    if (!queue.settings.jobs || (state !== 'completed' && state !== 'cancelled' && state !== 'failed')) return 0;
    const topic = state === 'failed' ? queue.settings.deadLetterTopic : resultsTopicOf(queue.ref.name);
    yield* awaitMoves(this.#engine, [topic]);
    return this.#engine.mover.lacksSpace ? yield* this.#finder.countUnstored(queue, state) : 0;
  }

  *#find(queue: Queue, { call, ids }: FindJobsRequest, caller: Caller): Task<QueueReply> {
    const found = yield* this.#finder.find(queue, ids);
    this.#resumeCancellations(queue, found);
    const gone = [...found.keys()].filter((id) => found.get(id)?.held === undefined);
    const topics = gone.length > 0 ? [resultsTopicOf(queue.ref.name), queue.settings.deadLetterTopic] : [];
    let unstored: ReadonlyMap<string, HeldMessage | null> = new Map();
    if (!(yield* awaitMoves(this.#engine, topics))) unstored = yield* this.#finder.findUnstored(queue, gone);
    const sightings: Sighting[] = [];
    for (const [id, sighting] of found) {
      const held = unstored.get(id);
      if (held === null) break;
      // The id may have been used again by a job whose end is stored.
      const { record } = sighting;
      const isEarlier =
        held?.run && record && !isUnchecked(record) && held.run !== runOf(this.#engine.client.topics, record);
      sightings.push(held === undefined || isEarlier ? sighting : { ...sighting, held });
    }
    const messages = sightings.flatMap(({ held }) => held ?? []);
    this.#recheck(queue, caller, messages);
    return {
      call,
      messages,
      runs: sightings.map(({ record }) =>
        record === undefined || isUnchecked(record) ? '' : runOf(this.#engine.client.topics, record),
      ),
    };
  }

  *#change(queue: Queue, request: ChangeMessageRequest, caller: Caller): Task<QueueReply> {
    const engine = this.#engine;
    const { call, action, id } = request;
    refuseIf(supports(engine.client.metadata.cluster, 'singleMessages') ? null : notSupported('singleMessages'));
    if (action === 'cancel') yield* wait((then) => engine.features.enable('singleMessages', then) && then());
    let { position } = request;
    if (id !== undefined) {
      yield* wait((then) =>
        this.#screen.whenScreened(
          queue,
          () => Infinity,
          () => then(),
        ),
      );
      let sighting = (yield* this.#finder.find(queue, [id])).get(id) as Sighting;
      if (sighting.held?.position === -1 && sighting.scheduled === undefined) {
        yield* this.#catchUp(queue);
        sighting = (yield* this.#finder.find(queue, [id])).get(id) as Sighting;
      }
      if (sighting.scheduled !== undefined)
        return { call, changed: yield* this.#changeDelayed(queue, request, sighting, caller) };
      position = sighting.held?.position;
      refuseIf(position === -1 ? IN_TRANSIT : null);
    }
    if (position === undefined) return { call, changed: false };
    const recheck = (): void => this.#recheck(queue, caller);
    if (action === 'cancel') return { call, changed: yield* cancelHeld(engine, queue, position, recheck) };
    recheck();
    const slot = queue.window.get(position);
    return { call, changed: slot !== undefined && queue.retryNow(slot) };
  }

  *#changeDelayed(
    queue: Queue,
    { action, id }: ChangeMessageRequest,
    sighting: Sighting,
    caller: Caller,
  ): Task<boolean> {
    const { client, security } = this.#engine;
    const { scheduler, handle } = sighting.scheduled as Scheduled;
    const right = onTopic('delete', client.topics.get(handle.topic)?.name);
    this.#recheck(queue, caller);
    refuseIf(caller.principal && denyIndirect(security, caller.principal, [right]));
    if (action === 'retry' && (handle.deliverAt === HELD || handle.deliverAt === 0)) return false;
    try {
      if (action === 'cancel') yield* this.#cancelDelayed(queue, id as string, sighting);
      else yield* askScheduler(this.#engine, scheduler, { call: 'reschedule', ...handle, to: 0 });
      return true;
    } catch (error) {
      throw error instanceof Refusal && error.fault.code === 'UNKNOWN_SCHEDULED' ? new Refusal(IN_TRANSIT) : error;
    }
  }

  /** Holds the job, records it and then deletes it, so that it can be repeated after any step. */
  *#cancelDelayed(queue: Queue, id: string, sighting: Sighting): Task {
    const engine = this.#engine;
    const { client, security, deadLetters } = engine;
    const { scheduler, handle } = sighting.scheduled as Scheduled;
    const message = sighting.held as HeldMessage;
    const { name } = queue.ref;
    const key = `${queue.id}/${id}`;
    // A job that is held and cannot be recorded would neither run nor end.
    const rights = moveRights(security, name, [client.topics.get(handle.topic)?.name], resultsTopicOf(name));
    refuseIf(denyIndirect(security, deadLetters.runAsOf(queue), rights));
    refuseIf(this.#cancelling.has(key) ? fault('UNAVAILABLE', 'the job is being cancelled') : null);
    this.#cancelling.add(key);
    try {
      yield* askScheduler(engine, scheduler, { call: 'reschedule', ...handle, to: HELD });
      const letter = { message, reason: 'cancelled', error: '', history: '', deliveryCount: 0 } as const;
      const isRecorded =
        handle.deliverAt === HELD &&
        (yield* this.#finder.finishedTokens(queue, 'cancelled', [id])).has(tokenOf(message) ?? '');
      for (let attempts = 1; !isRecorded && !(yield* isWritten(engine, queue, letter, attempts)); ) attempts++;
      yield* wait((then) => engine.whenCommitted(then));
      yield* askScheduler(engine, scheduler, { call: 'cancelScheduled', ...handle, deliverAt: HELD });
    } finally {
      this.#cancelling.delete(key);
    }
  }

  /** The client of an interrupted cancellation may never ask again. A held message without a token is a transaction's. */
  #resumeCancellations(queue: Queue, sightings: Sightings): void {
    for (const [id, sighting] of sightings)
      if (sighting.scheduled?.handle.deliverAt === HELD && tokenOf(sighting.held as HeldMessage) !== undefined)
        attempt(this.#cancelDelayed(queue, id, sighting), () => {});
  }
}
