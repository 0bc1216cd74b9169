/**
 * Appends messages exactly once on behalf of a state log's owner. See src/core/delivery/move.ts for the logged state.
 *
 * On a standalone node, the move of a small batch of QoS 2 messages saves one fsync if the state log and the target
 * partition share a journal. The record `moveStarted` is then written before the moved batch, but not fsynced by itself,
 * because the batch's fsync covers both.
 */

import { assert } from '../../src/base/assert.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { admit, countFitting } from '../../src/core/delivery/admission.ts';
import {
  catchUp,
  type MovedMessage,
  type MoveRecord,
  Moves,
  type MoveTarget,
  pendingBytesOf,
} from '../../src/core/delivery/move.ts';
import { needsSequencer } from '../../src/core/delivery/order.ts';
import { ROUTE_HEADER } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { FIRST_USER_PARTITION, id, type PartitionId, type TopicId } from '../../src/model/ids.ts';
import { BRIEF_FLUSH_MS, JOURNALED_BATCH_BYTES_MAX, KIB, MIB } from '../../src/model/limits.ts';
import type { NewMessage, RecordLocation } from '../../src/model/message.ts';
import { absorbedPartition } from '../../src/model/operations/absorption.ts';
import { brokerProducerId } from '../../src/model/topics/broker-producer.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { flushIntervalOf } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES, readBaseSequence, readRecordCount } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { stampTime } from '../../src/records/batch-policy.ts';
import { textHeader } from '../../src/records/properties.ts';
import type { RecordHeader } from '../../src/records/record.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { DEFERRED } from '../state/proposals.ts';
import { type BrokerClient, type PartitionReply, RETRY_MS } from './broker-client.ts';
import type { RecordReader } from './record-reader.ts';
import { SequencerClient } from './sequencer-client.ts';

export interface MoverOwner {
  readonly client: BrokerClient;
  readonly reader: RecordReader;
  readonly crc32c: Crc32c;
  readonly log: PartitionId;
  /** Must apply the record to {@link Mover.state}. */
  propose(record: MoveRecord, flushIntervalMs?: number): void;
  whenCommitted(then: () => void): void;
  whenLogged(then: () => void): void;
}

/**
 * `owed`: the owner has given up the message's source. `derived`: a recovery would move it again, so it may wait for others.
 * `new`: a client is storing it, and is promised only the durability of its topic.
 */
type MoveKind = 'owed' | 'derived' | 'new';

/** Larger values are logged by reference where possible. */
const INLINE_BYTES_MAX = 64 * KIB;
const BATCH_BYTES = 512 * KIB;
/** Keeps each step of the state log within one batch. The limit per target leaves room when one is unavailable. */
const PENDING_BYTES_MAX = 5 * MIB;
const TARGET_BYTES_MAX = 2 * MIB;
/** Moves that may wait are gathered for this long, and up to this size. */
const GATHER_MS = 2_000;
const GATHERED_BYTES_MAX = 64 * KIB;
const RETRY_MS_MAX = 2_000;
/** Marks a message whose value was deleted before the move could read it. */
const VALUE_LOST = textHeader('callboard.value-lost', 'true');

/** A view would keep its whole read buffer alive. */
const copy = (bytes: Uint8Array | null): Uint8Array | null => bytes && new Uint8Array(bytes);

export class Mover {
  readonly state = new Moves();
  readonly #owner: MoverOwner;
  readonly #sending = new Set<PartitionId>();
  readonly #sequencers = new Map<PartitionId, SequencerClient>();
  readonly #callbacks = new Map<MovedMessage, (() => void)[]>();
  /** The targets whose batch in flight a full disk has refused. */
  readonly #refused = new Set<PartitionId>();
  readonly #onRefusal = new Map<PartitionId, Set<() => void>>();
  /** The targets whose next batch has only moves that may wait. */
  readonly #gathering = new Set<PartitionId>();
  readonly #gatherTimer: FirstDeadline;
  readonly #new = new WeakSet<MovedMessage>();
  /** The targets whose sequence has been compared with the state's since it was loaded. */
  readonly #compared = new Set<PartitionId>();

  constructor(owner: MoverOwner) {
    this.#owner = owner;
    this.#gatherTimer = new FirstDeadline(owner.client.context, () => this.hurry());
  }

