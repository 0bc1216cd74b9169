/**
 * Converts between internal topic ids and Kafka topic UUIDs. A UUID is a hash of the cluster id followed by the
 * internal id, so it is stable across connections and restarts without being stored.
 */
import type { TopicId } from '../../model/ids.ts';

/** Hex digits for the internal id, enough for 2^53. The remaining digits identify the cluster. */
const NUMBER_DIGITS = 14;
const DIGITS = 32;

export class TopicIds {
  readonly #prefix: string;

  constructor(cluster: string) {
    this.#prefix = `${hash(cluster, 0x811c9dc5)}${hash(cluster, 0x01000193)}${hash(cluster, 0x9e3779b9)}`.slice(
      0,
      DIGITS - NUMBER_DIGITS,
    );
  }

  uuidOf(topic: TopicId): string {
    return this.#prefix + topic.toString(16).padStart(NUMBER_DIGITS, '0');
  }

  /** Returns undefined if the UUID does not belong to this cluster. */
  topicOf(uuid: string): TopicId | undefined {
    if (!uuid.startsWith(this.#prefix)) return undefined;
    const number = Number.parseInt(uuid.slice(this.#prefix.length), 16);
    return Number.isSafeInteger(number) ? (number as TopicId) : undefined;
  }
}

/** Seeded FNV-1a with a final mixing step, as eight hex digits. */
function hash(text: string, seed: number): string {
  let value = seed;
  for (let index = 0; index < text.length; index++) value = Math.imul(value ^ text.charCodeAt(index), 0x01000193);
  value = Math.imul(value ^ (value >>> 15), 0x85ebca6b);
  return ((value ^ (value >>> 13)) >>> 0).toString(16).padStart(8, '0');
}
