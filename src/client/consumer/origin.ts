/** Remembers which cluster and topic a consumed message came from, because its offset means nothing in another of the same name. */
import type { TopicId } from '../../model/ids.ts';
import { CallboardError } from '../errors.ts';
import type { Message } from '../message.ts';
import { clusterReplaced } from '../network/cluster-identity.ts';

class Existing {
  constructor(target: object) {
    // biome-ignore lint/correctness/noConstructorReturn: makes a subclass add its private fields to the target
    return target;
  }
}

/** Private fields keep the message deep-equal to a literal, without an entry in a WeakMap for every message. */
export class Origin extends Existing {
  readonly #generation: number;
  readonly #topic: TopicId;

  private constructor(message: Message, generation: number, topic: TopicId) {
    super(message);
    this.#generation = generation;
    this.#topic = topic;
  }

  static record(message: Message, generation: number, topic: TopicId): void {
    new Origin(message, generation, topic);
  }

  /** Returns the error for a message of another cluster or topic. One that the program has built itself passes. */
  static mismatch(message: Message, generation: number, topic: TopicId | undefined): CallboardError | null {
    if (!(#topic in message)) return null;
    if (message.#generation !== generation) return clusterReplaced();
    if (topic === undefined || message.#topic === topic) return null;
    return new CallboardError('UNKNOWN_TOPIC', `topic ${message.topic} was deleted after this message was read`);
  }
}