  /** A retryable fault means that too many moves are pending. */
  move(
    source: NewMessage & { readonly valueFrom?: RecordLocation },
    appended?: () => void,
    kind: MoveKind = 'owed',
  ): Fault | null {
    const { topics, context } = this.#owner.client;
    const admitted = admit(source, topics.get(source.topic), context.now(), this.#owner.log);
    if ('code' in admitted) return admitted;
    const { log: target, timestamp, size } = admitted;
    const from = (source.value?.length ?? 0) > INLINE_BYTES_MAX ? source.valueFrom : undefined;
    const value = from === undefined ? source.value : null;
    const bytes = pendingBytesOf({ ...source, value });
    // A message that exceeds the limit by itself fills it, so only one of them is pending at a time.
    const counted = bytes > PENDING_BYTES_MAX ? 0 : bytes;
    if (
      this.state.bytes + counted > PENDING_BYTES_MAX ||
      (this.state.targets.get(target)?.bytes ?? 0) >= TARGET_BYTES_MAX
    )
      return fault('OVERLOADED', 'too many messages are waiting to be moved');
    const kept = source.valueFrom ? source.headers.filter(({ key }) => key !== ROUTE_HEADER) : source.headers;
    const headers = kept.map((header) => ({ key: header.key, value: copy(header.value) }));
    const reference = from && { valueFrom: { log: from.log, logOffset: from.logOffset } };
    const message = { key: copy(source.key), value: copy(value), headers, timestamp, size, ...reference };
    if (appended !== undefined) this.#callbacks.set(message, [appended]);
    if (kind === 'new') this.#new.add(message);
    this.#owner.propose({ type: 'moveQueued', target, message }, kind === 'owed' ? 0 : DEFERRED);
    this.#gather(target, kind === 'derived');
    return null;
  }

  #gather(log: PartitionId, mayWait: boolean): void {
    const { messages, count, bytes } = this.state.targets.get(log) as MoveTarget;
    if (!mayWait || bytes > GATHERED_BYTES_MAX) this.#gathering.delete(log);
    else if (messages.length === count + 1) {
      this.#gathering.add(log);
      this.#gatherTimer.within(GATHER_MS);
    }
  }

  /** Lets the next flush start the moves that are being gathered. */
  hurry(): void {
    this.#gathering.clear();
  }

  isMovingTo(topic: TopicId): boolean {
    return this.#lastMoves(topic).length > 0;
  }

  /** Calls back once the moves that are pending now, to any topic by default, have ended; at once if there are none. */
  whenMoved(then: () => void, topic?: TopicId): void {
    const lasts = this.#lastMoves(topic);
    let missing = lasts.length;
    if (missing === 0) then();
    for (const [, last] of lasts) this.#after(last, () => void (--missing === 0 && then()));
  }

  /** Like {@link whenMoved}, but does not wait for a full disk. The callback gets the topics that it has not waited for. */
  whenMovedOrRefused(then: (refused: readonly TopicId[]) => void, topic?: TopicId): void {
    const lasts = this.#lastMoves(topic);
    const refused: TopicId[] = [];
    let missing = lasts.length;
    if (missing === 0) then(refused);
    for (const [log, last] of lasts) {
      const waiting = this.#onRefusal.get(log) ?? new Set();
      const end = (): void => {
        if (!waiting.delete(end)) return;
        if (waiting.size === 0) this.#onRefusal.delete(log);
        const owner = this.#owner.client.topics.ownerOf(log);
        if (owner !== undefined && this.#refused.has(log)) refused.push(owner.topic.id);
        if (--missing === 0) then(refused);
      };
      this.#onRefusal.set(log, waiting.add(end));
      if (this.#refused.has(log)) end();
      else this.#after(last, end);
    }
  }

  /** Whether any move waits for a full disk. */
  get lacksSpace(): boolean {
    return this.#refused.size > 0;
  }

  #after(message: MovedMessage, then: () => void): void {
    const callbacks = this.#callbacks.get(message) ?? [];
    callbacks.push(then);
    this.hurry();
    this.#callbacks.set(message, callbacks);
  }

  /** The last pending message of each target. */
  #lastMoves(topic: TopicId | undefined): (readonly [PartitionId, MovedMessage])[] {
    if (this.state.bytes === 0) return [];
    const { topics } = this.#owner.client;
    return [...this.state.targets]
      .filter(([log]) => topic === undefined || topics.ownerOf(log)?.topic.id === topic)
      .flatMap(([log, { messages }]) => messages.slice(-1).map((last) => [log, last] as const));
  }

