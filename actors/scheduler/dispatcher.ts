/**
 * Appends due messages to their partitions exactly once. A move is committed with its producer sequence before the
 * append, so a new leader resends the same sequence and the partition drops the duplicate. Each partition has one move
 * in flight, and one that is unavailable does not delay the others.
 *
 * A due message whose sender lacks a right is skipped. It keeps its handle and its place, and nothing is logged for it, so
 * it is delivered in order once the right is back. A new leader finds such messages by skipping them again.
 */

import type { Timer } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import type { DueEntry } from '../../src/core/delivery/schedule/due-index.ts';
import { storedEntries, type Target, takeEntries } from '../../src/core/delivery/schedule/schedule.ts';
import { ENDED_USER } from '../../src/core/delivery/schedule/senders.ts';
import type { Delegation } from '../../src/model/access/access.ts';
import { type Fault, ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId, type ProducerEpoch, type TopicId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { isDeferred } from '../../src/model/mirror/state.ts';
import type { DueKey } from '../../src/model/queues/schedule.ts';
import { brokerProducerId } from '../../src/model/topics/broker-producer.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { stampTime } from '../../src/records/batch-policy.ts';
import { noteRefusal } from '../delivery/refusals.ts';
import { partitionAt } from '../requests/topics.ts';
import type { PayloadLog } from './payload-log.ts';
import type { Tenure } from './tenure.ts';

const MOVE_BYTES_MAX = 256 * KIB;
/** Bounds the payloads in memory when many partitions are due at once. */
const MOVES_MAX = 32;
/** A message takes about 500 bytes of heap while it is read. Beyond this many, further moves are small. */
const MOVING_MAX = 2_000;
const SMALL_MOVE = 32;
/** Timers are monotonic, so they must wake this often to notice that the machine has slept. */
const SLEEP_MS_MAX = 1_000;
const RETRY_MS = 100;
/** For faults that need an operator, such as a lowered batch size limit. */
const BLOCKED_RETRY_MS = 5_000;

const WATCH_MS_MAX = 5_000;

/** The senders of a partition's skipped messages, and when their rights were last checked. */
interface Refused {
  readonly senders: Set<Delegation>;
  version: number;
  /** Monotonic ms. */
  checkedAt: number;
}

export class Dispatcher {
  readonly #tenure: Tenure;
  readonly #payloads: PayloadLog;
  readonly #timers = new Map<Target, Timer>();
  readonly #active = new Set<Target>();
  /** Due targets that wait for a free move, oldest first. */
  readonly #queued = new Set<Target>();
  /** The targets whose topic is missing, but whose messages stay for an undo. */
  readonly #parked = new Set<Target>();
  readonly #refused = new WeakMap<Target, Refused>();
  /** By message id. */
  readonly #watchers = new Map<Target, Map<number, (offset: number) => void>>();

  constructor(tenure: Tenure, payloads: PayloadLog) {
    this.#tenure = tenure;
    this.#payloads = payloads;
  }

  /** Starts the target's next move or sets its timer. Call whenever its earliest due time may have dropped. */
  wake(target: Target): void {
    if (this.#active.has(target) || this.#tenure.schedule.target(target.id) !== target) return;
    this.#recheck(target);
    const { delays, dates, count } = target.waiting;
    const { now, dateNow } = this.#tenure;
    const waitMs = target.moving.length > 0 ? 0 : Math.min(delays.nextUnskipped - now, dates.nextUnskipped - dateNow);
    if (waitMs > 0) this.#wakeAfter(target, count === 0 ? null : Math.min(waitMs, SLEEP_MS_MAX));
    else if (this.#isDeferred(target)) this.#wakeAfter(target, RETRY_MS);
    else if (this.#active.size >= MOVES_MAX) this.#queued.add(target);
    else {
      this.#active.add(target);
      this.#tenure.lookUp(target.id.topic, (topic) =>
        topic.ok ? this.#start(target, topic.value) : this.#failed(target, topic.fault),
      );
    }
  }

  /** Tries the skipped messages again. */
  retry(target: Target): void {
    this.#refused.delete(target);
    target.waiting.rewind();
  }

  /** A ban can end without a new version of the rules, so the senders are also checked periodically. */
  #recheck(target: Target): void {
    const refused = this.#refused.get(target);
    if (refused === undefined) return;
    const { security, context } = this.#tenure.services;
    if (refused.version === security.version && context.monotonic() < refused.checkedAt + SLEEP_MS_MAX) return;
    refused.version = security.version;
    refused.checkedAt = context.monotonic();
    const senders = [...refused.senders];
    const hasCancelled = senders.length > target.waiting.count;
    if (hasCancelled || senders.some(({ runAs, rights }) => denyIndirect(security, runAs, rights) === null))
      this.retry(target);
  }

  /** A standby is taking over the topic. A client that waits for its message is still a producer, and must show as one. */
  #isDeferred(target: Target): boolean {
    const { client, context } = this.#tenure.services;
    if (target.moving.length > 0 || this.#watchers.has(target)) return false;
    return isDeferred(client.metadata.documents, target.id.topic, context.now());
  }

  /** Calls back with the offsets of due messages once they are appended. After a timeout, some are missing. */
  watch(target: Target, ids: readonly number[], then: (offsets: ReadonlyMap<number, number>) => void): void {
    const watchers = this.#watchers.get(target) ?? new Map<number, (offset: number) => void>();
    const offsets = new Map<number, number>();
    const finish = (): void => {
      timer.cancel();
      for (const id of ids) watchers.delete(id);
      if (watchers.size === 0) this.#watchers.delete(target);
      then(offsets);
    };
    const timer = this.#tenure.after(WATCH_MS_MAX, finish);
    this.#watchers.set(target, watchers);
    for (const id of ids) watchers.set(id, (offset) => void (offsets.set(id, offset).size === ids.length && finish()));
  }

  isIdle(target: Target): boolean {
    return !this.#active.has(target);
  }

  /** Resumes the topics that an undo has brought back. */
  topicsChanged(): void {
    for (const target of this.#parked)
      if (this.#tenure.services.client.topics.get(target.id.topic) !== undefined && this.#parked.delete(target))
        this.wake(target);
  }

  /** Drops and counts the messages of deleted topics. */
  dropDeleted(): void {
    for (const target of this.#tenure.schedule.targets())
      this.#tenure.lookUp(target.id.topic, (topic) => {
        if (!topic.ok && topic.fault.code === 'UNKNOWN_TOPIC' && !this.#active.has(target)) this.#drop(target);
      });
  }

  dropReleased(topic: TopicId): void {
    for (const target of this.#tenure.schedule.targets())
      if (target.id.topic === topic && this.isIdle(target)) this.#drop(target);
  }

  #drop(target: Target): void {
    const { log, context, client } = this.#tenure.services;
    this.#wakeAfter(target, null);
    if (this.#tenure.schedule.target(target.id) !== target) return;
    const { topic } = target.id;
    if (
      this.#tenure.awaitsUndo(topic) &&
      (client.metadata.storedTopic(topic) || target.waiting.count + target.moving.length > 0)
    ) {
      this.#parked.add(target);
      return;
    }
    this.#parked.delete(target);
    context.count('scheduled_dropped', target.waiting.count + target.moving.length);
    log.propose({ ...target.id, type: 'topicDeleted' });
  }

  #wakeAfter(target: Target, ms: number | null): void {
    this.#timers.get(target)?.cancel();
    if (ms === null) this.#timers.delete(target);
    else
      this.#timers.set(
        target,
        this.#tenure.after(ms, () => this.wake(target)),
      );
  }

  #start(target: Target, topic: Topic): void {
    if (target.moving.length === 0) {
      const { now, dateNow } = this.#tenure;
      const bytesMax = Math.min(MOVE_BYTES_MAX, topic.settings.batchBytesMax - BATCH_HEADER_BYTES);
      const isCrowded = [...this.#active].reduce((sum, { moving }) => sum + moving.length, 0) >= MOVING_MAX;
      const due = takeEntries(
        target.waiting.dueBy(now, Math.min(now, dateNow)),
        bytesMax,
        isCrowded ? SMALL_MOVE : undefined,
      );
      const allowed = this.#authorize(target, topic, due);
      if (!allowed.ok) {
        this.#failed(target, allowed.fault);
        return;
      }
      if (allowed.value.length > 0) this.#logMove(target, allowed.value, now);
    }
    const partition = partitionAt(topic, target.id);
    if (!partition.ok) this.#failed(target, partition.fault);
    else if (target.moving.length > 0) this.#append(target, topic, partition.value);
    else this.#tenure.whenCommitted(() => this.#continue(target));
  }

  /** @param entries in the order of their due times. */
  #logMove(target: Target, entries: readonly DueEntry[], now: number): void {
    const { count } = target.waiting;
    assert((entries.at(-1) as DueEntry).deliverAt <= now, 'a message must not be delivered before it is due');
    this.#tenure.services.log.propose({ ...target.id, type: 'moveStarted', ...storedEntries(entries) });
    assert(target.waiting.count === count - entries.length, 'a moving message must no longer wait');
  }

  /** Returns the messages to append, and skips those whose sender lacks a right. A topic mode makes them all wait. */
  #authorize(target: Target, topic: Topic, due: readonly DueEntry[]): Result<DueEntry[]> {
    const { log, context, security } = this.#tenure.services;
    const refusals = new Map<Delegation | undefined, Fault | null>();
    for (const delegation of new Set(due.map(({ id }) => target.senders.of(id)))) {
      const rights = delegation?.rights ?? [onTopic('write', topic.name)];
      const blocked = denyIndirect(security, undefined, rights);
      if (blocked !== null) return { ok: false, fault: blocked };
      refusals.set(delegation, denyIndirect(security, delegation?.runAs, rights));
    }
    const refused = this.#refused.get(target);
    if ([...refusals].some(([sender, refusal]) => sender && refusal === null && refused?.senders.has(sender))) {
      // The sender's skipped messages come first.
      this.retry(target);
      return ok([]);
    }
    return ok(
      due.filter(({ id, deliverAt }) => {
        const sender = target.senders.of(id) as Delegation;
        const refusal = refusals.get(sender);
        if (!refusal) return true;
        noteRefusal(context, 'delayed', topic.name, refusal);
        if (sender.runAs.user.endsWith(ENDED_USER)) log.propose({ ...target.id, type: 'cancelled', id, deliverAt });
        else this.#skip(target, { id, deliverAt }, sender);
        return false;
      }),
    );
  }

  #skip(target: Target, key: DueKey, sender: Delegation): void {
    const { security, context } = this.#tenure.services;
    const refused = this.#refused.get(target) ?? {
      senders: new Set(),
      version: security.version,
      checkedAt: context.monotonic(),
    };
    this.#refused.set(target, refused);
    refused.senders.add(sender);
    target.waiting.skip(key);
  }

  #append(target: Target, { settings }: Topic, partition: PartitionId): void {
    const tenure = this.#tenure;
    const { log, context, crc32c } = tenure.services;
    const producer = {
      producerId: brokerProducerId(tenure.services.partition),
      producerEpoch: id<ProducerEpoch>(target.epoch),
      baseSequence: target.sequence,
    };
    const { moving } = target;
    this.#payloads.read(moving, (records) => {
      if (!records.ok) return this.#failed(target, records.fault);
      assert(records.value.count === moving.length, 'a move must have one record for each of its messages');
      const bytes = records.value.finish(crc32c, { producer, isOnly: true });
      if (settings.timestamps === 'append') stampTime(bytes, Math.floor(context.now()), crc32c);
      tenure.whenCommitted(() =>
        tenure.ask<'appended'>(partition, { type: 'append', acks: 'all', bytes }, (appended) => {
          if (!appended.ok) return this.#failed(target, appended.fault);
          assert(
            target.moving === moving && target.sequence === producer.baseSequence,
            'a move must not change while it is appended',
          );
          context.count('scheduled_delivered', target.moving.length);
          const watchers = this.#watchers.get(target);
          if (watchers !== undefined)
            for (const [index, { id }] of target.moving.entries())
              watchers.get(id)?.(appended.value.baseOffset + index);
          log.propose({ ...target.id, type: 'moveFinished' });
          this.#continue(target);
        }),
      );
    });
  }

  #continue(target: Target): void {
    this.#queued.add(target);
    this.#release(target);
  }

  #failed(target: Target, { code, message, retryable }: Fault): void {
    const { log, context } = this.#tenure.services;
    if (code === 'UNKNOWN_TOPIC') this.#drop(target);
    else {
      // A topic without fsync can lose earlier moves. This one was not stored, so a new epoch cannot duplicate it.
      const lostTail = code === 'OUT_OF_ORDER_SEQUENCE';
      if (lostTail) log.propose({ ...target.id, type: 'sequenceReset' });
      if (!retryable)
        context.log.warn({ ...target.id, fault: code }, `due messages were refused; retrying: ${message}`);
      this.#wakeAfter(target, retryable || lostTail ? RETRY_MS : BLOCKED_RETRY_MS);
    }
    this.#release(target);
  }

  #release(target: Target): void {
    assert(this.#active.has(target), 'a partition has one move in flight');
    this.#active.delete(target);
    for (const next of this.#queued) {
      if (this.#active.size >= MOVES_MAX) return;
      this.#queued.delete(next);
      this.wake(next);
    }
  }
}
