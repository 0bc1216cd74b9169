/**
 * The way to one other shard and back: a lane for requests, which may be full, and one for replies, which never refuses:
 * what does not fit waits here, bounded by what was asked. It moves envelopes and decides nothing about them.
 */
import type { Address, Message } from '../actor.ts';
import { Fifo } from '../kernel/mailbox.ts';
import type { ArenaMap } from '../memory/arena-map.ts';
import { type Envelope, EnvelopeWriter, readEnvelope } from './envelope.ts';

/** What an envelope is; its `kind`. All but requests go over the reply lane. */
export const REQUEST = 0;
export const REPLY = 1;
export const WATCH = 2;
export const UNWATCH = 3;
export const DOWN = 4;

/** Taken from one shard in one turn, so that it does not starve the others. */
const REQUESTS_PER_TURN = 512;

/** A ring's writing end, or the same on one thread. */
export interface RecordWriter {
  readonly bytes: Uint8Array;
  readonly recordBytesMax: number;
  /** From a refused claim until the reader has made room. */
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

/** `full`: the ring has no room. `starved`: the arena has none for long fields. */
type Outcome = 'written' | 'full' | 'starved';

interface Waiting {
  readonly kind: number;
  readonly target: Address;
  readonly sender: Address;
  readonly message: Message;
}

export class Link {
  readonly #arenas: ArenaMap;
  readonly #writer: EnvelopeWriter;
  readonly #changed: () => void;
  #ends: LinkEnds;
  /** The other shard is dead and not replaced yet. */
  #away = false;
  readonly #replies = new Fifo<Waiting>();
  /** Replies whose long fields found no memory, and those behind them for the same actors: all others pass them by. */
  #starved: Waiting[] = [];
  /** There has been memory since they were tried. */
  #mayFit = false;
  /** Whose request was the last to find no memory for its long fields. */
  starvedSender: Address | null = null;
  /** Requests taken from the ring whose receiver's mailbox was full: the ring is not read beyond. */
  #held: Envelope[] = [];
  #published = false;

  /**
   * @param to the other shard.
   * @param changed told when there is something to flush.
   */
  constructor(to: number, ends: LinkEnds, arenas: ArenaMap, changed: () => void) {
    this.#ends = ends;
    this.#arenas = arenas;
    this.#changed = changed;
    this.#writer = new EnvelopeWriter(arenas, to);
  }

  get away(): boolean {
    return this.#away;
  }

  /** Somebody who found it full may try again. */
  get writable(): boolean {
    return !this.#away && this.#replies.length === 0 && !this.#ends.requestsOut.waits;
  }

  /** Something to do that does not come with a ring of the bell. */
  get busy(): boolean {
    if (this.#held.length > 0) return true;
    if (this.#away) return false;
    const { repliesIn, requestsIn, repliesOut } = this.#ends;
    return !repliesIn.empty || !requestsIn.empty || ((this.#replies.length > 0 || this.#mayFit) && !repliesOut.waits);
  }

  /** The arena has memory again. @returns whether anything waits for it. */
  tellRoom(): boolean {
    this.#mayFit = this.#starved.length > 0;
    return this.#mayFit;
  }

  /**
   * Never before the replies that wait: among them may be the watch that guards this question.
   * @returns false when there is no room: nothing was taken.
   */
  request(target: Address, sender: Address, message: Message): boolean {
    if (this.#away || this.#replies.length > 0) return false;
    const outcome = this.#write(this.#ends.requestsOut, REQUEST, target, sender, message);
    if (outcome === 'starved') this.starvedSender = sender;
    return outcome === 'written';
  }

  /** @returns false when the other shard is away: nothing was taken. */
  reply(kind: number, target: Address, sender: Address, message: Message): boolean {
    if (this.#away) return false;
    const outcome = this.#replies.length > 0 ? 'full' : this.#post(kind, target, sender, message);
    if (outcome === 'full') this.#replies.push({ kind, target, sender, message });
    else if (outcome === 'starved') this.#starve({ kind, target, sender, message });
    return true;
  }

  /** Sends what waits, and wakes the other side if there is anything new for it. Once a turn. */
  flush(): void {
    if (this.#away) return;
    if (this.#mayFit) this.#tryStarved();
    for (let next = this.#replies.first(); next !== undefined; next = this.#replies.first()) {
      if (!this.#postAgain(next)) break;
      this.#replies.shift();
    }
    if (!this.#published) return;
    this.#published = false;
    this.#ends.ring();
  }

  /**
   * Hands over what has come.
   * @param accept false for a request whose receiver has no room: it is kept and offered again.
   */
  receive(accept: (envelope: Envelope) => boolean): void {
    this.#offerHeld(accept);
    if (this.#held.length === 0) this.#drain(this.#ends.requestsIn, accept, REQUESTS_PER_TURN);
    // Behind the requests, and all there are: who watches and then asks is a watcher before the question is handled.
    this.#drain(this.#ends.repliesIn, accept, Number.POSITIVE_INFINITY);
  }

  /**
   * The other shard has died: takes in all it had published, and is away from now on.
   * @returns replies that never left.
   */
  leave(accept: (envelope: Envelope) => boolean): Waiting[] {
    this.#drain(this.#ends.repliesIn, accept, Number.POSITIVE_INFINITY);
    // Ahead of those still in the ring: their receivers may have room by now.
    this.#offerHeld(accept);
    this.#drain(this.#ends.requestsIn, accept, Number.POSITIVE_INFINITY);
    this.#away = true;
    const left = this.#starved.splice(0);
    this.#mayFit = false;
    for (let next = this.#replies.shift(); next !== undefined; next = this.#replies.shift()) left.push(next);
    return left;
  }

  /** Its replacement starts, on rings laid anew. */
  comeBack(ends: LinkEnds): void {
    this.#ends = ends;
    this.#away = false;
  }

  #post(kind: number, target: Address, sender: Address, message: Message): Outcome {
    if (this.#starved.length > 0 && this.#isStarved(target)) return 'starved';
    return this.#write(this.#ends.repliesOut, kind, target, sender, message);
  }

  #isStarved({ name }: Address): boolean {
    return this.#starved.some(({ target }) => target.name === name);
  }

  #starve(reply: Waiting): void {
    this.#starved.push(reply);
    this.#arenas.awaitRoom();
  }

  /** @returns false when the ring is full. */
  #postAgain(reply: Waiting): boolean {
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
    this.#held = [];
    for (const envelope of held) if (!accept(envelope)) this.#held.push(envelope);
  }

  #drain(reader: RecordReader, accept: (envelope: Envelope) => boolean, recordsMax: number): void {
    if (this.#away) return;
    reader.drain(recordsMax, (bytes, at, length) => {
      const envelope = readEnvelope(bytes, at, length, this.#arenas);
      if (!accept(envelope)) this.#held.push(envelope);
    });
    if (reader.writerWaits()) this.#ends.ring();
  }

  #write(ring: RecordWriter, kind: number, target: Address, sender: Address, message: Message): Outcome {
    const length = this.#writer.prepare(kind, target, sender, message);
    if (length < 0) return 'starved';
    const at = ring.claim(length);
    if (at < 0) return 'full';
    this.#writer.write(ring.bytes, at);
    ring.publish();
    this.#published = true;
    this.#changed();
    return 'written';
  }
}
