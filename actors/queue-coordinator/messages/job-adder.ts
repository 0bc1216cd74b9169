/**
 * Adds jobs unless their ids are unfinished. A queue has one round at a time, which looks up the ids of all waiting
 * requests. The jobs then go through the mover, so a deposed coordinator adds none. Delayed jobs go to a scheduler, which
 * takes them only if no other round has looked there since.
 */

import { delegationOf, onTopic } from '../../../src/core/access/indirect.ts';
import { admit } from '../../../src/core/delivery/admission.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { storageRefusal } from '../../../src/model/app.ts';
import { assert } from '../../../src/model/assert.ts';
import { BatchBuilder } from '../../../src/model/batch-builder.ts';
import { type Fault, fault, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { JOBS_PER_REQUEST_MAX, ownIdOf, tokenOf } from '../../../src/model/job.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { contentBytes, type NewMessage } from '../../../src/model/message.ts';
import { writeRefusal } from '../../../src/model/mirror/link.ts';
import { BROKER_ORIGIN } from '../../../src/model/plugins.ts';
import type { AddJobsRequest, QueueReply } from '../../../src/requests/queues.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { homeSchedulerOf } from '../../scheduler/contract.ts';
import type { Caller } from '../consumers.ts';
import type { Engine } from '../engine.ts';
import { isUnfinished, type JobFinder, type Sightings } from './job-finder.ts';
import { all, askScheduler, attempt, checkExists, confirmLeadership, pause, refuseIf, unwrap } from './steps.ts';

interface NewJob {
  readonly id: string;
  /** A request that is sent again has the same one. */
  readonly token: string | undefined;
  readonly message: NewMessage;
  readonly delayMs: number;
}

interface Addition {
  readonly request: AddJobsRequest;
  readonly caller: Caller;
  readonly jobs: readonly NewJob[];
}

/** What a round knows of an id. */
interface Use {
  /** Those of the requests that have added a job with it. The unfinished job's is the last. */
  readonly tokens: (string | undefined)[];
  readonly isUnfinished: boolean;
}

/** Other work that needs the ids of a queue to stay as it finds them. */
type Interlude = () => void;

const WAITING_BYTES_MAX = 8 * MIB;
const TOKEN_CHARS_MAX = 64;
const JOB_BYTES = 600;
/** The scheduler reads a whole batch to deliver one of its messages. */
const SCHEDULED_BATCH_BYTES = 16 * KIB;
const MOVE_RETRY_MS = 5;
const MOVE_MS_MAX = 5_000;

const bytesOf = ({ messages }: AddJobsRequest): number =>
  messages.reduce((sum, message) => sum + JOB_BYTES + contentBytes(message), 0);

export class JobAdder {
  readonly #engine: Engine;
  readonly #finder: JobFinder;
  readonly #onFound: (queue: Queue, found: Sightings) => void;
  /** Has an entry for each queue with a round in progress. */
  readonly #waiting = new Map<Queue, (Addition | Interlude)[]>();
  #bytes = 0;

  constructor(engine: Engine, finder: JobFinder, onFound: (queue: Queue, found: Sightings) => void) {
    this.#engine = engine;
    this.#finder = finder;
    this.#onFound = onFound;
  }

  add(queue: Queue, request: AddJobsRequest, { commit, ...rest }: Caller): void {
    const bytes = bytesOf(request);
    if (this.#bytes > 0 && (this.#bytes + bytes > WAITING_BYTES_MAX || this.#engine.full)) {
      rest.respond(fault('OVERLOADED', 'too many jobs are waiting to be added'));
      return;
    }
    const charge = (sign: number): void => {
      this.#bytes += sign * bytes;
      assert(this.#bytes >= 0, 'a request to add jobs has ended twice');
      this.#engine.state.charge(sign * bytes);
    };
    const finish = (reply: QueueReply | Fault): void => {
      charge(-1);
      commit(reply);
    };
    charge(1);
    attempt(this.#admit(queue, request), (jobs) => {
      if (!Array.isArray(jobs)) return finish(jobs);
      this.#enqueue(queue, { request, jobs, caller: { ...rest, commit: finish } });
    });
  }

  betweenRounds(queue: Queue, task: Task<undefined>, done: (failure: Fault | undefined) => void): void {
    this.#enqueue(queue, () =>
      attempt(task, (failure) => {
        done(failure);
        this.#nextRound(queue);
      }),
    );
  }

  #enqueue(queue: Queue, work: Addition | Interlude): void {
    if (this.#waiting.get(queue)?.push(work) !== undefined) return;
    this.#waiting.set(queue, [work]);
    this.#nextRound(queue);
  }

  *#admit(
    queue: Queue,
    { topic: topicId, messages, delaysMs, origin = BROKER_ORIGIN }: AddJobsRequest,
  ): Task<NewJob[]> {
    const { client, state } = this.#engine;
    if (client.topics.get(topicId) === undefined) yield* wait((then) => client.topics.refresh(topicId, () => then()));
    const topic = client.topics.get(topicId);
    refuseIf(topic === undefined ? fault('UNKNOWN_TOPIC', `topic ${topicId} does not exist`) : writeRefusal(topic));
    refuseIf(storageRefusal(client.metadata.documents, topic?.name) ?? FreeSpace.of(client.metadata).refusalOf(topic));
    if (!state.followers.get(topicId)?.has(queue.id))
      refuseIf(fault('UNKNOWN_QUEUE', `queue ${queue.ref.name} is not bound to topic ${topic?.name}`));
    const addressed = messages.map((message) => ({ ...message, topic: topicId }));
    const results = yield* wait<readonly Result<NewMessage>[]>((then) => client.intercept(addressed, then, origin));
    return results.map(unwrap).map((message, index) => {
      const admitted = admit(message, topic, this.#engine.now, 0);
      const jobId = ownIdOf(message.headers);
      refuseIf('code' in admitted ? admitted : null);
      refuseIf(
        jobId === undefined ? fault('INVALID_RECORD', 'a job needs a message-id header of 1 to 256 characters') : null,
      );
      return {
        id: jobId as string,
        token: tokenOf(message),
        message,
        delayMs: delaysMs[index] ?? 0,
      };
    });
  }

  #nextRound(queue: Queue): void {
    const waiting = this.#waiting.get(queue);
    assert(waiting !== undefined, 'a queue has one round of adds at a time');
    if (waiting.length === 0) {
      this.#waiting.delete(queue);
      return;
    }
    if (typeof waiting[0] === 'function') {
      (waiting.shift() as Interlude)();
      return;
    }
    let count = 0;
    for (let jobs = 0; typeof waiting[count] === 'object' && jobs < JOBS_PER_REQUEST_MAX; count++)
      jobs += (waiting[count] as Addition).jobs.length;
    const round = waiting.splice(0, count) as Addition[];
    attempt(this.#round(queue, round), (failure) => {
      if (failure !== undefined) for (const { caller } of round) caller.commit(failure);
      this.#nextRound(queue);
    });
  }

  *#round(queue: Queue, round: readonly Addition[]): Task<undefined> {
    const uses = new Map<string, Use>();
    const hidden = new Set<string>();
    const newJobs = round.flatMap(({ jobs }) => jobs);
    const ids = [...new Set(newJobs.map((job) => job.id))];
    const claim = this.#engine.random();
    const claims = new Map(round.map(({ request }) => [request.topic, claim]));
    while (uses.size < ids.length) {
      const found = yield* this.#finder.find(queue, ids.slice(uses.size, uses.size + JOBS_PER_REQUEST_MAX), { claims });
      this.#onFound(queue, found);
      for (const [one, sighting] of found) {
        const { held, tokens = [] } = sighting;
        uses.set(one, { tokens: [...tokens, held && tokenOf(held)], isUnfinished: isUnfinished(sighting) });
        if (sighting.mayHideToken) hidden.add(one);
      }
    }
    for (const state of ['cancelled', 'completed', 'failed'] as const) {
      // A job that was cancelled during its delay has left no record in the topic.
      const doubtful = newJobs.filter((job) => hidden.has(job.id) || (state === 'cancelled' && job.delayMs > 0));
      if (doubtful.length === 0) continue;
      const finished = yield* this.#finder.finishedTokens(queue, state, [...new Set(doubtful.map((job) => job.id))]);
      for (const job of doubtful) if (finished.has(job.token ?? '')) uses.get(job.id)?.tokens.unshift(job.token);
    }
    // The claim of a deposed coordinator may be later than that of its successor.
    if (newJobs.some(({ delayMs }) => delayMs > 0)) yield* confirmLeadership(this.#engine);
    // A request that shares an id with an earlier one must know whether that has succeeded.
    for (let rest = round; rest.length > 0; ) {
      const taken = new Set<string>();
      const shares = ({ jobs }: Addition): boolean => {
        const isShared = jobs.some((job) => taken.has(job.id));
        for (const job of jobs) taken.add(job.id);
        return isShared;
      };
      const count = rest.findIndex(shares);
      const independent = count < 0 ? rest : rest.slice(0, count);
      rest = rest.slice(independent.length);
      yield* all(independent.map((addition) => this.#respondTo(queue, addition, uses, claim)));
    }
    return undefined;
  }

  #respondTo(queue: Queue, addition: Addition, uses: Map<string, Use>, claim: number): Task {
    return wait((then) =>
      attempt(this.#store(queue, addition, uses, claim), (reply) => {
        addition.caller.commit(reply);
        then();
      }),
    );
  }

  *#store(queue: Queue, { request, caller, jobs }: Addition, uses: Map<string, Use>, claim: number): Task<QueueReply> {
    checkExists(this.#engine, queue);
    refuseIf(caller.recheck());
    const fresh: NewJob[] = [];
    const seen = new Set<string>();
    const added = jobs.map((job) => {
      const use = uses.get(job.id) as Use;
      if (use === UNCERTAIN) refuseIf(fault('UNAVAILABLE', `another request may be adding job ${job.id}`));
      if (seen.size === seen.add(job.id).size) return false;
      if (job.token !== undefined && use.tokens.includes(job.token)) return true;
      return !use.isUnfinished && fresh.push(job) > 0;
    });
    for (const job of fresh) uses.set(job.id, UNCERTAIN);
    const delayed = fresh.filter(({ delayMs }) => delayMs > 0);
    yield* all([...batchesOf(delayed)].map((some) => this.#schedule(request, caller, some, claim)));
    for (const { message, delayMs } of fresh) if (delayMs === 0) yield* this.#move(message);
    for (const job of fresh) uses.set(job.id, { tokens: [job.token], isUnfinished: true });
    if (!added.includes(false)) return { call: 'addJobs', added };
    const tokens = jobs.map((job) => uses.get(job.id)?.tokens.at(-1) ?? '');
    return { call: 'addJobs', added, tokens: tokens.map((token) => (token.length > TOKEN_CHARS_MAX ? '' : token)) };
  }

  *#schedule({ topic }: AddJobsRequest, { principal }: Caller, jobs: readonly NewJob[], claim: number): Task {
    const { init, security, now, client } = this.#engine;
    const builder = new BatchBuilder();
    for (const { message } of jobs) builder.add(now, message.key, message.value, message.headers);
    yield* askScheduler(this.#engine, homeSchedulerOf(topic), {
      call: 'schedule',
      topic,
      partition: id<PartitionIndex>(0),
      batch: builder.finish(init.codec.crc32c),
      times: jobs.map(({ delayMs }) => delayMs),
      relative: true,
      claim,
      delegation: delegationOf(security, principal, [onTopic('write', client.topics.get(topic)?.name)]),
    });
  }

  *#move(message: NewMessage): Task {
    const engine = this.#engine;
    const deadline = engine.now + MOVE_MS_MAX;
    for (let refusal = engine.mover.move(message); refusal !== null; refusal = engine.mover.move(message)) {
      refuseIf(refusal.retryable && engine.now < deadline ? null : refusal);
      yield* pause(engine, MOVE_RETRY_MS);
    }
  }
}

/** A request has failed while it stored the job. */
const UNCERTAIN: Use = { tokens: [], isUnfinished: true };

function* batchesOf(jobs: readonly NewJob[]): Generator<NewJob[]> {
  let batch: NewJob[] = [];
  let bytes = 0;
  for (const job of jobs) {
    batch.push(job);
    bytes += contentBytes(job.message);
    if (bytes < SCHEDULED_BATCH_BYTES && job !== jobs.at(-1)) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
}
