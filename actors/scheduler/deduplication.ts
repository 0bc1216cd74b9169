/** Finds the duplicates in a request, and keeps the open deduplication windows within their memory limit. */
import { type SeenRow, seenBytes } from '../../src/core/delivery/schedule/seen-ids.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { MIB } from '../../src/model/limits.ts';
import type { ScheduleHandle } from '../../src/model/queues/schedule.ts';
import { showTime } from '../../src/model/units.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { Tenure } from './tenure.ts';

/** The ids may take this much memory per message of `scheduler.messagesMax`, and always the minimum. */
const BYTES_PER_MESSAGE = 24;
const BYTES_MIN = MIB;
/** Expiring visits every id, so a full scheduler must not do it for each request. */
const EXPIRE_INTERVAL_MS = 1_000;
const EXPIRED_PER_STEP = 20_000;

export class Deduplication {
  readonly #tenure: Tenure;
  #expiredAt = -Infinity;

  constructor(tenure: Tenure) {
    this.#tenure = tenure;
  }

  /** Tells for each message whether its id is in an open window, or earlier in the request. */
  duplicates({ topic, ids }: RequestOf<'schedule'>): boolean[] | undefined {
    if (ids === undefined) return undefined;
    const now = this.#tenure.now;
    const earlier = new Set<string>();
    return ids.map(
      ({ id }) =>
        earlier.size === earlier.add(id).size || this.#tenure.schedule.seen.original(topic, id, now) !== undefined,
    );
  }

  /** An open window is never closed early, so a full scheduler refuses new ids. */
  refusal(ask: RequestOf<'schedule'>): Fault | null {
    const { ids, times, delegation } = ask;
    if (ids === undefined) return null;
    const { delayMsMax, messagesMax } = this.#tenure.services.limits;
    if (ids.length !== times.length)
      return fault('INVALID_REQUEST', `ids has ${ids.length} entries; expected one per record`);
    const windowMs = Math.max(...ids.map((one) => one.windowMs));
    if (windowMs > delayMsMax)
      return fault(
        'DELAY_TOO_LONG',
        `the deduplication window is ${showTime(windowMs)}; the limit is ${showTime(delayMsMax)}`,
      );
    const { schedule, services } = this.#tenure;
    const duplicates = this.duplicates(ask);
    const added = ids.reduce((sum, { id }, index) => sum + (duplicates?.[index] ? 0 : seenBytes(id)), 0);
    const size = Math.max(BYTES_MIN, BYTES_PER_MESSAGE * messagesMax);
    const check = (): Fault | null =>
      schedule.seen.bytes + added > size
        ? {
            ...fault('SCHEDULER_FULL', `the open deduplication windows have reached their limit of ${size} bytes`),
            hint: 'Use shorter windows, or raise memory or scheduler.messagesMax.',
          }
        : schedule.seen.bytesByUser.check(delegation && services.security.allowance(delegation.runAs), added, {
            name: 'deduplicationIds',
            size,
            used: schedule.seen.bytes,
            room: services.budget.freeBytes,
          });
    if (added === 0 || check() === null) return null;
    this.expire();
    return check();
  }

  /** Opens the windows of the messages that were accepted. */
  remember({ topic, ids = [], delegation }: RequestOf<'schedule'>, handles: readonly (ScheduleHandle | null)[]): void {
    if (ids.length === 0) return;
    const now = this.#tenure.now;
    const rows = ids.flatMap(({ id, windowMs }, index): SeenRow[] => {
      const handle = handles[index];
      return handle ? [[id, now + windowMs, handle.partition, handle.deliverAt, handle.id]] : [];
    });
    const { log, context } = this.#tenure.services;
    if (rows.length > 0)
      log.propose({ type: 'idsSeen', topic, rows, ...(delegation && { user: delegation.runAs.user }) });
    context.count('duplicates_dropped', ids.length - rows.length);
  }

  /** The handle of the message that a duplicate repeats. If its window has just ended, the handle names no message. */
  originalOf({ topic, partition, ids }: RequestOf<'schedule'>, index: number): ScheduleHandle {
    return (
      this.#tenure.schedule.seen.original(topic, ids?.[index]?.id ?? '', 0) ?? {
        topic,
        partition,
        deliverAt: 0,
        id: 2 ** 48 - 1,
      }
    );
  }

  expire(): void {
    const { schedule, services } = this.#tenure;
    const monotonic = services.context.monotonic();
    if (schedule.seen.nextExpiry > this.#tenure.now || monotonic < this.#expiredAt + EXPIRE_INTERVAL_MS) return;
    this.#expiredAt = monotonic;
    this.#expireBy(this.#tenure.now);
  }

  #expireBy(now: number): void {
    const { schedule, services } = this.#tenure;
    services.log.propose({ type: 'idsExpired', now, countMax: EXPIRED_PER_STEP });
    if (schedule.seen.nextExpiry <= now) this.#tenure.whenCommitted(() => this.#expireBy(now));
  }
}
