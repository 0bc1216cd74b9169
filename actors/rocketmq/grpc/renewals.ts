/** Keeps extending the leases of a connected push consumer, which expects the broker to do that. */
import type { Delivery } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import type { Receipt } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { allSettled, attempt, run } from '../outcomes.ts';
import { receiptOf, settle } from '../popping.ts';
import type { Session } from '../session.ts';

export const RENEWED_LEASE_MS = 30_000;
const RENEW_MS = 10_000;
/** A message whose handler hangs is delivered again after this time. */
const HELD_MS_MAX = 3 * 3_600_000;
const ENTRY_BYTES = 512;

interface Held {
  readonly caller: Caller;
  readonly group: string;
  readonly topic: Topic;
  readonly receipt: Receipt;
}

const keyOf = (group: string, topic: Topic, { partition, offset, leaseId }: Receipt): string =>
  `${group} ${topic.id} ${partition} ${offset} ${leaseId}`;

export class Renewals {
  readonly #session: Session;
  readonly #held = new Map<string, Held>();
  #running = false;

  constructor(session: Session) {
    this.#session = session;
  }

  get size(): number {
    return this.#held.size;
  }

  /** If memory is short, the lease simply ends on time. */
  add(caller: Caller, group: string, topic: Topic, delivery: Delivery): void {
    if (!this.#session.reserve(ENTRY_BYTES)) return;
    this.#held.set(keyOf(group, topic, delivery), { caller, group, topic, receipt: receiptOf(delivery) });
    if (!this.#running) run(this.#renewAll());
  }

  remove(group: string, topic: Topic, receipt: Receipt): void {
    if (this.#held.delete(keyOf(group, topic, receipt))) this.#session.release(ENTRY_BYTES);
  }

  /** The leases are left to end, because a terminating client still finishes the messages that it has. */
  removeGroup(name: string): void {
    for (const { group, topic, receipt } of this.#held.values()) if (group === name) this.remove(group, topic, receipt);
  }

  *#renewAll(): Task {
    this.#running = true;
    while (this.#held.size > 0) {
      yield* this.#session.sleep(RENEW_MS);
      yield* allSettled([...this.#held.values()].map((held) => this.#renew(held)));
    }
    this.#running = false;
  }

  *#renew({ caller, group, topic, receipt }: Held): Task {
    const outcome = yield* attempt(
      settle(caller, group, topic, receipt, { action: 'extend', delayMs: RENEWED_LEASE_MS }),
    );
    const isLost = outcome instanceof RocketmqError && outcome.kind !== 'unavailable' && outcome.kind !== 'busy';
    if (isLost || caller.session.connection.context.time.expiryTime(HELD_MS_MAX) - receipt.leaseId > HELD_MS_MAX)
      this.remove(group, topic, receipt);
  }
}
