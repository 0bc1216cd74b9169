/**
 * A two-way connection to another shard, with separate rings for requests and replies. A full request ring rejects the
 * message. Replies that do not fit are queued here; the number of outstanding requests bounds that queue.
 */
import type { Address, Message } from '../actor.ts';
import { Fifo } from '../kernel/mailbox.ts';
import type { ArenaMap } from '../memory/arena-map.ts';
import { AttachmentReader } from './attachments.ts';
import { type Envelope, EnvelopeWriter, readEnvelope, ringDecoder, ringEncoder } from './envelope.ts';
import type { Layouts } from './layouts.ts';

/** Envelope kinds. All except `REQUEST` use the reply ring. */
export const REQUEST = 0;
export const REPLY = 1;
export const WATCH = 2;
export const UNWATCH = 3;
export const DOWN = 4;

/** Limits the requests read from one shard per turn, so that it cannot starve the others. */
const REQUESTS_PER_TURN = 512;

/** The writing end of a ring or an in-process pipe. */
export interface RecordWriter {
  readonly bytes: Uint8Array;
  readonly recordBytesMax: number;
  /** True after a failed `claim`, until the reader has freed space. */
  readonly waits: boolean;
  claim(length: number): number;
  publish(): void;
}
export interface RecordReader {
  readonly empty: boolean;
  drain(recordsMax: number, take: (bytes: Uint8Array, at: number, length: number) => void): number;
  writerWaits(): boolean;
}
export interface LinkEnds {
  readonly requestsOut: RecordWriter;
  readonly repliesOut: RecordWriter;
  readonly requestsIn: RecordReader;
  readonly repliesIn: RecordReader;
  /** Wakes the other shard if it sleeps. */
  ring(): void;
}

/** `full`: the ring has no space. `starved`: the arena has no space for the message's large fields. */
type Outcome = 'written' | 'full' | 'starved';

interface QueuedReply {
  readonly kind: number;
  readonly target: Address;
  readonly sender: Address;
  readonly message: Message;
}

/** The layouts that each ring has carried. They begin again with the rings. */
const codecsOf = (layouts: Layouts) => ({
  requestsOut: ringEncoder(layouts),
  repliesOut: ringEncoder(layouts),
  requestsIn: ringDecoder(),
  repliesIn: ringDecoder(),
});

export class Link {
  readonly #arenas: ArenaMap;
  readonly #writer: EnvelopeWriter;
  readonly #changed: () => void;
  readonly #layouts: Layouts;
  #ends: LinkEnds;
  #codecs: ReturnType<typeof codecsOf>;
  /** The other shard is dead and not replaced yet. */
  #away = false;
  readonly #replies = new Fifo<QueuedReply>();
  /** Replies waiting for arena memory, and later replies to the same actors. Replies to other actors overtake them. */
  #starved: QueuedReply[] = [];
  /** True if arena memory was freed since the starved replies were last tried. */
  #mayFit = false;
  /** The sender of the latest request that failed for lack of arena memory. */
  starvedSender: Address | null = null;
  /** Received requests whose target mailbox was full. The request ring is not read until they are delivered. */
  #held: Envelope[] = [];
  #published = false;

  /**
   * @param to the other shard.
   * @param changed called when the link needs a flush.
   */
  constructor(to: number, ends: LinkEnds, arenas: ArenaMap, layouts: Layouts, changed: () => void) {
    this.#ends = ends;
    this.#layouts = layouts;
    this.#codecs = codecsOf(layouts);
    this.#arenas = arenas;
    this.#changed = changed;
    this.#writer = new EnvelopeWriter(arenas, to);
  }

  /** True if a blocked sender may retry. */
  get writable(): boolean {
    return !this.#away && this.#replies.length === 0 && !this.#ends.requestsOut.waits;
  }

