/**
 * Serves the requests about repeating messages, and turns their ticks into due messages. A tick's message and the time of
 * the next tick are logged in one step, so that a new leader neither repeats nor skips a tick.
 */

import type { Timer } from '../../runtime/actor.ts';
import { assert } from '../../src/base/assert.ts';
import { quoteShort } from '../../src/base/text.ts';
import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import type { Review } from '../../src/core/access/review.ts';
import { measureRecords } from '../../src/core/delivery/schedule/admission.ts';
import { type Repeat, type RepeatId, repeatBytes } from '../../src/core/delivery/schedule/repeats.ts';
import { storageRefusal } from '../../src/model/budgets/app-storage.ts';
import { stateRefusal } from '../../src/model/components/ownership.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionIndex } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { contentBytes, type MessageContent } from '../../src/model/message.ts';
import { alreadyExists } from '../../src/model/metadata/versions.ts';
import {
  type NextTick,
  REPEAT_HEADER,
  REPEAT_MESSAGE_BYTES_MAX,
  REPEATS_PER_PAGE_MAX,
  type RepeatTiming,
  repeatBytesMax,
} from '../../src/model/queues/repeat.ts';
import { HELD } from '../../src/model/queues/schedule.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { BatchBuilder, recordBytesMax } from '../../src/records/batch-builder.ts';
import { partitionOfKey } from '../../src/records/key-hash.ts';
import { textHeader } from '../../src/records/properties.ts';
import { type RecordHeader, Records } from '../../src/records/record.ts';
import type { RepeatReport, RepeatsReply } from '../../src/requests/calls/scheduling.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { noteRefusal } from '../delivery/refusals.ts';
import { partitionAt } from '../requests/topics.ts';
import type { Dispatcher } from './dispatcher.ts';
import { enterMessages } from './intake.ts';
import type { PayloadLog } from './payload-log.ts';
import type { Tenure } from './tenure.ts';

type Outcome = Result<RepeatsReply>;

/** Memory for the definitions of one scheduler: about 7,000 with small messages. */
const BYTES_MAX = 16 * MIB;
/** Limits on a page of a listing, and on the ticks of one payload batch. */
const BATCH_BYTES = 128 * KIB;
const TICKS_PER_BATCH = 16;
const PARALLEL_BATCHES = 32;
/** Timers are monotonic, so they must wake this often to notice that the machine has slept. */
const SLEEP_MS_MAX = 1_000;
/** Bounds how often all definitions are scanned. */
const SLEEP_MS_MIN = 10;
const RETRY_MS = 500;

export class Repeater {
  readonly #tenure: Tenure;
  readonly #payloads: PayloadLog;
  readonly #dispatcher: Dispatcher;
  readonly #compiled = new WeakMap<RepeatTiming, Result<NextTick>>();
  /** Those that are being fired, or wait for a retry. */
  readonly #busy = new WeakSet<Repeat>();
  /** Latest first. */
  #due: Repeat[] = [];
  #firing = 0;
  #timer: Timer | undefined;

  constructor(tenure: Tenure, payloads: PayloadLog, dispatcher: Dispatcher) {
    this.#tenure = tenure;
    this.#payloads = payloads;
    this.#dispatcher = dispatcher;
  }

  start(): void {
    this.realign(0);
    this.#scan();
  }

