/** MQTT subscriptions, indexed by filter and by subscriber. Each is a table row on two linked lists. */
import { IntTable } from './int-table.ts';
import { filterBytesMax, TopicTrie } from './topic-trie.ts';

export interface Subscriber {
  /** Both are maintained by the table, and start at 0. */
  firstSubscription: number;
  subscriptionCount: number;
}

export interface Subscription {
  readonly filter: string;
  readonly options: number;
  /** The Subscription Identifier, or 0. */
  readonly id: number;
}

const [NODE, OPTIONS, ID, NEXT_OF_FILTER, PREVIOUS_OF_FILTER, NEXT_OF_SUBSCRIBER] = [0, 1, 2, 3, 4, 5];
const ROW_BYTES = 40;

/** The memory of a subscription whose filter shares no level with another. */
export const subscriptionBytesMax = (filter: string): number => ROW_BYTES + filterBytesMax(filter);

export class SubscriptionTable<S extends Subscriber> {
  /** The value of a filter is its first row. */
  readonly #trie = new TopicTrie();
  readonly #rows = new IntTable(6);
  readonly #subscribers: (S | null)[] = [null];
  /** Rises with every change. */
  version = 0;
  /** Told when a filter has gained its first subscription, or lost its last. */
  observer: { added(filter: string): void; removed(): void } | null = null;

  get size(): number {
    return this.#rows.size;
  }

  /** Estimated memory in use. */
  get bytes(): number {
    return this.#trie.bytes + this.size * ROW_BYTES;
  }

  hasFilterUnder(prefix: string): boolean {
    return this.#trie.find(prefix) !== 0;
  }

  has(subscriber: S, filter: string): boolean {
    return this.#find(subscriber, this.#trie.find(filter)) !== 0;
  }

  /** Adds a subscription, or replaces the subscriber's one with the same filter. */
  set(subscriber: S, { filter, options, id }: Subscription): void {
    this.version++;
    const node = this.#trie.insert(filter);
    const isNew = this.#trie.valueAt(node) === 0;
    const row = this.#find(subscriber, node) || this.#add(subscriber, node);
    this.#rows.set(row, OPTIONS, options);
    this.#rows.set(row, ID, id);
    if (isNew) this.observer?.added(filter);
  }

  delete(subscriber: S, filter: string): void {
    const row = this.#find(subscriber, this.#trie.find(filter));
    if (row !== 0) this.#remove(subscriber, row);
  }

  clear(subscriber: S): void {
    while (subscriber.firstSubscription !== 0) this.#remove(subscriber, subscriber.firstSubscription);
  }

  of(subscriber: S): Subscription[] {
    const rows = this.#rows;
    const found: Subscription[] = [];
    for (let row = subscriber.firstSubscription; row !== 0; row = rows.get(row, NEXT_OF_SUBSCRIBER))
      found.push({
        filter: this.#trie.filterAt(rows.get(row, NODE)),
        options: rows.get(row, OPTIONS),
        id: rows.get(row, ID),
      });
    return found.reverse();
  }

  /** Visits the levels of each distinct filter. */
  forEachFilter(visit: (levels: readonly string[]) => void): void {
    this.#trie.forEachFilter(visit);
  }

  /** Visits each subscription that matches the topic name. `visit` must not change the table. */
  match(levels: readonly string[], visit: (subscriber: S, options: number, id: number) => void): void {
    const rows = this.#rows;
    for (const first of this.#trie.match(levels))
      for (let row = first; row !== 0; row = rows.get(row, NEXT_OF_FILTER))
        visit(this.#subscribers[row] as S, rows.get(row, OPTIONS), rows.get(row, ID));
  }

  /** Walks both lists in step, so the shorter one bounds the search. */
  #find(subscriber: S, node: number): number {
    let own = subscriber.firstSubscription;
    let other = this.#trie.valueAt(node);
    while (own !== 0 && other !== 0) {
      if (this.#rows.get(own, NODE) === node) return own;
      if (this.#subscribers[other] === subscriber) return other;
      own = this.#rows.get(own, NEXT_OF_SUBSCRIBER);
      other = this.#rows.get(other, NEXT_OF_FILTER);
    }
    return 0;
  }

  #add(subscriber: S, node: number): number {
    const rows = this.#rows;
    const row = rows.allocate();
    const next = this.#trie.valueAt(node);
    rows.set(row, NODE, node);
    rows.set(row, NEXT_OF_FILTER, next);
    if (next !== 0) rows.set(next, PREVIOUS_OF_FILTER, row);
    this.#trie.setValue(node, row);
    rows.set(row, NEXT_OF_SUBSCRIBER, subscriber.firstSubscription);
    subscriber.firstSubscription = row;
    subscriber.subscriptionCount++;
    this.#subscribers[row] = subscriber;
    return row;
  }

  #remove(subscriber: S, row: number): void {
    const rows = this.#rows;
    const next = rows.get(row, NEXT_OF_FILTER);
    const previous = rows.get(row, PREVIOUS_OF_FILTER);
    if (next !== 0) rows.set(next, PREVIOUS_OF_FILTER, previous);
    if (previous !== 0) rows.set(previous, NEXT_OF_FILTER, next);
    else this.#trie.setValue(rows.get(row, NODE), next);
    let before = subscriber.firstSubscription;
    if (before === row) subscriber.firstSubscription = rows.get(row, NEXT_OF_SUBSCRIBER);
    else {
      while (rows.get(before, NEXT_OF_SUBSCRIBER) !== row) before = rows.get(before, NEXT_OF_SUBSCRIBER);
      rows.set(before, NEXT_OF_SUBSCRIBER, rows.get(row, NEXT_OF_SUBSCRIBER));
    }
    subscriber.subscriptionCount--;
    this.#subscribers[row] = null;
    rows.free(row);
    this.version++;
    if (previous === 0 && next === 0) this.observer?.removed();
  }
}
