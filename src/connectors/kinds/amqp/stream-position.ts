/**
 * Remembers how far a stream queue has been read, which its broker does not. A run starts with the last message that was
 * stored, and finding it again shows that the stream is still the same.
 */

import { createHash } from 'node:crypto';
import type { Message } from 'amqplib';
import { STREAM_POSITION } from '../../../model/components/plugins.ts';
import type { SourceContext } from '../../kind.ts';
import type { Lifetime } from '../brokers/lifetime.ts';

const OFFSET = 'x-stream-offset';
/** The position is in the cluster's metadata, which is no place for a write per batch. */
const SAVE_MS = 1_000;
/** A stream that ends before the requested offset stays silent. */
const SILENT_MS_MAX = 10_000;

interface Position {
  readonly queue: string;
  /** Has the messages up to the offset. */
  readonly topic: string | undefined;
  readonly offset: number;
  readonly fingerprint: string;
}

export class StreamPosition {
  readonly #context: SourceContext;
  readonly #queue: string;
  readonly #lifetime: Lifetime;
  #saved: Position | undefined;
  #current: Position | undefined;
  #isVerified: boolean;
  #saving: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;

  static async load(context: SourceContext, queue: string, lifetime: Lifetime): Promise<StreamPosition> {
    const saved = await context.state.get<Position>(STREAM_POSITION);
    return new StreamPosition(context, queue, lifetime, saved?.queue === queue ? saved : undefined);
  }

  constructor(context: SourceContext, queue: string, lifetime: Lifetime, saved: Position | undefined) {
    this.#context = context;
    this.#queue = queue;
    this.#lifetime = lifetime;
    this.#saved = saved;
    this.#current = saved;
    this.#isVerified = saved === undefined;
  }

  get consumeArguments(): object {
    return { [OFFSET]: this.#saved === undefined ? 'first' : { '!': 'long', value: this.#saved.offset } };
  }

  /** Call once the consumer has started. `ping` tells a silent stream from a silent broker. */
  follow(ping: () => Promise<unknown>): void {
    let ticks = 0;
    const tick = async (): Promise<void> => {
      await this.#save();
      if (this.#isVerified || ++ticks * SAVE_MS < SILENT_MS_MAX) return;
      await this.#lifetime.within(ping());
      if (!this.#isVerified) this.#startOver();
    };
    this.#timer = setInterval(() => tick().catch((error) => this.#lifetime.end(error)), SAVE_MS);
  }

  /** Whether the delivered message has yet to be stored. */
  isNew(message: Message): boolean {
    if (this.#isVerified) return true;
    this.#isVerified = true;
    const [saved, found] = [this.#saved as Position, this.#positionOf(message)];
    if (found?.offset === saved.offset && found.fingerprint === saved.fingerprint) return false;
    const missed = found === undefined ? 0 : found.offset - saved.offset - 1;
    if (missed < 0) this.#startOver();
    if (missed > 0) {
      this.#context.count('missed_messages', missed);
      this.#context.log.warn(`stream ${this.#queue} has deleted ${missed} messages before they were read`);
    }
    return true;
  }

  stored(message: Message): void {
    this.#current = this.#positionOf(message);
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#save();
  }

  #positionOf({ properties, content }: Message): Position | undefined {
    const offset = properties.headers?.[OFFSET];
    if (!Number.isSafeInteger(offset)) return undefined;
    const hash = createHash('sha256').update(`${properties.messageId} ${properties.timestamp} `).update(content);
    return { queue: this.#queue, topic: this.#context.topic, offset, fingerprint: hash.digest('hex').slice(0, 16) };
  }

  #startOver(): void {
    this.#current = undefined;
    this.#lifetime.end(new Error(`stream ${this.#queue} has been replaced; reading it from its first message`));
  }

  #save(): Promise<void> {
    const position = this.#current;
    if (position !== this.#saved)
      this.#saving = this.#saving.then(() => this.#context.state.set(STREAM_POSITION, position));
    this.#saved = position;
    return this.#saving;
  }
}
