/**
 * Share sessions (KIP-932): the partitions that a member fetches from this node, and the epoch of its next request. A
 * session belongs to the member, which may use it from any connection. It is kept for certain while the connection that
 * last fetched with it is open, and afterwards for as long as there is room.
 */

import type { Allowance } from '../../model/access/access.ts';
import { HeapBudget } from '../../model/budgets/heap-account.ts';
import { HeapCharge } from '../../model/budgets/heap-charge.ts';
import type { Fault } from '../../model/faults.ts';
import { CLOSE_SESSION, OPEN_SESSION, type SessionOutcome, type SessionStep } from '../../model/groups/share-group.ts';
import { PARTITIONS_PER_REQUEST_MAX } from '../../model/limits.ts';

type TopicPartition = SessionStep['add'][number];

interface Session {
  readonly key: string;
  readonly id: number;
  /** The user who opened it, and whose share it counts against. */
  readonly user: string | undefined;
  readonly places: Map<string, TopicPartition>;
  epoch: number;
  /** The connection that last fetched with it; null once that has closed or turned to another session. */
  holder: string | null;
}

const EPOCH_MAX = 2 ** 31 - 1;
/** Limits the sessions without a holder to about 3 MiB. A partition weighs 1. */
const ORPHANS_WEIGHT_MAX = 20_000;
const SESSION_WEIGHT = 10;
const SESSION_BYTES = 700;
const PARTITION_BYTES = 180;
/** The sessions without a holder make way once they take this part of the free memory. */
const ORPHANS_SHARE = 1 / 32;

const bytesOf = (key: string, places: number): number => SESSION_BYTES + 2 * key.length + PARTITION_BYTES * places;

const keyOf = ({ topic, partition }: TopicPartition): string => `${topic}/${partition}`;

export class ShareSessions {
  readonly charge: HeapCharge;
  readonly #budget: HeapBudget;
  readonly #sessions = new Map<string, Session>();
  readonly #byHolder = new Map<string, Session>();
  /** The sessions without a holder and their weights, oldest first. */
  readonly #orphans = new Map<Session, number>();
  #orphansWeight = 0;
  #nextId: number;

  /** @param firstId must exceed the ids from before a restart. */
  constructor(firstId = 0, budget = new HeapBudget()) {
    this.#budget = budget;
    this.charge = new HeapCharge(budget);
    this.#nextId = firstId;
  }

  get size(): number {
    return this.#sessions.size;
  }

  holds(connection: string): boolean {
    return this.#byHolder.has(connection);
  }

  /** Call before a step. Returns a fault if there is no memory for what it adds. */
  admit({ group, member, epoch, add }: SessionStep, allowance?: Allowance): Fault | null {
    if (epoch === CLOSE_SESSION || (epoch !== OPEN_SESSION && add.length === 0)) return null;
    const key = JSON.stringify([group, member]);
    const known = this.#sessions.get(key);
    const added = add.filter((topicPartition) => !known?.places.has(keyOf(topicPartition))).length;
    this.#trimOrphans();
    const bytes = known === undefined ? bytesOf(key, added) : PARTITION_BYTES * added;
    if (!this.charge.mayGrow(bytes)) return this.#budget.refusal('OVERLOADED', 'the share session');
    return this.#budget.checkRequests(allowance, bytes);
  }

  /** Opens, advances or closes the member's session. */
  step(
    { group, member, epoch, fetches, add, forget, verifies }: SessionStep,
    connection: string,
    user?: string,
  ): SessionOutcome {
    const key = JSON.stringify([group, member]);
    const known = this.#sessions.get(key);
    if (verifies !== undefined)
      return known?.id === verifies ? { places: [...known.places.values()] } : { error: 'not found' };
    const dropped = epoch === OPEN_SESSION ? [...(known?.places.values() ?? [])] : [];
    if (epoch === OPEN_SESSION) {
      this.#remove(known);
      this.#sessions.set(key, { key, id: this.#nextId++, user, places: new Map(), epoch, holder: null });
      this.#note(user, bytesOf(key, 0));
    }
    const session = this.#sessions.get(key);
    if (session === undefined) return { error: 'not found' };
    if (epoch !== CLOSE_SESSION && epoch !== session.epoch) return { error: 'wrong epoch', expected: session.epoch };
    session.epoch = (session.epoch % EPOCH_MAX) + 1;
    const { size } = session.places;
    for (const topicPartition of add) session.places.set(keyOf(topicPartition), topicPartition);
    for (const topicPartition of forget) if (session.places.delete(keyOf(topicPartition))) dropped.push(topicPartition);
    this.#note(session.user, PARTITION_BYTES * (session.places.size - size));
    const isTooLarge = session.places.size > PARTITIONS_PER_REQUEST_MAX;
    if (isTooLarge || epoch === CLOSE_SESSION) {
      this.#remove(session);
      return isTooLarge ? { error: 'too large' } : { places: [...session.places.values()] };
    }
    if (!fetches) return { places: [] };
    this.#hold(session, connection);
    return { places: rotate(session.places), id: session.id, dropped };
  }

  disconnected(connection: string): void {
    const session = this.#byHolder.get(connection);
    if (session === undefined) return;
    this.#release(session);
    const weight = SESSION_WEIGHT + session.places.size;
    this.#orphans.set(session, weight);
    this.#orphansWeight += weight;
    this.#trimOrphans();
  }

  /** Drops all sessions, and frees their memory. */
  clear(): void {
    for (const session of this.#sessions.values()) this.#remove(session);
  }

  #trimOrphans(): void {
    const weightMax = Math.min(ORPHANS_WEIGHT_MAX, (ORPHANS_SHARE * this.#budget.freeBytes) / PARTITION_BYTES);
    for (const oldest of this.#orphans.keys()) {
      if (this.#orphansWeight <= weightMax) break;
      this.#remove(oldest);
    }
  }

  #hold(session: Session, connection: string): void {
    if (session.holder === connection) return;
    this.#release(session);
    this.disconnected(connection);
    session.holder = connection;
    this.#byHolder.set(connection, session);
  }

  /** Leaves the session neither held nor among the orphans. */
  #release(session: Session): void {
    if (session.holder !== null) this.#byHolder.delete(session.holder);
    session.holder = null;
    this.#orphansWeight -= this.#orphans.get(session) ?? 0;
    this.#orphans.delete(session);
  }

  #remove(session: Session | undefined): void {
    if (session === undefined) return;
    this.#release(session);
    this.#sessions.delete(session.key);
    this.#note(session.user, -bytesOf(session.key, session.places.size));
  }

  #note(user: string | undefined, bytes: number): void {
    this.charge.add(bytes);
    this.#budget.attribute(user, bytes);
  }
}

/** Returns the partitions and moves the first to the end, so that each gets its turn at the front. */
function rotate(places: Map<string, TopicPartition>): TopicPartition[] {
  const all = [...places.values()];
  const [first] = all;
  if (first !== undefined && places.delete(keyOf(first))) places.set(keyOf(first), first);
  return all;
}
