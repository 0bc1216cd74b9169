/**
 * Retained values that were set at QoS 0 with `mqtt.qos0: memory`. They hide the saved value of their name, and only
 * the last one of each name is saved, a second after the first change and at most every five seconds.
 */
import type { Allowance } from '../../../src/model/access/access.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type MessageContent } from '../../../src/model/message.ts';
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import type { Environment } from './environment.ts';

/** A null `value` deletes the name. */
export interface Unsaved extends MessageContent {
  /** A partition of the topic that would have held the message. */
  readonly sourceLog: PartitionId;
  readonly allowance: Allowance | undefined;
}

const SAVE_DELAY_MS = 1_000;
const SAVE_INTERVAL_MS = 5_000;
const RETRY_MS = 20;
/** Beyond this, values are saved at once, and publishers wait. */
const BYTES_MAX = 8 * MIB;
const BYTES_MAX_WHEN_FULL = MIB / 4;
const VALUE_BYTES = 700;

const bytesOf = (unsaved: Unsaved | undefined): number =>
  unsaved === undefined
    ? 0
    : VALUE_BYTES + 300 * unsaved.headers.length + 2 * (unsaved.key?.length ?? 0) + contentBytes(unsaved);
const copy = (bytes: Uint8Array | null): Uint8Array | null => bytes && new Uint8Array(bytes);

export class UnsavedRetained {
  /** Saving pauses while this is positive. */
  holds = 0;
  readonly #environment: Environment;
  readonly #save: (name: string, value: Unsaved) => boolean;
  readonly #values = new Map<string, Unsaved>();
  readonly #waiting: (() => void)[] = [];
  #bytes = 0;
  #savedAt = Number.NEGATIVE_INFINITY;
  #dueAt = Number.POSITIVE_INFINITY;

  /** @param save returns false if it must be called again later. */
  constructor(environment: Environment, save: (name: string, value: Unsaved) => boolean) {
    this.#environment = environment;
    this.#save = save;
  }

  get size(): number {
    return this.#values.size;
  }

  entries(): Iterable<readonly [name: string, value: Unsaved]> {
    return this.#values;
  }

  has(name: string): boolean {
    return this.#values.size > 0 && this.#values.has(name);
  }

  set(name: string, { key, value, headers, sourceLog, allowance }: Unsaved): void {
    const copies = headers.map((header) => ({ key: header.key, value: copy(header.value) }));
    const unsaved = {
      key: copy(key),
      value: value?.length ? copy(value) : null,
      headers: copies,
      sourceLog,
      allowance,
    };
    this.#charge(bytesOf(unsaved) - bytesOf(this.#values.get(name)));
    this.#values.set(name, unsaved);
    const now = this.#environment.host.context.monotonic();
    this.#saveAt(this.#isFull ? now : Math.max(now + SAVE_DELAY_MS, this.#savedAt + SAVE_INTERVAL_MS));
  }

  delete(name: string): void {
    if (!this.has(name)) return;
    this.#charge(-bytesOf(this.#values.get(name)));
    this.#values.delete(name);
  }

  *match(filter: string): Generator<readonly [name: string, value: Unsaved]> {
    const wildcard = filter.search(/\/?[+#]/);
    const own = this.#values.get(filter);
    if (own !== undefined) yield [filter, own];
    if (wildcard < 0) return;
    const prefix = filter.slice(0, wildcard);
    for (const entry of this.#values) if (entry[0].startsWith(prefix) && filterMatches(filter, entry[0])) yield entry;
  }

  /** May call back at once. */
  whenRoom(then: () => void): void {
    if (this.#isFull || this.#waiting.length > 0) this.#waiting.push(then);
    else then();
  }

  /** Saves as many values as the mover takes. */
  saveNow(): void {
    for (const [name, value] of this.#values) {
      if (!this.#save(name, value)) break;
      this.delete(name);
    }
  }

  /** Calls back once no value is left and the last is committed. */
  saveAll(then: () => void): void {
    const { host } = this.#environment;
    if (this.holds === 0) this.saveNow();
    if (this.#values.size === 0) host.whenCommitted(then);
    else host.after(RETRY_MS, () => this.saveAll(then));
  }

  get #isFull(): boolean {
    return this.#bytes > BYTES_MAX || (this.#bytes > BYTES_MAX_WHEN_FULL && this.#environment.host.budget.full);
  }

  #saveAt(dueAt: number): void {
    const { host } = this.#environment;
    if (dueAt >= this.#dueAt) return;
    this.#dueAt = dueAt;
    host.after(Math.max(1, Math.ceil(dueAt - host.context.monotonic())), () => {
      if (this.#dueAt !== dueAt) return;
      this.#dueAt = Number.POSITIVE_INFINITY;
      this.#savedAt = host.context.monotonic();
      if (this.holds === 0) this.saveNow();
      if (this.#values.size > 0) this.#saveAt(this.#savedAt + RETRY_MS);
      if (!this.#isFull) for (const then of this.#waiting.splice(0)) then();
    });
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#environment.host.charge(bytes);
  }
}