  /** True if the link has pending work, so the shard must not sleep. */
  get busy(): boolean {
    if (this.#held.length > 0) return true;
    if (this.#away) return false;
    const { repliesIn, requestsIn, repliesOut } = this.#ends;
    return !repliesIn.empty || !requestsIn.empty || ((this.#replies.length > 0 || this.#mayFit) && !repliesOut.waits);
  }

  /** Called when arena memory is freed. Returns true if replies are waiting for it. */
  onMemoryFreed(): boolean {
    this.#mayFit = this.#starved.length > 0;
    return this.#mayFit;
  }

  /**
   * Sends a request. It must not overtake queued replies, which may include the sender's watch on the target.
   * @returns false if the request was not sent; the caller still owns it.
   */
  request(target: Address, sender: Address, message: Message): boolean {
    if (this.#away || this.#replies.length > 0) return false;
    const outcome = this.#write(this.#ends.requestsOut, REQUEST, target, sender, message);
    if (outcome === 'starved') this.starvedSender = sender;
    return outcome === 'written';
  }

  /** Returns false if the other shard is down; the caller then still owns the message. */
  reply(kind: number, target: Address, sender: Address, message: Message): boolean {
    if (this.#away) return false;
    const outcome = this.#replies.length > 0 ? 'full' : this.#post(kind, target, sender, message);
    if (outcome === 'full') this.#replies.push({ kind, target, sender, message });
    else if (outcome === 'starved') this.#starve({ kind, target, sender, message });
    return true;
  }

  /** Writes queued replies and wakes the other shard if anything was published. Called once per turn. */
  flush(): void {
    if (this.#away) return;
    if (this.#mayFit) this.#tryStarved();
    for (let next = this.#replies.first(); next !== undefined; next = this.#replies.first()) {
      if (!this.#postAgain(next)) break;
      this.#replies.shift();
    }
    this.#writer.endRun();
    if (!this.#published) return;
    this.#published = false;
    this.#ends.ring();
  }

  /**
   * Delivers incoming envelopes.
   * @param accept returns false if the target mailbox is full; the request is then offered again later.
   */
  receive(accept: (envelope: Envelope) => boolean): void {
    this.#offerHeld(accept);
    if (this.#held.length === 0) this.#drain(this.#ends.requestsIn, accept, REQUESTS_PER_TURN);
    // Read all replies after the requests, so that a watch sent before a request is registered before it is handled.
    this.#drain(this.#ends.repliesIn, accept, Number.POSITIVE_INFINITY);
  }

  /**
   * Handles the other shard's death: delivers everything it published and marks the link as down.
   * @returns the replies that were never sent.
   */
  disconnect(accept: (envelope: Envelope) => boolean): QueuedReply[] {
    this.#drain(this.#ends.repliesIn, accept, Number.POSITIVE_INFINITY);
    // Deliver the deferred requests before those still in the ring, to preserve their order.
    this.#offerHeld(accept);
    this.#drain(this.#ends.requestsIn, accept, Number.POSITIVE_INFINITY);
    this.#away = true;
    this.#writer.endRun();
    const left = this.#starved.splice(0);
    this.#mayFit = false;
    for (let next = this.#replies.shift(); next !== undefined; next = this.#replies.shift()) left.push(next);
    return left;
  }

  /** Reconnects to the replacement shard after the rings have been reset. */
  reconnect(ends: LinkEnds): void {
    this.#ends = ends;
    this.#codecs = codecsOf(this.#layouts);
    this.#away = false;
  }

  #post(kind: number, target: Address, sender: Address, message: Message): Outcome {
    if (this.#starved.length > 0 && this.#isStarved(target)) return 'starved';
    return this.#write(this.#ends.repliesOut, kind, target, sender, message);
  }

  #isStarved({ name }: Address): boolean {
    return this.#starved.some(({ target }) => target.name === name);
  }

  #starve(reply: QueuedReply): void {
    this.#starved.push(reply);
    this.#arenas.awaitSpace();
  }

  /** @returns false when the ring is full. */
  #postAgain(reply: QueuedReply): boolean {
    const outcome = this.#post(reply.kind, reply.target, reply.sender, reply.message);
    if (outcome === 'starved') this.#starve(reply);
    return outcome !== 'full';
  }

  #tryStarved(): void {
    this.#mayFit = false;
    const starved = this.#starved.splice(0);
    const full = starved.findIndex((reply) => !this.#postAgain(reply));
    if (full < 0) return;
    this.#starved.push(...starved.slice(full));
    this.#mayFit = true;
  }

  #offerHeld(accept: (envelope: Envelope) => boolean): void {
    const held = this.#held;
    if (held.length === 0) return;
    this.#held = [];
    for (const envelope of held) if (!accept(envelope)) this.#held.push(envelope);
  }

  #drain(reader: RecordReader, accept: (envelope: Envelope) => boolean, recordsMax: number): void {
    if (this.#away || reader.empty) return;
    const layouts = reader === this.#ends.requestsIn ? this.#codecs.requestsIn : this.#codecs.repliesIn;
    const attachments = new AttachmentReader();
    reader.drain(recordsMax, (bytes, at, length) => {
      const envelope = readEnvelope(bytes, at, length, this.#arenas, layouts, attachments);
      if (!accept(envelope)) this.#held.push(envelope);
    });
    if (reader.writerWaits()) this.#ends.ring();
  }

  #write(ring: RecordWriter, kind: number, target: Address, sender: Address, message: Message): Outcome {
    const layouts = kind === REQUEST ? this.#codecs.requestsOut : this.#codecs.repliesOut;
    let length = this.#writer.prepare(kind, target, sender, message, layouts);
    if (length > ring.recordBytesMax) length = this.#writer.prepare(kind, target, sender, message, null, 0);
    const at = length < 0 ? -1 : ring.claim(length);
    if (at < 0) {
      this.#writer.endRun();
      return length < 0 ? 'starved' : 'full';
    }
    this.#writer.write(ring.bytes, at);
    ring.publish();
    this.#published = true;
    this.#changed();
    return 'written';
  }
}
