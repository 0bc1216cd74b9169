/**
 * A scheduler's state and outgoing requests between two reloads of its log. Ending the tenure silences all its
 * callbacks, so work that began under an earlier leadership cannot change the new state.
 */

import type { Context, Timer } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { Schedule, type ScheduleRecord } from '../../src/core/delivery/schedule/schedule.ts';
import type { Security } from '../../src/model/access/access.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import { HeapCharge } from '../../src/model/budgets/heap-charge.ts';
import { ok, type Result, TOPIC_GONE } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { CompileCron } from '../../src/model/queues/repeat.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { BrokerClient } from '../delivery/broker-client.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import type { StateLog } from '../state/log.ts';
import type { SchedulerLimits } from './contract.ts';

/** The parts of a scheduler that outlive a tenure. */
export interface SchedulerServices {
  readonly context: Context<Continuation>;
  readonly partition: PartitionId;
  readonly log: StateLog<ScheduleRecord>;
  readonly client: BrokerClient;
  readonly limits: SchedulerLimits;
  readonly budget: HeapBudget;
  readonly crc32c: Crc32c;
  readonly security: Security;
  readonly compileCron: CompileCron;
}

type ResponseOf<Type> = Extract<PartitionResponse, { type: Type }>;

export class Tenure {
  readonly schedule: Schedule;
  /** For the requests that are admitted, and wait for their payloads to be stored. */
  readonly admitted: HeapCharge;
  readonly services: SchedulerServices;
  /** The steps of the clock that the schedule has followed. */
  steppedMs = 0;
  /** The shortest `eraseWithinMs` of the messages that have left since the payloads were last copied forward. */
  eraseWithinMs = Number.POSITIVE_INFINITY;
  /** The topics that have had a repeating message in this tenure. The state log has the contents of those. */
  readonly repeatedTopics = new Set<TopicId>();
  #ended = false;

  constructor(services: SchedulerServices) {
    this.services = services;
    this.schedule = new Schedule(services.budget);
    this.admitted = new HeapCharge(services.budget);
  }

  /** In Unix ms. After a step of the clock, it keeps to the earlier time until the schedule has been shifted. */
  get now(): number {
    return Math.floor(this.services.context.time.steadyNow()) + this.steppedMs;
  }

  /** The time with which dates are compared. */
  get dateNow(): number {
    return Math.min(this.now, Math.floor(this.services.context.time.dateNow()));
  }

  end(): void {
    this.#ended = true;
  }

  /** Call when the state is discarded. */
  dispose(): void {
    this.schedule.charge.set(0);
    this.admitted.set(0);
  }

  after(ms: number, run: () => void): Timer {
    return this.services.context.after(ms, () => {
      if (!this.#ended) run();
    });
  }

  /** Runs once all earlier proposals are committed. A failed commit ends the tenure instead. */
  whenCommitted(run: () => void): void {
    this.services.log.whenCommitted((refused) => {
      if (refused === null && !this.#ended) run();
    });
  }

  lookUp(topic: TopicId, then: (topic: Result<Topic>) => void): void {
    const { topics } = this.services.client;
    const respond = (): void => {
      const found = topics.get(topic);
      if (!this.#ended) then(found === undefined ? { ok: false, fault: TOPIC_GONE } : ok(found));
    };
    if (topics.get(topic) === undefined) topics.refresh(topic, respond);
    else respond();
  }

  /** Whether the messages of a missing topic stay: it is kept for undo, or an undo has given it a successor. */
  awaitsUndo(topic: TopicId): boolean {
    const { metadata } = this.services.client;
    return metadata.storedTopic(topic) !== undefined || metadata.successorOf(topic) !== undefined;
  }

  /** Sends a request to the partition's leader. Bytes in the response are valid only during `then`. */
  ask<Type extends PartitionResponse['type']>(
    partition: PartitionId,
    message: Unnumbered<PartitionRequest>,
    then: (response: Result<ResponseOf<Type>>) => void,
  ): void {
    const settle = (response: PartitionResponse): void => {
      if (!this.#ended)
        then(response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response as ResponseOf<Type>));
      if (response.type === 'records') response.arenaRef?.release();
    };
    this.services.client.partition(partition, message, settle);
  }
}