  put(ask: RequestOf<'repeat'>, topic: Topic): Outcome {
    const { schedule, services } = this.#tenure;
    const { call, name, partition, batch, delegation, ifVersion, topic: _, ...timing } = ask;
    const content = this.#admit(ask, topic);
    if (!content.ok) return content;
    const next = this.#compile(timing);
    if (!next.ok) return next;
    const current = schedule.repeats.get(ask);
    if (current && ifVersion) return { ok: false, fault: alreadyExists(`repeating message ${quoteShort(name)}`) };
    const nextAt = current && isSameTiming(current.timing, timing) ? current.nextAt : next.value(this.#tenure.now);
    if (nextAt === null)
      return failed('INVALID_REQUEST', `cron ${quoteShort(timing.cron ?? '')} matches no future time`);
    const repeat: Repeat = {
      type: 'repeat',
      topic: topic.id,
      name,
      timing,
      content: content.value,
      nextAt,
      ticks: current?.ticks ?? 0,
      ...(partition !== undefined && { partition }),
      ...(delegation && { delegation }),
    };
    const refusal = this.#checkOwner(repeat, current, topic) ?? this.#checkMemory(repeat, current);
    if (refusal !== null) return { ok: false, fault: refusal };
    services.log.propose(repeat);
    this.#scanAfter(0);
    return ok({ call, nextAt });
  }

  remove({ call, topic, name, validateOnly }: RequestOf<'removeRepeat'>): Outcome {
    if (this.#tenure.schedule.repeats.get({ topic, name }) === undefined)
      return {
        ok: false,
        fault: {
          ...fault('UNKNOWN_SCHEDULED', `the topic has no repeating message named ${quoteShort(name)}`),
          hint: 'List the repeating messages to see their names.',
        },
      };
    if (!validateOnly) this.#remove({ topic, name });
    return ok({ call });
  }

  list({ call, after = '' }: RequestOf<'listRepeats'>, topic: Topic): Outcome {
    const later = this.#tenure.schedule.repeats.all().filter((one) => one.topic === topic.id && one.name > after);
    const repeats: RepeatReport[] = [];
    let bytes = 0;
    for (const repeat of later.sort((one, other) => (one.name < other.name ? -1 : 1))) {
      const { name, timing, content, partition, nextAt, ticks } = repeat;
      const refusal = (this.#obstacle(repeat, topic) ?? this.#denial(repeat, topic))?.message;
      const optional = { ...(partition !== undefined && { partition }), ...(refusal && { refusal }) };
      bytes += contentBytes(content);
      if (repeats.push({ name, ...timing, ...content, nextAt, ticks, ...optional }) === REPEATS_PER_PAGE_MAX) break;
      if (bytes >= BATCH_BYTES) break;
    }
    return ok({ call, repeats });
  }

  removeAllOf(user: string): void {
    for (const repeat of this.#tenure.schedule.repeats.all())
      if (repeat.delegation?.runAs.user === user) this.#remove(repeat);
  }

  review(review: Review): void {
    const { schedule, services } = this.#tenure;
    for (const repeat of schedule.repeats.all()) {
      const topic = services.client.topics.get(repeat.topic);
      if (topic === undefined) continue;
      const rights = [onTopic('write', topic.name)];
      const runAs = review.visit('delayed', topic.name, repeat.delegation?.runAs, rights);
      if (runAs !== undefined) services.log.propose({ ...repeat, delegation: { runAs, rights } });
    }
  }

  /**
   * After a step of the clock, an interval keeps its remaining time, and a cron tick keeps its date. A next tick that
   * is more than two ticks away stems from a clock that was ahead. So does a first cron tick that is not the next match.
   */
  realign(shiftMs: number): void {
    const now = this.#tenure.now;
    for (const repeat of this.#tenure.schedule.repeats.all()) {
      const next = this.#compile(repeat.timing);
      if (!next.ok) continue;
      let { nextAt } = repeat;
      if (repeat.timing.everyMs !== undefined) nextAt += shiftMs;
      const first = next.value(now) ?? Infinity;
      const isNewCron = repeat.timing.cron !== undefined && repeat.ticks === 0;
      if (first < nextAt && (isNewCron || (next.value(first) ?? Infinity) < nextAt)) nextAt = first;
      if (nextAt !== repeat.nextAt) this.#advance(repeat, nextAt, 0);
    }
  }

  /** Removes the repeating messages of deleted topics. */
  dropDeleted(): void {
    const { repeats } = this.#tenure.schedule;
    for (const topic of new Set(repeats.all().map((repeat) => repeat.topic)))
      this.#tenure.lookUp(topic, (found) => {
        if (!found.ok && !this.#tenure.awaitsUndo(topic))
          for (const repeat of repeats.all()) if (repeat.topic === topic) this.#remove(repeat);
      });
  }

  #remove({ topic, name }: RepeatId): void {
    this.#tenure.services.log.propose({ type: 'repeatRemoved', topic, name });
  }

  // ---- admission

  #admit({ batch, partition }: RequestOf<'repeat'>, topic: Topic): Result<MessageContent> {
    const owned = stateRefusal(this.#tenure.services.client.metadata.documents, topic.name);
    if (owned !== null) return { ok: false, fault: owned };
    const bytesMax = repeatBytesMax(topic.settings);
    if (batch.length > bytesMax) return { ok: false, fault: tooLarge(batch.length, bytesMax) };
    const place = partitionAt(topic, { topic: topic.id, partition: partition ?? id(0) });
    const sizes = place.ok
      ? measureRecords(batch, 1, topic, this.#tenure.services.crc32c, this.#tenure.services.context.now())
      : place;
    if (!sizes.ok) return sizes;
    const copy = new Uint8Array(batch);
    const records = new Records(copy, copy.subarray(BATCH_HEADER_BYTES));
    records.next();
    return ok({ key: records.key, value: records.value, headers: records.headers });
  }

  /** Replacing another user's message removes it, so it takes the same right. */
  #checkOwner({ delegation }: Repeat, current: Repeat | undefined, topic: Topic): Fault | null {
    const owner = current?.delegation?.runAs.user;
    if (delegation === undefined || owner === undefined || owner === delegation.runAs.user) return null;
    const denied = denyIndirect(this.#tenure.services.security, delegation.runAs, [onTopic('delete', topic.name)]);
    return denied && { ...denied, message: `another user has a repeating message of this name: ${denied.message}` };
  }

  #checkMemory(repeat: Repeat, current: Repeat | undefined): Fault | null {
    const { schedule, services } = this.#tenure;
    const { bytes, bytesByUser } = schedule.repeats;
    const runAs = repeat.delegation?.runAs;
    const freed = current === undefined ? 0 : repeatBytes(current);
    if (bytes - freed + repeatBytes(repeat) > BYTES_MAX)
      return {
        ...fault('SCHEDULER_FULL', `the scheduler's repeating messages have reached their limit of ${BYTES_MAX} bytes`),
        hint: 'Remove repeating messages.',
      };
    if (!services.budget.fits(repeatBytes(repeat) - freed))
      return services.budget.refusal('SCHEDULER_FULL', 'the repeating message');
    const added = repeatBytes(repeat) - (current?.delegation?.runAs.user === runAs?.user ? freed : 0);
    const budget = {
      name: 'repeatingMessages',
      size: BYTES_MAX,
      used: bytes,
      room: services.budget.freeBytes,
    } as const;
    return bytesByUser.check(runAs && services.security.allowance(runAs), added, budget);
  }

  #compile(timing: RepeatTiming): Result<NextTick> {
    const { cron, timeZone, everyMs } = timing;
    if (everyMs !== undefined && cron === undefined && timeZone === undefined) return ok((after) => after + everyMs);
    if (cron === undefined || everyMs !== undefined)
      return failed('INVALID_REQUEST', 'give either cron, with an optional timeZone, or everyMs');
    const compiled = this.#compiled.get(timing) ?? this.#tenure.services.compileCron(cron, timeZone ?? 'UTC');
    this.#compiled.set(timing, compiled);
    return compiled;
  }

  // ---- ticks

  #scanAfter(ms: number): void {
    this.#timer?.cancel();
    this.#timer = this.#tenure.after(ms, () => this.#scan());
  }

