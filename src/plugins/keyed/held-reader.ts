/**
 * Reads the messages that actors hold by position from the repartition topic again.
 *
 * The reads sweep upwards through the log, and start again at the lowest position when no actor needs a higher one. Each
 * read serves all actors whose position it passes, so many actors with interleaved messages share one pass.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { quoteShort } from '../../base/text.ts';
import type { Offset } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { faultOf } from '../broker.ts';
import { committedMessages } from '../worker/records.ts';
import type { Activation } from './activation.ts';
import { unseal } from './envelope.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';

const READ_BYTES_MAX = 256 * KIB;

export class HeldReader {
  readonly #tools: KeyedTools;
  readonly #time: PartitionClock;
  readonly #partition: LedPartition;
  #sweptTo = 0;

  constructor(tools: KeyedTools, time: PartitionClock, partition: LedPartition) {
    this.#tools = tools;
    this.#time = time;
    this.#partition = partition;
  }

  /**
   * Makes one read, and returns the activations whose mailboxes it has changed.
   * @param needy those that cannot continue without a read.
   * @param end the partition's read offset.
   */
  async read(
    needy: Iterable<Activation>,
    all: ReadonlyMap<string, Activation>,
    end: number,
  ): Promise<ReadonlySet<Activation>> {
    const from = this.#startFor(needy);
    const { records, next } = await this.fetch(from, end);
    const changed = new Set<Activation>();
    for (const record of records) {
      if (record.offset >= end) break;
      const envelope = unseal(record);
      const activation = envelope && all.get(envelope.key);
      if (activation === undefined || envelope === undefined || envelope.message.topic === this.#tools.topics.control)
        continue;
      const { mailbox } = activation;
      if (mailbox.unread === 0 || mailbox.unreadFrom < from || mailbox.unreadFrom > record.offset) continue;
      const arrivedAt = Math.min(record.timestamp - this.#time.steppedMs, this.#time.steadyNow());
      mailbox.refill({ message: envelope.message, id: record.offset, arrivedAt });
      changed.add(activation);
    }
    this.#sweptTo = Math.min(next, end);
    for (const activation of all.values()) {
      const { mailbox } = activation;
      if (mailbox.unread === 0 || mailbox.unreadFrom < from) continue;
      mailbox.unreadFrom = Math.max(mailbox.unreadFrom, this.#sweptTo);
      if (this.#sweptTo < end) continue;
      this.#reportMissing(activation);
      changed.add(activation);
    }
    return changed;
  }

  #startFor(needy: Iterable<Activation>): Offset {
    let [lowest, ahead] = [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY];
    for (const { mailbox } of needy) {
      lowest = Math.min(lowest, mailbox.unreadFrom);
      if (mailbox.unreadFrom >= this.#sweptTo) ahead = Math.min(ahead, mailbox.unreadFrom);
    }
    return (Number.isFinite(ahead) ? ahead : lowest) as Offset;
  }

  async fetch(offset: Offset, end: number) {
    const { broker } = this.#tools;
    const { id, topic, index } = this.#partition;
    if (offset >= end) return { records: [], next: end };
    try {
      const read = await broker.partition<'records'>(id, { type: 'read', offset, bytesMax: READ_BYTES_MAX });
      return { records: committedMessages(read, topic.name, index, offset), next: read.next };
    } catch (error) {
      if (faultOf(error).code !== 'OFFSET_OUT_OF_RANGE') throw error;
      const begin = await broker.offsetAt(id, 'begin');
      // The tailer would take the fault for its own, and read the partition again from its beginning.
      if (begin <= offset) throw new Error(`the log ends before the held offset ${offset}`);
      return { records: [], next: begin };
    }
  }

  /** Retention spares held messages, so someone has deleted these. */
  #reportMissing(activation: Activation): void {
    const { api, topics } = this.#tools;
    const { unread } = activation.mailbox;
    api.count('missed_messages', unread);
    api.log.error(
      `${unread} messages for the key ${quoteShort(activation.key)} were deleted from ${topics.repartition}`,
    );
    activation.dropUnread();
  }
}
