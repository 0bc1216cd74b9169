/**
 * The queue coordinator extension that sums the RocketMQ traffic of all nodes, for the rates that RocketMQ's tools show.
 * As in RocketMQ, the counts are kept only in memory.
 */
import type { Address } from '../../runtime/actor.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { id, type TopicId } from '../../src/model/ids.ts';
import type { ExtensionHost, QueueExtension } from '../queue-coordinator/extension.ts';
import type { Counts, Period, StatisticsCommand, StatisticsKey } from './contract.ts';

const HOUR_MS = 3_600_000;
/** The width and number of slots: 10 minutes, one hour and two days. */
const RESOLUTIONS = [
  [10_000, 61],
  [300_000, 13],
  [HOUR_MS, 49],
] as const;
const KEPT_MS = 48 * HOUR_MS;
const SERIES_MAX = 10_000;
const SERIES_MIN = 16;
/** With the longest key. */
const SERIES_BYTES = 6_000;
/** Statistics make way for other state. */
const FREE_MEMORY_SHARE = 1 / 4;
const TRIM_MS = 5_000;
/** A slot holds its number and the three counts. */
const SLOT_VALUES = 4;

const NOTHING: Readonly<Counts> = { messages: 0, bytes: 0, requests: 0 };

export class Series {
  readonly #rings = RESOLUTIONS.map(([slotMs, slots]) => ({
    slotMs,
    slots,
    values: new Float64Array(slots * SLOT_VALUES),
  }));
  readonly #total = { ...NOTHING };
  changedAt = 0;

  add(now: number, { messages, bytes, requests }: Counts): void {
    this.changedAt = now;
    this.#total.messages += messages;
    this.#total.bytes += bytes;
    this.#total.requests += requests;
    for (const { slotMs, slots, values } of this.#rings) {
      const slot = Math.floor(now / slotMs);
      const at = (slot % slots) * SLOT_VALUES;
      const [, ...before] = values[at] === slot ? values.subarray(at, at + SLOT_VALUES) : [];
      values.set([slot, ...[messages, bytes, requests].map((count, index) => count + (before[index] ?? 0))], at);
    }
  }

  read(now: number, periodMs: number): Period {
    const ring = this.#rings.find(({ slotMs, slots }) => periodMs <= slotMs * (slots - 1)) ?? this.#rings.at(-1);
    const { slotMs = 1, values = [] } = ring ?? {};
    const first = Math.floor((now - periodMs) / slotMs);
    const period = { ...NOTHING, ms: Math.max(1, now - first * slotMs), total: { ...this.#total } };
    for (let at = 0; at < values.length; at += SLOT_VALUES) {
      if ((values[at] as number) < first) continue;
      period.messages += values[at + 1] as number;
      period.bytes += values[at + 2] as number;
      period.requests += values[at + 3] as number;
    }
    return period;
  }
}

export class RocketmqStatistics implements QueueExtension<never, StatisticsCommand> {
  readonly #host: ExtensionHost;
  /** The series that changed longest ago comes first. */
  readonly #series = new Map<StatisticsKey, Series>();
  #isTrimDue = false;

  constructor(host: ExtensionHost) {
    this.#host = host;
  }

  apply(): void {
    // Nothing is logged.
  }

  snapshot(): never[] {
    return [];
  }

  command(command: StatisticsCommand, _from: Address, respond: (result: Result<unknown>) => void): void {
    const now = this.#host.context.now();
    if (command.type === 'read') {
      const empty = new Series();
      const read = (key: StatisticsKey) =>
        command.periodsMs.map((ms) => (this.#series.get(key) ?? empty).read(now, ms));
      respond(ok(command.keys.map(read)));
      return;
    }
    for (const [key, counts] of command.counts) {
      const kind = key.slice(0, 4);
      if (kind === 'put ' || kind === 'get ') this.#add(kind === 'put ' ? 'put' : 'get', now, counts);
      this.#add(key, now, counts);
    }
    this.#trim();
    respond(ok(null));
  }

  topicsChanged(): void {
    for (const key of this.#series.keys()) {
      const topic = key.split(' ')[1];
      if (topic === undefined || this.#host.init.metadata.storedTopic(id<TopicId>(Number(topic))) !== undefined)
        continue;
      this.#series.delete(key);
      this.#host.charge(-SERIES_BYTES);
    }
  }

  #trim(): void {
    const now = this.#host.context.now();
    for (const [key, { changedAt }] of this.#series) {
      const fitting = Math.min(SERIES_MAX, (FREE_MEMORY_SHARE * this.#host.budget.freeBytes) / SERIES_BYTES);
      if (changedAt > now - KEPT_MS && this.#series.size <= Math.max(SERIES_MIN, fitting)) break;
      this.#series.delete(key);
      this.#host.charge(-SERIES_BYTES);
    }
    if (this.#isTrimDue || this.#series.size <= SERIES_MIN) return;
    this.#isTrimDue = true;
    this.#host.after(TRIM_MS, () => {
      this.#isTrimDue = false;
      this.#trim();
    });
  }

  #add(key: StatisticsKey, now: number, counts: Counts): void {
    const known = this.#series.get(key);
    if (known === undefined) this.#host.charge(SERIES_BYTES);
    const series = known ?? new Series();
    this.#series.delete(key);
    this.#series.set(key, series);
    series.add(now, counts);
    if (known === undefined) this.#trim();
  }
}
