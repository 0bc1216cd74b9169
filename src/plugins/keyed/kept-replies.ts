/** Forgets the replies that a partition keeps for request ids, once their time is over. */
import { Fifo } from '../../client/fifo.ts';
import { duration } from '../../client/options.ts';
import { KEEP_REPLIES_MS, type KeptReply } from '../../model/components/actor-requests.ts';
import { NEVER } from './due-index.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';

/** Replies that expire within this time share a transaction, up to the number. */
const [SLACK_MS, EXPIRED_MAX] = [5_000, 20_000];

export class KeptReplies {
  readonly #time: PartitionClock;
  readonly #keepMs: number;
  /** The keys in the store, by the time at which they expire. */
  readonly #entries = new Fifo<readonly [key: string, until: number]>();

  constructor({ behavior }: KeyedTools, time: PartitionClock) {
    this.#time = time;
    this.#keepMs = duration('keepRepliesFor', behavior.keepRepliesFor ?? KEEP_REPLIES_MS);
  }

  get size(): number {
    return this.#entries.size;
  }

  get dueInMs(): number {
    return (this.#entries.peek()?.[1] ?? NEVER) + SLACK_MS - this.#time.steadyNow();
  }

  /** The expiry of a reply that is made now. */
  get until(): number {
    return this.#time.steadyNow() + this.#keepMs;
  }

  add(replies: Iterable<readonly [key: string, text: string]>): void {
    const entries = Array.from(replies, ([key, text]) => [key, untilOf(text)] as const);
    for (const entry of entries.sort((one, other) => one[1] - other[1])) this.#entries.push(entry);
  }

  /** The keys of the replies that have expired. */
  takeExpired(): string[] {
    const keys: string[] = [];
    const now = this.#time.steadyNow();
    while (keys.length < EXPIRED_MAX && (this.#entries.peek()?.[1] ?? NEVER) <= now)
      keys.push(this.#entries.shift()?.[0] as string);
    return keys;
  }
}

const untilOf = (text: string): number => (JSON.parse(text) as KeptReply).until;
