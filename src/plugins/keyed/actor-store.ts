/**
 * The records of one partition's actors: the committed ones, the changes that are staged for the next commit, and the
 * indexes over both. The indexes change ahead of the commit, because a failed commit ends the partition's cursor.
 */
import { setImmediate } from 'node:timers/promises';
import {
  type ActorRecord,
  decodeActor,
  encodeActor,
  holdsActor,
  PARTITION_KEY,
  type StuckActors,
} from '../../model/components/keyed-actors.ts';
import type { StoreChanges, StoredValues } from '../worker/store.ts';
import type { Alarms } from './alarms.ts';
import { HotKeys } from './hot-keys.ts';
import type { KeptReplies } from './kept-replies.ts';
import type { Harvest } from './scheduler.ts';

const LOADED_PER_TURN = 20_000;
/** Among this many keys, a single message makes none of them hot. */
const CROWD_KEYS = 256;
/** More than an ask gets by default, so that callers' failures alone raise no alert. */
const STUCK_ATTEMPTS = 6;
/** Of the key and of the error. All alerts share one metadata document. */
const EXAMPLE_CHARS_MAX = 120;

export interface Staged {
  readonly changes: StoreChanges;
  /** The newest among the changed states. */
  version: number;
}

const nothingStaged = (): Staged => ({ changes: new Map(), version: 0 });

export const textOf = (record: ActorRecord): string | null =>
  record.version === 0 && record.retry === undefined && record.extra?.failure === undefined
    ? null
    : encodeActor(record);

export function withoutHeld(record: ActorRecord): ActorRecord {
  const { retry, extra } = record;
  const waits = retry?.messages.length || extra?.changes;
  return { ...record, retry: waits ? retry : undefined, extra: { ...extra, held: undefined } };
}

export class ActorStore {
  readonly hotKeys = new HotKeys();
  readonly #committed: StoredValues;
  readonly #alarms: Alarms;
  readonly #replies: KeptReplies;
  /** By key, the offset of the first message that the actor holds by position. */
  readonly #heldFrom = new Map<string, number>();
  /** Both are ordered by age. The second has the keys whose record is nothing but a failure. */
  readonly #stuck = new Set<string>();
  readonly #failed = new Set<string>();
  #staged = nothingStaged();

  constructor(committed: StoredValues, alarms: Alarms, replies: KeptReplies) {
    this.#committed = committed;
    this.#alarms = alarms;
    this.#replies = replies;
  }

  get hasStaged(): boolean {
    return this.#staged.changes.size > 0;
  }

  get stuck(): StuckActors | undefined {
    const [key] = this.#stuck;
    if (key === undefined) return undefined;
    const error = decodeActor(this.#committed.get(key)).retry?.error ?? 'an error';
    const example = `${JSON.stringify(key.slice(0, EXAMPLE_CHARS_MAX))}: ${error.slice(0, EXAMPLE_CHARS_MAX)}`;
    return { count: this.#stuck.size, example: example.toWellFormed() };
  }

  /** The offset of the first message that any actor holds by position. */
  get heldFrom(): number | undefined {
    let from: number | undefined;
    for (const offset of this.#heldFrom.values()) from = Math.min(from ?? offset, offset);
    return from;
  }

  /** Builds the indexes. @param keepsHeld if false, it stages the removal of all positions. */
  async load(keepsHeld: boolean): Promise<void> {
    const replies: [string, string][] = [];
    let count = 0;
    for (const [key, text] of this.#committed) {
      if (holdsActor(key)) {
        let record = decodeActor(text);
        const from = record.extra?.held?.[0];
        if (from !== undefined && keepsHeld) this.#heldFrom.set(key, from);
        else if (from !== undefined) {
          record = withoutHeld(record);
          this.#staged.changes.set(key, textOf(record));
        }
        this.#alarms.add(key, record);
        this.#noteFailures(key, record);
      } else if (key !== PARTITION_KEY) replies.push([key, text]);
      // Lets the process answer pings.
      if (++count % LOADED_PER_TURN === 0) await setImmediate();
    }
    this.#replies.add(replies);
  }

  stage(harvests: readonly Harvest[], monotonicMs: number): void {
    const arrivalsMin = harvests.length > CROWD_KEYS ? 2 : 1;
    this.hotKeys.advance(monotonicMs);
    for (const harvest of harvests) {
      if (harvest.arrivals >= arrivalsMin) this.hotKeys.add(harvest.activation.key, harvest.arrivals);
      if (harvest.work?.replies !== undefined) this.#stageReplies(harvest.work.replies);
      this.#stageActor(harvest);
    }
  }

  stageExpiredReplies(): void {
    for (const key of this.#replies.takeExpired()) this.#staged.changes.set(key, null);
  }

  /** Forgets the oldest failures of keys without a state, which no handler would ever delete. */
  stageExcessFailures(countMax: number, residents: ReadonlyMap<string, unknown>): void {
    for (const key of this.#failed) {
      if (this.#failed.size <= countMax) return;
      if (residents.has(key)) continue;
      this.#failed.delete(key);
      this.#staged.changes.set(key, null);
    }
  }

  take(): Staged {
    const staged = this.#staged;
    this.#staged = nothingStaged();
    return staged;
  }

  #stageActor({ activation, record, work, wasWoken }: Harvest): void {
    const { key, stored, storedText } = activation;
    const staged = this.#staged;
    const text = textOf(record);
    this.#alarms.update(key, record, wasWoken || work?.release !== undefined ? undefined : stored);
    if (record.extra?.held !== undefined) this.#heldFrom.set(key, record.extra.held[0]);
    else if (stored.extra?.held !== undefined) this.#heldFrom.delete(key);
    if (record.retry ?? stored.retry ?? record.extra ?? stored.extra) this.#noteFailures(key, record);
    activation.stored = record;
    activation.storedText = text;
    if (text === storedText) return;
    staged.changes.set(key, text);
    staged.version = Math.max(staged.version, record.version);
  }

  #noteFailures(key: string, { version, retry, extra }: ActorRecord): void {
    if (retry !== undefined && (retry.attempts >= STUCK_ATTEMPTS || retry.needsBytes !== undefined))
      this.#stuck.add(key);
    else this.#stuck.delete(key);
    if (version === 0 && retry === undefined && extra?.failure !== undefined) this.#failed.add(key);
    else this.#failed.delete(key);
  }

  #stageReplies(replies: ReadonlyMap<string, string>): void {
    for (const [key, text] of replies) this.#staged.changes.set(key, text);
    this.#replies.add(replies);
  }
}
