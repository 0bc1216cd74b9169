/**
 * The messages that wait for one actor, in order. They form up to three runs:
 *
 * 1. Copies, which the actor's record stores. Alarms are always copies, because no log has them.
 * 2. Messages that are in memory, but are stored only by their position in the repartition topic.
 * 3. Unread ones, of which only the number and the first possible offset are known.
 *
 * The messages of runs 2 and 3 are exactly the actor's records from the first one's offset up to the partition's read offset.
 */
import { ReceivedMessage } from '../../client/received-message.ts';
import type { ActorExtra, ActorRecord } from '../../model/components/keyed-actors.ts';
import { contentBytes } from '../../model/message.ts';
import { type Queued, queuedOf } from './envelope.ts';

export const MESSAGE_OVERHEAD_BYTES = 256;
const HEADER_OVERHEAD_BYTES = 16;

export const bytesOf = ({ message }: Queued): number =>
  MESSAGE_OVERHEAD_BYTES + HEADER_OVERHEAD_BYTES * message.headers.length + contentBytes(message);

/** A message's bytes are a part of the read that brought it, which would otherwise stay in memory as a whole. */
function detach(queued: Queued): void {
  const { message } = queued;
  const copy = (bytes: Buffer | null): Buffer | null => bytes && Buffer.from(bytes);
  const headers = message.headers.map(({ key, value }) => ({ key, value: copy(value) }));
  queued.message = new ReceivedMessage({ ...message, key: copy(message.key), value: copy(message.value), headers });
  queued.isDetached = true;
}

export class Mailbox {
  /** The length of the first run. */
  copies: number;
  /** Of the first two runs. */
  bytes = 0;
  unread: number;
  unreadFrom: number;
  /** Those before `#next` are finished. */
  #messages: Queued[];
  #next = 0;

  constructor({ retry, extra }: ActorRecord) {
    this.#messages = retry?.messages.map(queuedOf) ?? [];
    this.copies = this.#messages.length;
    for (const queued of this.#messages) this.bytes += bytesOf(queued);
    this.unreadFrom = extra?.held?.[0] ?? 0;
    this.unread = extra?.held?.[1] ?? 0;
  }

  get length(): number {
    return this.#messages.length - this.#next + this.unread;
  }

  /** Undefined if the first message is unread, or there is none. */
  get head(): Queued | undefined {
    return this.#messages[this.#next];
  }

  add(queued: Queued): void {
    if (this.unread > 0) this.unread++;
    else this.#push(queued);
  }

  /** Takes the first unread message. */
  refill(queued: Queued): void {
    this.unread--;
    this.unreadFrom = queued.id + 1;
    this.#push(queued);
  }

  addAlarm(alarm: Queued): void {
    this.#messages.splice(this.#next, 0, alarm);
    this.bytes += bytesOf(alarm);
    this.copies++;
  }

  shift(): Queued {
    const queued = this.#messages[this.#next++] as Queued;
    this.bytes -= bytesOf(queued);
    if (this.copies > 0) this.copies--;
    if (this.#next === this.#messages.length) this.#next = this.#messages.length = 0;
    return queued;
  }

  /** Undoes the calls of {@link shift} and {@link addAlarm} since the mailbox had this many copies. */
  restore(shifted: readonly Queued[], alarms: readonly Queued[], copies: number): void {
    this.#messages = [...shifted, ...this.#messages.slice(this.#next)].filter((queued) => !alarms.includes(queued));
    this.#next = 0;
    this.bytes = this.#messages.reduce((sum, queued) => sum + bytesOf(queued), 0);
    this.copies = copies;
  }

  /**
   * Returns what the actor's record must store.
   * @param copyBytesMax a few small messages are copied, so that they hold back neither retention nor the group's offset.
   * @param hasFailed the first message is then copied by itself too, so that its retries need no read.
   */
  store(copyBytesMax: number, hasFailed: boolean): { copies: Queued[]; held: ActorExtra['held'] } {
    const { head } = this;
    this.#messages.splice(0, this.#next);
    this.#next = 0;
    if (this.unread === 0 && this.bytes <= copyBytesMax) this.copies = this.#messages.length;
    else if (hasFailed && head !== undefined && bytesOf(head) <= copyBytesMax) this.copies ||= 1;
    const count = this.length - this.copies;
    return {
      copies: this.#messages.slice(0, this.copies),
      held: count === 0 ? undefined : [this.#messages[this.copies]?.id ?? this.unreadFrom, count],
    };
  }

  /** Frees memory by turning the last messages into unread ones. The first message always stays. */
  trim(bytesMax: number): void {
    const messages = this.#messages;
    while (this.bytes > bytesMax && messages.length > this.#next + Math.max(1, this.copies)) {
      const last = messages.pop() as Queued;
      this.bytes -= bytesOf(last);
      this.unread++;
      this.unreadFrom = last.id;
    }
    for (let at = messages.length - 1; at >= this.#next && !messages[at]?.isDetached; at--)
      detach(messages[at] as Queued);
  }

  #push(queued: Queued): void {
    this.#messages.push(queued);
    this.bytes += bytesOf(queued);
  }
}