  /** Starts a batch for each idle target, or resumes the one that an earlier leader started. */
  flush(): void {
    if (this.state.bytes === 0) return;
    for (const [log, target] of this.state.targets) {
      if (target.messages.length === 0 || this.#sending.has(log) || this.#gathering.has(log)) continue;
      this.#sending.add(log);
      if (this.#owner.client.metadata.clustered || this.#compared.has(log)) this.#start(log, target);
      else this.#compare(log, target);
    }
  }

  /** Forgets the sequences of the partitions that are gone. A topic that is kept for undo may return, and expects the next one. */
  forgetDeleted(isKept: (log: PartitionId) => boolean): void {
    const { topics } = this.#owner.client;
    for (const [log, { messages }] of this.state.targets) {
      if (log < FIRST_USER_PARTITION || messages.length > 0 || this.#sending.has(log)) continue;
      if (topics.ownerOf(log) !== undefined || isKept(log)) continue;
      this.#owner.propose({ type: 'moveDropped', target: log }, DEFERRED);
      this.#compared.delete(log);
      this.#sequencers.delete(log);
    }
  }

  /** After a power failure, the target may have batches that the state log has lost. It would drop others with their sequences. */
  #compare(log: PartitionId, target: MoveTarget): void {
    const { client, log: own } = this.#owner;
    if (client.topics.ownerOf(log) === undefined) return void this.#start(log, target);
    client.partition<'producers'>(log, { type: 'producers' }, (response) => {
      if (response.type === 'refused') return void client.after(RETRY_MS, () => this.#compare(log, target));
      const stored = response.producers.find(({ producer }) => producer === brokerProducerId(own));
      const sequence = stored && catchUp(target, stored);
      const { count, epoch, messages } = target;
      this.#compared.add(log);
      if (sequence === undefined) return this.#start(log, target);
      this.#owner.propose({ type: 'moveStarted', target: log, count, epoch, sequence });
      this.#finish({ type: 'moveFinished', target: log }, messages.slice(0, count));
    });
  }

  #start(log: PartitionId, target: MoveTarget): void {
    const owner = this.#owner;
    const send = (): void => this.#sequencerOf(log).take((topicSequence) => this.#build(log, target, topicSequence));
    if (target.count > 0) return void owner.whenCommitted(send);
    const { messages, epoch, sequence } = target;
    const bytesMax = owner.client.topics.ownerOf(log)?.topic.settings.batchBytesMax ?? 0;
    const count = countFitting(messages, Math.min(BATCH_BYTES, bytesMax));
    owner.propose({ type: 'moveStarted', target: log, count, epoch, sequence }, this.#flushIntervalOf(log, target));
    owner.whenLogged(send);
  }

  /** New messages have their topic's durability. If both logs share a journal, the batch's fsync also covers the earlier state. */
  #flushIntervalOf(log: PartitionId, { messages, bytes }: MoveTarget): number {
    if (!messages.every((message) => this.#new.has(message))) return 0;
    const { topics, context } = this.#owner.client;
    const topic = topics.ownerOf(log)?.topic;
    const sharesJournal = log % context.shards === context.shard && topic?.settings.engine !== 'memory';
    return flushIntervalOf(topic) || (sharesJournal && bytes < JOURNALED_BATCH_BYTES_MAX / 2 ? BRIEF_FLUSH_MS : 0);
  }

  /** Only the targets that need topic sequence numbers are remembered. */
  #sequencerOf(log: PartitionId): SequencerClient {
    const { client } = this.#owner;
    const owner = client.topics.ownerOf(log);
    const sequencer = this.#sequencers.get(log) ?? new SequencerClient(client, log, owner?.index ?? id(0));
    if (owner !== undefined && needsSequencer(owner.topic, owner.index)) this.#sequencers.set(log, sequencer);
    else this.#sequencers.delete(log);
    return sequencer;
  }

  #build(log: PartitionId, target: MoveTarget, topicSequence: RecordHeader | null): void {
    const { reader, crc32c, client } = this.#owner;
    const messages = target.messages.slice(0, target.count);
    assert(target.count > 0 && messages.length === target.count, 'a batch in flight must keep its messages');
    reader.readAll(
      messages.flatMap(({ valueFrom }) => valueFrom ?? []),
      (sources) => {
        const builder = new BatchBuilder(messages.reduce((sum, { size }) => sum + size, BATCH_HEADER_BYTES));
        for (const message of messages) {
          const source = message.valueFrom === undefined ? message : sources.shift();
          const headers = source ? [...message.headers] : [...message.headers, VALUE_LOST];
          if (topicSequence !== null && builder.count === 0) headers.push(topicSequence);
          builder.add(message.timestamp, message.key, source?.value ?? null, headers);
        }
        const producerId = brokerProducerId(this.#owner.log);
        const batch = builder.finish(crc32c, {
          producer: { producerId, producerEpoch: id(target.epoch), baseSequence: target.sequence },
          isOnly: true,
        });
        if (client.topics.ownerOf(log)?.topic.settings.timestamps === 'append')
          stampTime(batch, client.context.now(), crc32c);
        this.#send(log, target, batch, RETRY_MS);
      },
    );
  }

  #send(log: PartitionId, target: MoveTarget, batch: Uint8Array, retryMs: number): void {
    const { client } = this.#owner;
    const owner = client.topics.ownerOf(log)?.topic ?? client.metadata.heirOf(log);
    if (!owner?.partitions.includes(log)) {
      this.#abandon(log, target, owner);
      return;
    }
    assert(
      readBaseSequence(batch) === target.sequence && readRecordCount(batch) === target.count,
      'a batch must be sent as it was logged',
    );
    const appended = (response: PartitionReply<'appended'>): void => {
      if (response.type === 'appended')
        this.#sequencerOf(log).report(response.baseOffset + target.count, () =>
          this.#finish({ type: 'moveFinished', target: log }, target.messages.slice(0, target.count)),
        );
      else if (response.fault.code === 'OUT_OF_ORDER_SEQUENCE') {
        // The target has lost earlier batches, so it cannot have this one. A deposed leader fails to commit this record.
        this.#finish(
          { type: 'moveStarted', target: log, count: target.count, epoch: target.epoch + 1, sequence: 0 },
          [],
        );
      } else {
        if (retryMs === RETRY_MS)
          client.context.log.warn({ partition: log, fault: response.fault.code }, 'move refused; retrying');
        client.after(retryMs, () => this.#send(log, target, batch, Math.min(2 * retryMs, RETRY_MS_MAX)));
        if (response.fault.code !== 'DISK_FULL') return;
        this.#refused.add(log);
        for (const end of [...(this.#onRefusal.get(log) ?? [])]) end();
      }
    };
    client.append(log, batch, appended, this.#callbacks.size === 0);
  }

  /** The target is deleted. If an undo has appended its records to another topic, the messages follow them. */
  #abandon(log: PartitionId, { messages }: MoveTarget, heir: Topic | undefined): void {
    const { client } = this.#owner;
    if (heir === undefined) client.context.count('queue_messages.dropped', messages.length);
    else
      for (const message of messages) {
        const target = heir.partitions[absorbedPartition(heir, heir.absorbed?.logs.indexOf(log) ?? 0, message.key)];
        this.#owner.propose({ type: 'moveQueued', target: target as PartitionId, message }, DEFERRED);
      }
    this.#finish({ type: 'moveDropped', target: log }, heir === undefined ? messages : []);
  }

  #finish(record: MoveRecord, messages: readonly MovedMessage[]): void {
    assert(this.#sending.has(record.target), 'only a batch in flight can end');
    // Without `moveFinished`, a successor sends the batch again, and the target recognizes it.
    this.#owner.propose(record, record.type === 'moveFinished' ? DEFERRED : 0);
    if (record.type === 'moveDropped') this.#compared.delete(record.target);
    this.#sending.delete(record.target);
    this.#refused.delete(record.target);
    for (const message of messages) {
      for (const then of this.#callbacks.get(message) ?? []) then();
      this.#callbacks.delete(message);
    }
  }
}
