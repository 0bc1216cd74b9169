/** What the produce stage remembers about one connection or batcher. Its owner creates it and passes it with every request. */

import type { Principal } from '../../src/model/access/access.ts';
import type { UseProtocol } from '../../src/model/activity/use.ts';
import { BROKER_ORIGIN, type RecordOrigin } from '../../src/model/components/plugins.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { NO_PRODUCER, readBaseSequence, readProducerId } from '../../src/records/batch.ts';
import { TimestampAudit } from '../../src/records/timestamp-audit.ts';
import type { TopicKey } from '../../src/requests/calls/produce.ts';
import { SequenceGaps } from './sequence-gaps.ts';

/**
 * `redirected`: a client that finds leaders itself, so a batch for another node is rejected. `forwarded`: a client whose
 * batches go to any node. `broker`: the batcher, which has checked and intercepted each message already.
 */
export type SourceKind = 'redirected' | 'forwarded' | 'broker';

/** Each table is cleared at this size. */
const ENTRIES_MAX = 1_024;

/** The tables are created lazily, because a node may have very many connections. */
export class ProduceSource {
  readonly kind: SourceKind;
  /** Asked only for interceptors. */
  readonly owner: { readonly origin: RecordOrigin };
  /** Undefined for the batcher, whose callers count their uses of topics themselves. */
  readonly protocol: UseProtocol | undefined;
  /** Set by the owner. Requests that are still in the stage's mailbox are then dropped. */
  isClosed = false;
  #audit: TimestampAudit | null = null;
  #gaps: SequenceGaps | null = null;
  /** The producers whose first batch to a partition is not acknowledged yet. */
  #newProducers: Map<PartitionId, number> | null = null;
  #writable: { readonly principal: Principal; readonly version: number; readonly topics: Set<TopicKey> } | null = null;

  constructor(kind: SourceKind, owner: ProduceSource['owner'] = { origin: BROKER_ORIGIN }, protocol?: UseProtocol) {
    this.protocol = protocol;
    this.owner = owner;
    this.kind = kind;
  }

  get audit(): TimestampAudit {
    this.#audit ??= new TimestampAudit();
    return this.#audit;
  }

  get gaps(): SequenceGaps {
    this.#gaps ??= new SequenceGaps();
    return this.#gaps;
  }

  /** The topics that this version of the policy has let the principal write to. The caller adds to them. */
  writableTopics(principal: Principal, version: number): Set<TopicKey> {
    const known = this.#writable;
    if (known?.principal === principal && known.version === version && known.topics.size < ENTRIES_MAX)
      return known.topics;
    this.#writable = { principal, version, topics: new Set() };
    return this.#writable.topics;
  }

  /**
   * Notes a batch that is about to be sent, or that the producer will retry. A partition accepts an unknown producer at any
   * sequence, so later batches must be flagged, or they could overtake a first one that was lost or rejected.
   * @returns the producer's id while its first batch is not acknowledged, otherwise NO_PRODUCER.
   */
  sending(log: PartitionId, batch: Uint8Array): number {
    const producer = readProducerId(batch);
    if (producer === NO_PRODUCER) return NO_PRODUCER;
    if (readBaseSequence(batch) !== 0) return this.#newProducers?.get(log) === producer ? producer : NO_PRODUCER;
    if (this.#newProducers === null || this.#newProducers.size >= ENTRIES_MAX) this.#newProducers = new Map();
    this.#newProducers.set(log, producer);
    return producer;
  }

  /** The partition has stored a batch of a new producer. */
  stored(log: PartitionId, producer: number): void {
    if (this.#newProducers?.get(log) !== producer) return;
    this.#newProducers.delete(log);
    if (this.#newProducers.size === 0) this.#newProducers = null;
  }
}
