/**
 * The batcher's idempotent producer for one partition. One batch is in flight, and the messages that arrive meanwhile
 * form the next, so a retry neither duplicates nor reorders.
 */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { countFitting } from '../../src/core/delivery/admission.ts';
import { topicSequenceOf } from '../../src/core/delivery/order.ts';
import { FreeSpace } from '../../src/core/log/free-space.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import {
  id,
  type Offset,
  type PartitionId,
  type PartitionIndex,
  type ProducerEpoch,
  type ProducerId,
  type TopicId,
} from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { MessageContent } from '../../src/model/message.ts';
import { TOPIC_DEFAULTS } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES, headerOf, SEQUENCE_MAX } from '../../src/records/batch.ts';
import { BatchBuilder, recordBytes } from '../../src/records/batch-builder.ts';
import type { RecordHeader } from '../../src/records/record.ts';
import type { ProduceReply } from '../../src/requests/calls/produce.ts';
import type { RefusedReply } from '../../src/requests/request.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { type BrokerClient, RETRY_MS } from '../delivery/broker-client.ts';
import { SequencerClient } from '../delivery/sequencer-client.ts';
import type { SharedReads } from '../delivery/shared-reads.ts';
import { type Produce, type Produced, produceAddress } from '../produce/contract.ts';
import { ProduceSource } from '../produce/source.ts';
import type { Publication } from './publication.ts';

interface Pending {
  readonly publication: Publication;
  readonly index: number;
  readonly message: MessageContent;
  readonly timestamp: number;
  readonly size: number;
}

interface Tools {
  readonly client: BrokerClient;
  readonly crc32c: Crc32c;
  readonly readers: SharedReads;
}

const BATCH_BYTES = 512 * KIB;
const ATTEMPT_MS = 10_000;
const EPOCH_MAX = 0x7fff;

export class PartitionProducer {
  readonly #client: BrokerClient;
  readonly #crc32c: Crc32c;
  readonly #readers: SharedReads;
  readonly #stage: Address<Produce>;
  readonly #source = new ProduceSource('broker');
  readonly #topic: TopicId;
  readonly #log: PartitionId;
  readonly #partition: PartitionIndex;
  readonly #sequencer: SequencerClient;
  readonly #queued: Pending[] = [];
  #inFlight: Pending[] = [];
  /** The topic sequence number of the batch in flight, if its topic is ordered. */
  #topicSequence: RecordHeader | null = null;
  #producerId: ProducerId | null = null;
  #epoch = 0;
  #sequence = 0;

  constructor({ client, crc32c, readers }: Tools, topic: TopicId, log: PartitionId, partition: PartitionIndex) {
    this.#readers = readers;
    this.#client = client;
    this.#crc32c = crc32c;
    this.#stage = produceAddress(client.context.node, client.context.shard);
    this.#topic = topic;
    this.#log = log;
    this.#partition = partition;
    this.#sequencer = new SequencerClient(client, log, partition);
  }

  /** Returns true if this is the first message of the next batch. */
  add(pending: Pending): boolean {
    return this.#queued.push(pending) === 1;
  }

  flush(): void {
    if (this.#queued.length === 0 || this.#inFlight.length > 0) return;
    const settings = this.#client.topics.ownerOf(this.#log)?.topic.settings ?? TOPIC_DEFAULTS;
    this.#inFlight = this.#queued.splice(0, countFitting(this.#queued, Math.min(BATCH_BYTES, settings.batchBytesMax)));
    this.#sequencer.take((topicSequence) => this.#build(topicSequence));
  }

  /** Once a batch is sent it may be in the log, so this is the last moment to refuse a message for its rights. */
  #dropDenied(): void {
    const batch = this.#inFlight;
    let kept = 0;
    for (const pending of batch) if (!pending.publication.refuseIfDenied(pending.index)) batch[kept++] = pending;
    if (kept < batch.length) batch.length = kept;
  }

