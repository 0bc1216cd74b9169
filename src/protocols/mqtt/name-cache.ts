/** Decodes the key of a record to its topic name, and keeps the recent names. */
import { nameOf } from './records.ts';

export interface TopicName {
  readonly text: string;
  readonly levels: readonly string[];
}

interface Slot {
  readonly prefix: string;
  /** One character per byte. */
  readonly key: string;
  readonly name: TopicName | null;
}

const SLOTS = 4_096;
const CACHED_KEY_BYTES_MAX = 200;

function decode(prefix: string, key: Uint8Array | null): TopicName | null {
  const text = nameOf(prefix, key);
  return text === null ? null : { text, levels: text.split('/') };
}

function holds(slot: Slot | undefined, prefix: string, key: Uint8Array): slot is Slot {
  if (slot === undefined || slot.key.length !== key.length || slot.prefix !== prefix) return false;
  for (let at = key.length - 1; at >= 0; at--) if (slot.key.charCodeAt(at) !== key[at]) return false;
  return true;
}

/** A direct-mapped cache: a name replaces any other with the same hash. */
export class NameCache {
  readonly #slots = new Array<Slot | undefined>(SLOTS);
  #last: Slot | undefined;

  get(prefix: string, key: Uint8Array | null): TopicName | null {
    if (key === null || key.length > CACHED_KEY_BYTES_MAX) return decode(prefix, key);
    if (holds(this.#last, prefix, key)) return this.#last.name;
    let hash = 0;
    for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ (key[at] as number), 0x01000193);
    const index = (hash ^ (hash >>> 16)) & (SLOTS - 1);
    let slot = this.#slots[index];
    if (!holds(slot, prefix, key)) {
      slot = { prefix, key: Buffer.from(key).toString('latin1'), name: decode(prefix, key) };
      this.#slots[index] = slot;
    }
    this.#last = slot;
    return slot.name;
  }
}

/** Shared by the actors of a shard. */
export const names: NameCache = new NameCache();