  #scan(): void {
    const now = this.#tenure.now;
    const all = this.#tenure.schedule.repeats.all();
    if (all.length === 0) return;
    const live = all.filter(({ topic }) => !this.#tenure.services.client.metadata.isKept(topic));
    this.#due = live.filter(({ nextAt }) => nextAt <= now).sort((one, other) => other.nextAt - one.nextAt);
    this.#fireDue();
    const nextAt = live.reduce((first, one) => Math.min(first, this.#busy.has(one) ? Infinity : one.nextAt), Infinity);
    this.#scanAfter(this.#due.length > 0 ? SLEEP_MS_MAX : Math.min(nextAt - now, SLEEP_MS_MAX));
  }

  #fireDue(): void {
    while (this.#firing < PARALLEL_BATCHES && this.#due.length > 0) {
      const repeat = this.#due.pop() as Repeat;
      if (this.#busy.has(repeat) || !this.#isCurrent(repeat)) continue;
      this.#busy.add(repeat);
      this.#firing++;
      // A turn of its own keeps the stack flat and the shard responsive.
      this.#tenure.after(0, () => this.#fire(repeat, () => this.#fired(repeat)));
    }
  }

  #fired(repeat: Repeat): void {
    this.#firing--;
    if (this.#isCurrent(repeat)) this.#tenure.after(RETRY_MS, () => this.#busy.delete(repeat));
    this.#fireDue();
    if (this.#firing === 0) this.#scanAfter(SLEEP_MS_MIN);
  }

  #isCurrent(repeat: Repeat): boolean {
    return this.#tenure.schedule.repeats.get(repeat) === repeat;
  }

  #fire(repeat: Repeat, done: () => void): void {
    const { context, crc32c } = this.#tenure.services;
    this.#tenure.lookUp(repeat.topic, (topic) => {
      const next = this.#compile(repeat.timing);
      if (!topic.ok && this.#isCurrent(repeat) && !this.#tenure.awaitsUndo(repeat.topic)) this.#remove(repeat);
      if (!topic.ok || !next.ok || !this.#isCurrent(repeat) || this.#obstacle(repeat, topic.value)) return done();
      const [steppedTo = 0] = context.time.steps.at(-1) ?? [];
      const { times, nextAt } = dueTicks(repeat, next.value, this.#tenure.now, steppedTo);
      const denied = this.#denial(repeat, topic.value);
      if (denied !== null) {
        noteRefusal(context, 'delayed', topic.value.name, denied);
        this.#advance(repeat, nextAt, 0);
        return done();
      }
      const { key, value } = repeat.content;
      const builder = new BatchBuilder(0);
      for (const time of times) builder.add(time, key, value, headersOf(repeat, time));
      const batch = builder.finish(crc32c);
      this.#tenure.services.client.writes.charge(repeat.delegation?.runAs.user, batch.length);
      this.#payloads.append(batch, (base) => {
        if (base.ok && this.#isCurrent(repeat)) {
          const size = sizeOf(repeat);
          const messages = times.map((deliverAt, index) => ({ deliverAt, offset: base.value + index, size }));
          enterMessages(
            this.#tenure,
            this.#dispatcher,
            { ...repeat, partition: partitionOf(repeat, topic.value) },
            messages,
          );
          this.#advance(repeat, nextAt, times.length);
        }
        done();
      });
    });
  }

