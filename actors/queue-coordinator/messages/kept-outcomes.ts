/**
 * Answers the usual questions about a queue's finished jobs in one request. A client can find the same answers by asking
 * the topics and their outcome queues (see kept-jobs.ts) itself. It is left to do so in the rare cases: a full disk, a
 * missing right, an outcome queue whose name is taken, or an id that several jobs have had.
 */
import { denyIndirect, onTopic } from '../../../src/core/access/indirect.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { type JobOutcome, RESULT_PARTITIONS, resultsTopicOf } from '../../../src/model/queues/job.ts';
import { outcomesIn } from '../../../src/model/queues/kept-jobs.ts';
import {
  coordinatorOfPartition,
  type HeldMessage,
  type MessageState,
  type PartitionQueueRef,
} from '../../../src/model/queues/queue.ts';
import type { KeptQuery } from '../../../src/requests/calls/queues.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import { catching, type Task } from '../../messaging/task.ts';
import { type QueueCoordinatorRequest, type QueueCoordinatorResponse, queueCoordinatorAddress } from '../contract.ts';
import type { Queues } from '../roles.ts';
import { countParkedResults, plainlyHeld } from './held.ts';
import { countScheduled } from './scheduled-jobs.ts';
import { all, ask, awaitMoves, partitionsOf, Refusal, searchTopic, type TopicPartition } from './steps.ts';

interface Outcome extends TopicPartition {
  readonly state: JobOutcome['state'];
  readonly queue: PartitionQueueRef;
}

/** Each method returns undefined if the client must ask by itself. */
export class KeptOutcomes {
  readonly #engine: Queues;
  readonly #queue: Queue;
  readonly #principal: Principal | undefined;

  constructor(engine: Queues, queue: Queue, principal: Principal | undefined) {
    this.#engine = engine;
    this.#queue = queue;
    this.#principal = principal;
  }

  /** The unfinished jobs are counted first, so a job that finishes meanwhile is not missed. */
  *count(): Task<Record<MessageState, number> | undefined> {
    const { ready, leased, delayed, scheduled = 0, parked } = this.#queue.countsUpTo(0);
    const completed = countParkedResults(this.#queue, 'completed');
    const cancelled = countParkedResults(this.#queue, 'cancelled');
    const outcomes = yield* this.#open();
    if (outcomes === undefined) return undefined;
    const [inSchedulers = 0, ...kept] = yield* all([
      countScheduled(this.#engine, this.#queue),
      ...outcomes.map((outcome) => this.#countKept(outcome, 'all')),
    ]);
    if (kept.includes(undefined)) return undefined;
    const unfinished = { waiting: ready, running: leased, retrying: delayed, delayed: scheduled + inSchedulers };
    const counts = { ...unfinished, failed: parked - completed - cancelled, completed, cancelled };
    for (const [index, { state }] of outcomes.entries()) counts[state] += kept[index] as number;
    return counts;
  }

  /** The latest record of a finished job with this id, if it is kept. The list is empty if no such job has finished. */
  *find(id: string): Task<HeldMessage[] | undefined> {
    const outcomes = yield* this.#open();
    if (outcomes === undefined) return undefined;
    const replies = yield* all(outcomes.map((outcome) => searchTopic(this.#engine, outcome, { latest: [id] })));
    const [found, other] = outcomes.flatMap((outcome, index) =>
      (replies[index]?.messages ?? []).map((record) => ({ outcome, record })),
    );
    if (found === undefined) return [];
    const { outcome, record } = found;
    const isKept = other === undefined && (yield* this.#countKept(outcome, record.offset)) === 1;
    return isKept ? [plainlyHeld(record, outcome.state)] : undefined;
  }

  /** The states in which a job with this id may have finished. It asks only the key indexes, and never fails. */
  *statesOf(id: string): Task<MessageState[] | undefined> {
    const states = yield* catching(Refusal, this.#statesOf(id));
    return states instanceof Refusal ? undefined : states;
  }

  *#statesOf(id: string): Task<MessageState[] | undefined> {
    const outcomes = yield* this.#open();
    if (outcomes === undefined) return undefined;
    const replies = yield* all(outcomes.map((one) => searchTopic(this.#engine, one, { latest: [id], hits: true })));
    return [...new Set(outcomes.filter((_, index) => replies[index]?.hits?.length !== 0).map(({ state }) => state))];
  }

  /** Waits until the jobs that have finished so far are in their topics. */
  *#open(): Task<Outcome[] | undefined> {
    const { client, mover, security } = this.#engine;
    const { documents } = client.metadata;
    const names = [resultsTopicOf(this.#queue.ref.name), this.#queue.settings.deadLetterTopic];
    yield* awaitMoves(this.#engine, names);
    const rights = names.flatMap((name) => [{ action: 'read', type: 'group', name } as const, onTopic('read', name)]);
    if (mover.lacksSpace || (this.#principal && denyIndirect(security, this.#principal, rights))) return undefined;
    const outcomes: Outcome[] = [];
    for (const name of names) {
      const topic = client.topics.get(name);
      if (topic === undefined) return undefined;
      for (const topicPartition of partitionsOf(topic).slice(
        0,
        name === names[0] ? RESULT_PARTITIONS.reports : undefined,
      )) {
        const queue = { name, topic: topicPartition.topic, partition: topicPartition.partition };
        const state = outcomesIn(documents, queue, name)?.state;
        if (state === undefined) return undefined;
        outcomes.push({ ...topicPartition, state, queue });
      }
    }
    return outcomes;
  }

  /** Declares the outcome queue, which applies the limits on finished jobs. */
  *#countKept({ log, queue }: Outcome, counts: KeptQuery): Task<number | undefined> {
    const principal = this.#principal;
    const declaring = ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      this.#engine,
      leaderAddress(this.#engine.client.metadata, coordinatorOfPartition(log), queueCoordinatorAddress),
      { type: 'queueRequest', ask: { call: 'declareQueue', queue, counts }, ...(principal && { principal }) },
    );
    const response = yield* catching(Refusal, declaring);
    if (!(response instanceof Refusal)) return (response.reply as { count?: number }).count;
    if (response.fault.code === 'QUEUE_FULL') return undefined;
    throw response;
  }
}
