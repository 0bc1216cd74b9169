/**
 * The batcher's idempotent producer for one partition. One batch is in flight, and the messages that arrive meanwhile
 * form the next, so a retry neither duplicates nor reorders.
 */

import type { Address } from '../../runtime/actor.ts';
import { countFitting } from '../../src/core/delivery/admission.ts';
import { ticketOf } from '../../src/core/delivery/order.ts';
import { FreeSpace } from '../../src/core/log/free-space.ts';
import { SEQUENCE_MAX, stampProducer } from '../../src/model/batch.ts';
import { BatchBuilder } from '../../src/model/batch-builder.ts';
import { copyBytes } from '../../src/model/copy.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import {
  id,
  type Offset,
  type PartitionId,
  type PartitionIndex,
  type ProducerId,
  type TopicId,
} from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import type { MessageContent } from '../../src/model/message.ts';
import type { RecordHeader } from '../../src/model/record.ts';
import { TOPIC_DEFAULTS } from '../../src/model/topic.ts';
import type { ProduceReply, RefusedReply } from '../../src/requests/request.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { type BrokerClient, RETRY_MS } from '../delivery/broker-client.ts';
import type { SharedReads } from '../delivery/shared-reads.ts';
import { Tickets } from '../delivery/tickets.ts';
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
/** An oversized message gets its own builder, so that this one's buffer stays small. */
const sharedBuilder = new BatchBuilder();

export class PartitionProducer {
  readonly #client: BrokerClient;
  readonly #crc32c: Crc32c;
  readonly #readers: SharedReads;
  readonly #stage: Address<Produce>;
  readonly #source = new ProduceSource('broker');
  readonly #topic: TopicId;
  readonly #log: PartitionId;
  readonly #partition: PartitionIndex;
  readonly #tickets: Tickets;
  readonly #queued: Pending[] = [];
  #inFlight: Pending[] = [];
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
    this.#tickets = new Tickets(client, log, partition);
  }

  /** Returns true if this is the first message of the next batch. */
  add(pending: Pending): boolean {
    return this.#queued.push(pending) === 1;
  }

  flush(): void {
    if (this.#queued.length === 0 || this.#inFlight.length > 0) return;
    const settings = this.#client.topics.ownerOf(this.#log)?.topic.settings ?? TOPIC_DEFAULTS;
    this.#inFlight = this.#queued.splice(0, countFitting(this.#queued, Math.min(BATCH_BYTES, settings.batchBytesMax)));
    this.#tickets.take((ticket) => this.#build(ticket));
  }

  /** Once a batch is sent it may be in the log, so this is the last moment to refuse a message for its rights. */
  #dropDenied(): void {
    const batch = this.#inFlight;
    let kept = 0;
    for (const pending of batch) if (!pending.publication.refuseIfDenied(pending.index)) batch[kept++] = pending;
    if (kept < batch.length) batch.length = kept;
  }

  #build(ticket: RecordHeader | null): void {
    this.#dropDenied();
    const first = this.#inFlight[0];
    if (first === undefined) {
      this.#client.after(0, () => this.flush());
      return;
    }
    const builder = first.size > BATCH_BYTES ? new BatchBuilder() : sharedBuilder;
    builder.clear();
    for (const pending of this.#inFlight) {
      const { key, value, headers } = pending.message;
      builder.add(pending.timestamp, key, value, pending === first && ticket !== null ? [...headers, ticket] : headers);
    }
    const batch = builder.finish(this.#crc32c);
    this.#readers.offerEncoded(this.#log, { batch, records: this.#inFlight, ticket: ticket && ticketOf([ticket]) });
    this.#send(batch);
  }

  #send(batch: Uint8Array): void {
    if (this.#producerId === null) {
      this.#register(batch);
      return;
    }
    stampProducer(
      batch,
      { producerId: this.#producerId, producerEpoch: id(this.#epoch), baseSequence: this.#sequence },
      this.#crc32c,
    );
    const { context } = this.#client;
    const lease = context.lease(batch.length);
    if (lease === null) {
      this.#refused(batch, fault('OVERLOADED', 'no memory is free for a batch'));
      return;
    }
    copyBytes(lease.bytes, 0, batch);
    const parts = [{ topic: this.#topic, partition: this.#partition, batch: lease.bytes }];
    const ask = { call: 'produce', acks: 'all', timeoutMs: ATTEMPT_MS, parts } as const;
    this.#client.ask<Produce, Produced>(
      this.#stage,
      (request) => ({ type: 'produce', request, ask, source: this.#source, principal: undefined, lease }),
      (response) => {
        const reply = response.type === 'refused' ? response : (response.reply as ProduceReply | RefusedReply);
        const outcome = 'parts' in reply ? (reply.parts[0] as ProduceReply['parts'][number]) : reply;
        if ('fault' in outcome) this.#refused(batch, outcome.fault);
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
    this.#tickets.report(offset + committed.length, () => {
      for (const { publication, index } of committed)
        publication.settle(index, { partition: this.#partition, offset: offset++ as Offset });
    });
    this.flush();
  }

  #register(batch: Uint8Array): void {
    this.#client.ask<CatalogRequest, CatalogResponse & { type: 'producer' }>(
      catalogAddress(this.#client.context.node),
      (request) => ({ type: 'producer', request }),
      (response) => {
        if (response.type === 'refused') return this.#refused(batch, response.fault);
        this.#producerId = response.producerId;
        this.#epoch = 0;
        this.#send(batch);
      },
    );
  }

  #refused(batch: Uint8Array, reason: Fault): void {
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
      this.#client.after(RETRY_MS, () => this.#send(batch));
      return;
    }
    const overdue = this.#queued.splice(0, this.#queued.findLastIndex((pending) => !hasTime(pending)) + 1);
    const failed = [...this.#inFlight, ...overdue];
    this.#inFlight = [];
    for (const { publication, index } of failed) publication.settle(index, { fault: reason });
    this.flush();
  }
}
