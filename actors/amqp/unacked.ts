/** A channel's delivery tags, and the queue positions that they stand for. */
import { assert } from '../../src/base/assert.ts';
import { AmqpError } from '../../src/protocols/amqp/errors.ts';
import type { DeliveryOrigin } from './contract.ts';

export interface Unacked {
  readonly tag: number;
  readonly origin: DeliveryOrigin;
  readonly position: number;
  /** When the channel is closed for the missing ack, in monotonic ms; may be infinite. */
  readonly deadline: number;
}

export class UnackedDeliveries {
  /** In the order of their tags. */
  #byTag = new Map<number, Unacked>();

  get size(): number {
    return this.#byTag.size;
  }

  get earliestDeadline(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { deadline } of this.#byTag.values()) earliest = Math.min(earliest, deadline);
    return earliest;
  }

  values(): Iterable<Unacked> {
    return this.#byTag.values();
  }

  add(delivery: Unacked): void {
    assert(!this.#byTag.has(delivery.tag), 'a delivery tag is used twice');
    this.#byTag.set(delivery.tag, delivery);
  }

  /** Removes one delivery or, with `multiple`, all up to it. Tag 0 then stands for the latest. */
  take(tag: number, multiple: boolean): Unacked[] {
    const last = this.#byTag.get(tag);
    if (last === undefined && !(multiple && tag === 0))
      throw new AmqpError('PRECONDITION_FAILED', `unknown delivery tag ${tag}`);
    const taken: Unacked[] = [];
    for (const delivery of multiple ? this.#byTag.values() : [last as Unacked]) {
      this.#byTag.delete(delivery.tag);
      taken.push(delivery);
      if (delivery === last) break;
    }
    return taken;
  }

  /** Undoes {@link take}. */
  restore(deliveries: readonly Unacked[]): void {
    if (deliveries.length === 0) return;
    const all = [...this.#byTag.values(), ...deliveries].sort((a, b) => a.tag - b.tag);
    this.#byTag = new Map(all.map((delivery) => [delivery.tag, delivery]));
  }
}

/** The number of unacked deliveries, by consumer or by queue. */
export class UnackedCounts {
  #counts: Map<number, number> | null = null;
  total = 0;

  of(key: number): number {
    return this.#counts?.get(key) ?? 0;
  }

  add(key: number, change: number): void {
    const count = this.of(key) + change;
    this.total += change;
    this.#counts ??= new Map();
    if (count > 0) this.#counts.set(key, count);
    else this.#counts.delete(key);
  }

  list(): [key: number, count: number][] {
    return [...(this.#counts ?? [])];
  }
}
