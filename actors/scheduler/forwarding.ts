/**
 * After an undo has given a topic's name back to its predecessor, moves the delayed and repeating messages that wait for
 * the topic to that one. A message is removed here once the other scheduler has it, whose receipt makes a retry safe.
 */

import type { Repeat } from '../../src/core/delivery/schedule/repeats.ts';
import { type Target, takeEntries } from '../../src/core/delivery/schedule/schedule.ts';
import type { Result } from '../../src/model/faults.ts';
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { absorbedPartition } from '../../src/model/operations/absorption.ts';
import { HELD } from '../../src/model/queues/schedule.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { Records } from '../../src/records/record.ts';
import type { SchedulingRequest } from '../../src/requests/calls/scheduling.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { runTask, type Task, wait } from '../messaging/task.ts';
import {
  homeSchedulerOf,
  type SchedulerRequest,
  type SchedulerResponse,
  schedulerAddress,
  schedulerOf,
} from './contract.ts';
import type { PayloadLog } from './payload-log.ts';
import type { Tenure } from './tenure.ts';

const PAGE_BYTES_MAX = 128 * KIB;
const RETRY_MS = 1_000;

export class Forwarder {
  readonly #tenure: Tenure;
  readonly #payloads: PayloadLog;
  readonly #isIdle: (target: Target) => boolean;
  #isRunning = false;

  /** @param isIdle no append of the target's messages is in flight. */
  constructor(tenure: Tenure, payloads: PayloadLog, isIdle: (target: Target) => boolean) {
    this.#tenure = tenure;
    this.#payloads = payloads;
    this.#isIdle = isIdle;
  }

  /** Call when a topic may have been absorbed. */
  wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    runTask(this.#forwardAll(), (hasMore) => {
      if (!hasMore) this.#isRunning = false;
      else
        this.#tenure.after(RETRY_MS, () => {
          this.#isRunning = false;
          this.wake();
        });
    });
  }

  #successorOf(topic: TopicId): Topic | undefined {
    const { metadata } = this.#tenure.services.client;
    const successor = metadata.storedTopic(topic) === undefined ? metadata.successorOf(topic) : undefined;
    return successor?.kept === undefined ? successor : undefined;
  }

  /** Returns true if there was something to move, because some of it may have failed or have come meanwhile. */
  *#forwardAll(): Task<boolean> {
    const { schedule } = this.#tenure;
    let hasMore = false;
    for (const repeat of schedule.repeats.all()) {
      const successor = this.#successorOf(repeat.topic);
      hasMore ||= successor !== undefined;
      if (successor !== undefined) yield* this.#forwardRepeat(repeat, successor);
    }
    for (const target of schedule.targets()) {
      const successor = this.#successorOf(target.id.topic);
      if (successor === undefined || (target.moving.length === 0 && target.waiting.nextDue >= HELD)) continue;
      hasMore = true;
      while (this.#isIdle(target) && (yield* this.#forwardPage(target, successor)));
    }
    return hasMore;
  }

  *#forwardRepeat({ topic, name, timing, content, partition, delegation }: Repeat, successor: Topic): Task {
    const { crc32c, log } = this.#tenure.services;
    const builder = new BatchBuilder(0);
    builder.add(0, content.key, content.value, content.headers);
    const place = partition !== undefined && { partition: absorbedPartition(successor, partition, null) };
    const ask = { call: 'repeat', topic: successor.id, name, ...timing, ...place, delegation } as const;
    if (yield* this.#ask(homeSchedulerOf(successor.id), { ...ask, batch: builder.finish(crc32c) }))
      log.propose({ type: 'repeatRemoved', topic, name });
  }

  /** Moves the first messages that have one sender. An undecided half message stays until its producer commits it. */
  *#forwardPage(target: Target, successor: Topic): Task<boolean> {
    const { crc32c, log } = this.#tenure.services;
    const { moving } = target;
    const waiting = takeEntries(target.waiting.from({ deliverAt: 0, id: 0 }), PAGE_BYTES_MAX);
    const entries = moving.length > 0 ? moving : waiting.filter(({ deliverAt }) => deliverAt !== HELD);
    if (entries.length === 0) return false;
    const read = yield* wait<Result<BatchBuilder>>((resume) => this.#payloads.read(entries, resume));
    if (!read.ok) return false;
    const batch = read.value.finish(crc32c);
    const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    // Each request has one partition and one sender.
    const requests: { partition: PartitionIndex; first: number; builder: BatchBuilder; times: number[] }[] = [];
    const senderOf = (id: number) => (moving.length > 0 ? undefined : target.senders.of(id));
    for (const { id, deliverAt } of entries) {
      records.next();
      const partition = absorbedPartition(successor, target.id.partition, records.key);
      let request = requests.findLast((one) => one.partition === partition);
      if (request === undefined || senderOf(request.first) !== senderOf(id)) {
        request = { partition, first: id, builder: new BatchBuilder(0), times: [] };
        requests.push(request);
      }
      request.builder.add(this.#tenure.now, records.key, records.value, records.headers);
      request.times.push(deliverAt);
    }
    for (const { partition, first, builder, times } of requests) {
      const topicPartition = { topic: successor.id, partition };
      const token = `undo/${target.id.topic}/${target.id.partition}/${first}/${times.length}`;
      const ask = {
        call: 'schedule',
        ...topicPartition,
        times,
        token,
        delegation: senderOf(first),
        delayMsAllowed: HELD,
      } as const;
      if (!(yield* this.#ask(schedulerOf(topicPartition), { ...ask, batch: builder.finish(crc32c) }))) return false;
    }
    if (moving.length > 0) log.propose({ ...target.id, type: 'moveFinished' });
    else
      for (const entry of entries)
        if (target.waiting.has(entry))
          log.propose({ ...target.id, type: 'cancelled', id: entry.id, deliverAt: entry.deliverAt });
    yield* wait((resume) => this.#tenure.whenCommitted(resume));
    return true;
  }

  /** A task that outlives its tenure is never resumed. */
  *#ask(scheduler: PartitionId, ask: SchedulingRequest): Task<boolean> {
    const { client, context } = this.#tenure.services;
    const response = yield* wait<SchedulerResponse>((resume) =>
      client.ask<SchedulerRequest, SchedulerResponse>(
        leaderAddress(client.metadata, scheduler, schedulerAddress),
        { type: 'scheduling', ask },
        (answer) => this.#tenure.after(0, () => resume(answer)),
      ),
    );
    if (response.type === 'refused' && !response.fault.retryable)
      context.log.warn(
        { fault: response.fault.code },
        `failed to move messages after an undo: ${response.fault.message}`,
      );
    return response.type !== 'refused';
  }
}