  #advance(repeat: Repeat, nextAt: number | null, sent: number): void {
    assert(this.#isCurrent(repeat), 'a tick must fire once');
    const { topic, name, ticks } = repeat;
    const { log, context } = this.#tenure.services;
    context.count('repeat_ticks', sent);
    if (nextAt === null) this.#remove({ topic, name });
    else log.propose({ type: 'repeatTicked', topic, name, nextAt, ticks: ticks + sent });
  }

  /** Ticks wait for these faults to clear, as they do during an outage. */
  #obstacle(repeat: Repeat, topic: Topic): Fault | null {
    const { schedule, services } = this.#tenure;
    const next = this.#compile(repeat.timing);
    if (!next.ok) return next.fault;
    if (schedule.count >= services.limits.messagesMax) return fault('SCHEDULER_FULL', 'the scheduler is full');
    if (!schedule.charge.mayGrow(1)) return services.budget.refusal('SCHEDULER_FULL', 'another tick');
    if (services.client.writes.isWaiting(repeat.delegation?.runAs.user))
      return fault('OVERLOADED', 'the sender is over its produce quota');
    if (sizeOf(repeat) > topic.settings.batchBytesMax - BATCH_HEADER_BYTES)
      return fault('BATCH_TOO_LARGE', `the message exceeds the batchBytesMax of ${topic.name}`);
    return (
      storageRefusal(services.client.metadata.documents, topic.name) ??
      denyIndirect(services.security, undefined, [onTopic('write', topic.name)])
    );
  }

  /** Ticks are skipped while the sender lacks its right. */
  #denial({ delegation }: Repeat, topic: Topic): Fault | null {
    return denyIndirect(this.#tenure.services.security, delegation?.runAs, [onTopic('write', topic.name)]);
  }
}

const tooLarge = (bytes: number, bytesMax: number): Fault => ({
  ...fault('BATCH_TOO_LARGE', `a repeating message has ${bytes} bytes; the limit is ${bytesMax}`),
  ...(bytes > REPEAT_MESSAGE_BYTES_MAX && {
    hint: `No setting allows more than ${REPEAT_MESSAGE_BYTES_MAX} bytes. Store the data elsewhere, and repeat a reference to it.`,
  }),
});

const isSameTiming = (one: RepeatTiming, other: RepeatTiming): boolean =>
  one.cron === other.cron && one.everyMs === other.everyMs && (one.timeZone ?? 'UTC') === (other.timeZone ?? 'UTC');

const headersOf = ({ content, name }: Repeat, time: number): RecordHeader[] => [
  ...content.headers,
  textHeader(REPEAT_HEADER.name, name),
  textHeader(REPEAT_HEADER.tick, time),
];

const sizeOf = (repeat: Repeat): number =>
  recordBytesMax(repeat.content.key, repeat.content.value, headersOf(repeat, HELD));

function partitionOf({ partition, content: { key }, ticks }: Repeat, { partitions }: Topic): PartitionIndex {
  return partition ?? id(key === null ? ticks % partitions.length : partitionOfKey(key, partitions.length));
}

/**
 * The first due tick also stands for the others that are older than `catchUpMs`, and for cron ticks that a step has skipped.
 * @param steppedTo where the clock's latest forward step ended.
 */
function dueTicks(
  repeat: Repeat,
  next: NextTick,
  now: number,
  steppedTo: number,
): { times: number[]; nextAt: number | null } {
  const { everyMs, catchUpMs } = repeat.timing;
  const countMax = Math.min(TICKS_PER_BATCH, Math.ceil(BATCH_BYTES / sizeOf(repeat)));
  const times: number[] = [];
  let nextAt: number | null = repeat.nextAt;
  do {
    const tick: number = nextAt;
    const from = Math.max(tick, now - catchUpMs, everyMs === undefined ? Math.min(steppedTo, now) : 0);
    times.push(tick);
    nextAt = next(everyMs === undefined ? from : from - ((from - tick) % everyMs));
  } while (nextAt !== null && nextAt <= now && times.length < countMax);
  return { times, nextAt };
}