  #build(topicSequence: RecordHeader | null): void {
    this.#dropDenied();
    if (this.#inFlight.length === 0) {
      this.#client.after(0, () => this.flush());
      return;
    }
    this.#topicSequence = topicSequence;
    this.#send();
  }

  /** Each attempt encodes the batch straight into the arena, so a message is copied only once on its way to the log. */
  #encode(producerId: ProducerId): ArenaRef | null {
    const records = this.#inFlight;
    const first = records[0] as Pending;
    const topicSequence = this.#topicSequence;
    const firstHeaders = topicSequence === null ? first.message.headers : [...first.message.headers, topicSequence];
    let bytes = BATCH_HEADER_BYTES;
    for (let index = 0; index < records.length; index++) {
      const { timestamp, message } = records[index] as Pending;
      const headers = index === 0 ? firstHeaders : message.headers;
      bytes += recordBytes(timestamp - first.timestamp, index, message.key, message.value, headers);
    }
    const arenaRef = this.#client.context.allocate(bytes);
    if (arenaRef === null) return null;
    const builder = new BatchBuilder(arenaRef.bytes);
    for (const { timestamp, message } of records)
      builder.add(timestamp, message.key, message.value, builder.count === 0 ? firstHeaders : message.headers);
    assert(builder.bytes === bytes, 'a batch fills its allocation exactly');
    const producer = { producerId, producerEpoch: id<ProducerEpoch>(this.#epoch), baseSequence: this.#sequence };
    const header = headerOf(builder.finish(this.#crc32c, { producer, isOnly: true }));
    this.#readers.offerEncoded(this.#log, {
      header,
      records,
      topicSequence: topicSequence && topicSequenceOf([topicSequence]),
    });
    return arenaRef;
  }

  #send(): void {
    if (this.#producerId === null) {
      this.#register();
      return;
    }
    const arenaRef = this.#encode(this.#producerId);
    if (arenaRef === null) {
      this.#refused(fault('OVERLOADED', 'no memory is free for a batch'));
      return;
    }
    const parts = [{ topic: this.#topic, partition: this.#partition, batch: arenaRef.bytes }];
    const ask = { call: 'produce', acks: 'all', timeoutMs: ATTEMPT_MS, parts } as const;
    this.#client.ask<Produce, Produced>(
      this.#stage,
      { type: 'produce', ask, source: this.#source, principal: undefined, arenaRef },
      (response) => {
        const reply = response.type === 'refused' ? response : (response.reply as ProduceReply | RefusedReply);
        const outcome = 'parts' in reply ? (reply.parts[0] as ProduceReply['parts'][number]) : reply;
        if ('fault' in outcome) this.#refused(outcome.fault);
        else this.#committed(outcome.baseOffset);
      },
      2 * ATTEMPT_MS,
    );
  }

  #committed(baseOffset: Offset): void {
    const committed = this.#inFlight;
    this.#inFlight = [];
    this.#sequence = (this.#sequence + committed.length) % (SEQUENCE_MAX + 1);
    this.#client.context.count('messages_published', committed.length);
    let offset: number = baseOffset;
    this.#sequencer.report(offset + committed.length, () => {
      for (const { publication, index } of committed)
        publication.settle(index, { partition: this.#partition, offset: offset++ as Offset });
    });
    this.flush();
  }

  #register(): void {
    this.#client.ask<CatalogRequest, CatalogResponse & { type: 'producer' }>(
      catalogAddress(this.#client.context.node),
      { type: 'producer' },
      (response) => {
        if (response.type === 'refused') return this.#refused(response.fault);
        this.#producerId = response.producerId;
        this.#epoch = 0;
        this.#send();
      },
    );
  }

  #refused(reason: Fault): void {
    const now = this.#client.context.monotonic();
    const hasTime = ({ publication }: Pending): boolean => now < publication.deadline;
    // A topic without fsync has lost earlier batches, and so does not have this one either.
    const lostSequence = reason.code === 'OUT_OF_ORDER_SEQUENCE';
    const isTemporary =
      reason.code === 'DISK_FULL' ? FreeSpace.of(this.#client.metadata).mayFindRoom(this.#log) : reason.retryable;
    const retry = (lostSequence || isTemporary) && this.#inFlight.every(hasTime);
    if (lostSequence || !retry) {
      // The new epoch also fences an abandoned batch that is still on its way.
      this.#sequence = 0;
      if (++this.#epoch > EPOCH_MAX || reason.code === 'PRODUCER_FENCED') this.#producerId = null;
    }
    if (retry) {
      this.#client.after(RETRY_MS, () => this.#send());
      return;
    }
    const overdue = this.#queued.splice(0, this.#queued.findLastIndex((pending) => !hasTime(pending)) + 1);
    const failed = [...this.#inFlight, ...overdue];
    this.#inFlight = [];
    for (const { publication, index } of failed) publication.settle(index, { fault: reason });
    this.flush();
  }
}
