/**
 * What each app has used on each day of UTC, as metadata documents. Every node adds its traffic to `traffic/DAY`, and the
 * controller writes the stored bytes to `stored/DAY`. A day without the second document has the stored bytes of the latest
 * earlier one, so an idle cluster writes nothing. The documents and batches are part of the storage format.
 */
import { type AppRecord, appOfTopic, findApp } from '../budgets/app.ts';
import { mayBeOwned } from '../components/components.ts';
import type { Documents, DocumentWrite, MetadataDocument } from '../metadata/documents.ts';

export const TOTALS_DOCUMENTS = 'app-totals';
/** Whole months before the current one. */
const MONTHS_KEPT = 13;
export const DAY_MS = 86_400_000;
export const KEPT_MS = (MONTHS_KEPT + 1) * 31 * DAY_MS;

/** By {@link appIdOf}: the messages and bytes in, and the messages and bytes out. */
export type Traffic = Record<string, readonly number[]>;
/** By {@link appIdOf}. */
export type StoredBytes = Record<string, number>;

/** Traffic that one run of a node has counted on one day. The batches of a run are saved in order. */
export type TrafficBatch = Readonly<{ run: string; sequence: number; day: string; traffic: Traffic }>;

/** Tells an app from the deleted apps of its name. */
export const appIdOf = ({ name, createdAt = 0 }: AppRecord): string => `${name}/${createdAt.toString(36)}`;

/** Keyed actors publish under the name of their group, which belongs to the same app as their topics. */
export function appIdOfUser(documents: Documents, user: string): string | undefined {
  const app = mayBeOwned(user) ? appOfTopic(documents, user) : findApp(documents, user);
  return app && appIdOf(app);
}

let dayFormat: Intl.DateTimeFormat | undefined;

/** Such as `2027-01-31`. */
export function dayOf(time: number): string {
  dayFormat ??= new Intl.DateTimeFormat('sv', { timeZone: 'UTC' });
  return dayFormat.format(time);
}

export function firstKeptDay(now: number): string {
  const [year = 0, month = 0] = dayOf(now).split('-').map(Number);
  const months = 12 * year + month - 1 - MONTHS_KEPT;
  return `${Math.floor(months / 12)}-${String((months % 12) + 1).padStart(2, '0')}-01`;
}

export function addTraffic(sums: Traffic, added: Traffic): void {
  for (const [id, row] of Object.entries(added)) sums[id] = row.map((count, at) => count + (sums[id]?.[at] ?? 0));
}

export function raisePeaks(peaks: StoredBytes, stored: StoredBytes): void {
  for (const [id, bytes] of Object.entries(stored)) peaks[id] = Math.max(peaks[id] ?? 0, bytes);
}

export class TotalsDocuments {
  readonly #byKey: ReadonlyMap<string, MetadataDocument>;
  readonly #storedKeys: readonly string[];

  constructor(documents: readonly MetadataDocument[]) {
    this.#byKey = new Map(documents.map((document) => [document.key, document]));
    this.#storedKeys = [...this.#byKey.keys()].filter((key) => key.startsWith('stored/')).sort();
  }

  /** `added` has, for each run of a node, the sequence of its latest batch that `traffic` includes. */
  trafficOn(day: string): { traffic: Traffic; added: Record<string, number> } {
    return JSON.parse(this.#byKey.get(`traffic/${day}`)?.json ?? '{"traffic":{},"added":{}}');
  }

  storedOn(day: string): StoredBytes {
    return JSON.parse(this.#byKey.get(this.#storedKeyOf(day))?.json ?? '{}');
  }

  /** Empty if an earlier attempt has added the batch. */
  trafficWrites(batch: TrafficBatch): DocumentWrite[] {
    const { traffic, added } = this.trafficOn(batch.day);
    if ((added[batch.run] ?? 0) >= batch.sequence) return [];
    addTraffic(traffic, batch.traffic);
    return [this.#write(`traffic/${batch.day}`, { traffic, added: { ...added, [batch.run]: batch.sequence } })];
  }

  /** Today's document keeps each app's peak. Tomorrow's has the latest measurement, with which that day will begin. */
  storedWrites(now: number, measured: StoredBytes): DocumentWrite[] {
    const [today, tomorrow] = [dayOf(now), dayOf(now + DAY_MS)];
    if (JSON.stringify(measured) === JSON.stringify(this.storedOn(tomorrow))) return [];
    const peaks = this.storedOn(today);
    raisePeaks(peaks, measured);
    return [this.#write(`stored/${today}`, peaks), this.#write(`stored/${tomorrow}`, measured)];
  }

  /** Deletes the days before {@link firstKeptDay}, except for the document whose stored bytes still apply on that day. */
  expiryWrites(now: number): DocumentWrite[] {
    const first = firstKeptDay(now);
    const expired = [...this.#byKey.keys()].filter((key) => key.slice(-first.length) < first);
    return expired.filter((key) => key !== this.#storedKeyOf(first)).map((key) => ({ key, json: null }));
  }

  #storedKeyOf(day: string): string {
    return this.#storedKeys.findLast((key) => key <= `stored/${day}`) ?? '';
  }

  #write(key: string, value: object): DocumentWrite {
    return { key, json: JSON.stringify(value), ifVersion: this.#byKey.get(key)?.version ?? 0 };
  }
}
