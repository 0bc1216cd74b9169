/**
 * Lets alarms and operators' changes free memory while a partition cannot read on for lack of it.
 *
 * An alarm must wait for its actor's earlier messages. So this scans the unread messages, and notes which actors have any.
 * The alarms of all others can fire. The notes are bits, by the hash of the key, so a collision only delays an alarm.
 */
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset } from '../../model/ids.ts';
import { type Envelope, partitionOfActor, unseal } from './envelope.ts';
import type { HeldReader } from './held-reader.ts';

const BITS = 1 << 22;

export class Lookahead {
  /** The messages before this offset have been scanned. */
  offset: Offset;
  /** Whether the last read has reached the end of the log. */
  isAtEnd = false;
  readonly #reader: HeldReader;
  readonly #bits = new Uint8Array(BITS / 8);

  constructor(reader: HeldReader, offset: Offset) {
    this.#reader = reader;
    this.offset = offset;
  }

  mayHaveUnread(key: string): boolean {
    const bit = partitionOfActor(key, BITS);
    return ((this.#bits[bit >> 3] as number) & (1 << (bit & 7))) !== 0;
  }

  /**
   * Makes one read.
   * @param holdsAlarms is called for each message.
   */
  async scan(holdsAlarms: (envelope: Envelope, record: ReceivedMessage) => boolean): Promise<void> {
    const { records, next } = await this.#reader.fetch(this.offset, Number.POSITIVE_INFINITY);
    for (const record of records) {
      const envelope = unseal(record);
      if (envelope === undefined || !holdsAlarms(envelope, record)) continue;
      const bit = partitionOfActor(envelope.key, BITS);
      this.#bits[bit >> 3] = (this.#bits[bit >> 3] as number) | (1 << (bit & 7));
    }
    this.isAtEnd = next <= this.offset;
    if (!this.isAtEnd) this.offset = next as Offset;
  }
}
