/**
 * Keeps everything but its owner from changing a partition. That is the mirror for a mirrored partition, and for a state
 * log during a promotion. For the state of a running plugin or connector, it is that component.
 */

import { stateRefusal } from '../../../src/model/components/ownership.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { isCopy, isReadOnly, writeRefusal } from '../../../src/model/mirror/link.ts';
import { adoptionOf, adoptionTokenOf } from '../../../src/model/mirror/state.ts';
import { isRestoring } from '../../../src/model/operations/backup.ts';
import { topicProtection } from '../../../src/model/operations/protection.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { PartitionIdentity, PartitionRequest } from '../contract.ts';

export class OwnerGuard {
  readonly #metadata: ShardMetadata;
  readonly #identity: PartitionIdentity | null;
  readonly #log: PartitionId;
  #lastSeen: Topic | undefined;

  constructor(metadata: ShardMetadata, identity: PartitionIdentity | null, log: PartitionId) {
    this.#log = log;
    this.#metadata = metadata;
    this.#identity = identity;
    this.#lastSeen = this.#topic;
  }

  /** A metadata cache knows no topics while it restarts. */
  get #topic(): Topic | undefined {
    if (this.#identity !== null) this.#lastSeen = this.#metadata.storedTopic(this.#identity.topic) ?? this.#lastSeen;
    return this.#lastSeen;
  }

  get isCopy(): boolean {
    return isCopy(this.#topic?.mirror);
  }

  /** The topic is deleted, and kept for undo. */
  get isKept(): boolean {
    return this.#topic?.kept !== undefined;
  }

  /** The topic's version, while an undo has frozen it. */
  get frozenVersion(): number | undefined {
    const topic = this.#topic;
    return topic?.frozenFor === undefined ? undefined : topic.version;
  }

  /** Where the log ended when its topic was deleted, if an undo has brought that back. */
  get resumedAt(): number | undefined {
    return this.#lastSeen?.resumedAt?.[this.#identity?.index ?? 0];
  }

  get isReadOnly(): boolean {
    return isReadOnly(this.#topic?.mirror);
  }

  /** Null if clients may write. */
  get writeRefusal(): Fault | null {
    const topic = this.#topic;
    return topic?.mirror === undefined ? null : writeRefusal(topic);
  }

  #stateLogRefusal(message: PartitionRequest): Fault | null {
    const isFenced =
      message.type === 'append' || message.type === 'trim' || (message.type === 'confirm' && message.mirror);
    if (!isFenced || message.mirror === adoptionTokenOf(this.#metadata.documents, this.#log)) return null;
    return fault('UNAVAILABLE', `state log ${this.#log} has another writer during the promotion of a mirror`);
  }

  #componentRefusal(transaction?: string): Fault | null {
    const name = this.#lastSeen?.name ?? this.#topic?.name;
    return name === undefined ? null : stateRefusal(this.#metadata.documents, name, transaction);
  }

  get #protection(): Fault | null {
    const topic = this.#topic;
    return topic ? topicProtection(this.#metadata.documents, topic, 'its records cannot be deleted') : null;
  }

  refusal(message: PartitionRequest): Fault | null {
    if (this.#identity === null) return this.#stateLogRefusal(message);
    if (message.type === 'append') return message.undo ? null : this.#componentRefusal(message.transaction?.id);
    if (message.type !== 'appendAt' && message.type !== 'trim' && message.type !== 'confirm') return null;
    if (message.mirror === undefined)
      return message.type === 'trim' && !isRestoring(this.#metadata.documents)
        ? (this.writeRefusal ?? this.#componentRefusal() ?? this.#protection)
        : null;
    // Later records would repeat the delayed messages and dead letters that the adopted state still has to deliver.
    const adoption = adoptionOf(this.#metadata.documents);
    if (adoption?.mirror === message.mirror && (adoption.topics?.includes(this.#identity.topic) ?? true))
      return fault('UNAVAILABLE', 'the topic is being promoted');
    const isOwn =
      (message.type === 'confirm' ? this.isReadOnly : this.isCopy) && this.#topic?.mirror?.id === message.mirror;
    return isOwn ? null : fault('UNAVAILABLE', 'the topic does not follow this mirror');
  }
}
