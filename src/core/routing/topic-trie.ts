/**
 * A trie of MQTT topic filters. Nodes are table rows, edges are entries of one hash table, and each distinct level is
 * stored once, so a node takes about 24 bytes where a `Map` per node would take ten times that.
 */
import { IntTable } from './int-table.ts';

const [PARENT, LEVEL, NEXT_IN_BUCKET, CHILDREN, VALUE] = [0, 1, 2, 3, 4];
const ROOT = 0;
const NODE_BYTES = 32;
const LEVEL_BYTES = 88;

export const filterBytesMax = (filter: string): number =>
  (NODE_BYTES + LEVEL_BYTES) * filter.split('/').length + 2 * filter.length;

/** Stores a non-zero integer per filter. A filter is identified by its node number. */
export class TopicTrie {
  readonly #nodes = new IntTable(5);
  #buckets = new Int32Array(16);
  readonly #levelIds = new Map<string, number>();
  readonly #levelNames: string[] = [''];
  readonly #levelUses = new IntTable(1);
  #levelBytes = 0;

  /** Estimated memory in use. */
  get bytes(): number {
    return this.#nodes.size * NODE_BYTES + this.#levelBytes;
  }

  /** Returns the filter's node, or 0. */
  find(filter: string): number {
    let node = ROOT;
    for (const level of filter.split('/')) {
      node = this.#child(node, this.#levelIds.get(level));
      if (node === 0) break;
    }
    return node;
  }

  /** Finds or creates the filter's node. The caller must give a new node a value. */
  insert(filter: string): number {
    let node = ROOT;
    for (const level of filter.split('/'))
      node = this.#child(node, this.#levelIds.get(level)) || this.#add(node, level);
    return node;
  }

  valueAt(node: number): number {
    return this.#nodes.get(node, VALUE);
  }

  /** The value 0 removes the filter. */
  setValue(node: number, value: number): void {
    this.#nodes.set(node, VALUE, value);
    let unused = node;
    while (unused !== ROOT && this.valueAt(unused) === 0 && this.#nodes.get(unused, CHILDREN) === 0)
      unused = this.#remove(unused);
  }

  filterAt(node: number): string {
    return this.#levelsAt(node).join('/');
  }

  forEachFilter(visit: (levels: readonly string[]) => void): void {
    for (let node of this.#buckets)
      for (; node !== 0; node = this.#nodes.get(node, NEXT_IN_BUCKET))
        if (this.valueAt(node) !== 0) visit(this.#levelsAt(node));
  }

  #levelsAt(node: number): string[] {
    const levels: string[] = [];
    for (let at = node; at !== ROOT; at = this.#nodes.get(at, PARENT))
      levels.push(this.#levelNames[this.#nodes.get(at, LEVEL)] as string);
    return levels.reverse();
  }

  /** Returns the values of the filters that match a topic name, given as its levels. */
  match(levels: readonly string[]): number[] {
    const single = this.#levelIds.get('+');
    const multi = this.#levelIds.get('#');
    const matched: number[] = [];
    let reached = [ROOT];
    for (let depth = 0; depth < levels.length && reached.length > 0; depth++) {
      const level = levels[depth] as string;
      const exact = this.#levelIds.get(level);
      const next: number[] = [];
      for (const node of reached) {
        this.#follow(node, exact, next);
        if (depth === 0 && level[0] === '$') continue; // [MQTT-4.7.2-1]
        this.#follow(node, single, next);
        this.#follow(node, multi, matched);
      }
      reached = next;
    }
    for (const node of reached) {
      if (this.valueAt(node) !== 0) matched.push(node);
      this.#follow(node, multi, matched);
    }
    return matched.map((node) => this.valueAt(node));
  }

  #follow(parent: number, level: number | undefined, into: number[]): void {
    const child = this.#child(parent, level);
    if (child !== 0) into.push(child);
  }

  #child(parent: number, level: number | undefined): number {
    if (level === undefined) return 0;
    const nodes = this.#nodes;
    let node = this.#buckets[this.#bucketOf(parent, level)] as number;
    while (node !== 0 && (nodes.get(node, PARENT) !== parent || nodes.get(node, LEVEL) !== level))
      node = nodes.get(node, NEXT_IN_BUCKET);
    return node;
  }

  #bucketOf(parent: number, level: number): number {
    const hash = Math.imul(Math.imul(parent, 0x9e3779b1) ^ level, 0x85ebca6b);
    return (hash ^ (hash >>> 15)) & (this.#buckets.length - 1);
  }

  #add(parent: number, level: string): number {
    if (this.#nodes.size === this.#buckets.length) this.#rehash();
    const node = this.#nodes.allocate();
    this.#nodes.set(node, PARENT, parent);
    this.#nodes.set(node, LEVEL, this.#useLevel(level));
    this.#nodes.increase(parent, CHILDREN, 1);
    this.#link(node);
    return node;
  }

  #link(node: number): void {
    const bucket = this.#bucketOf(this.#nodes.get(node, PARENT), this.#nodes.get(node, LEVEL));
    this.#nodes.set(node, NEXT_IN_BUCKET, this.#buckets[bucket] as number);
    this.#buckets[bucket] = node;
  }

  #rehash(): void {
    const old = this.#buckets;
    this.#buckets = new Int32Array(2 * old.length);
    for (let node of old)
      while (node !== 0) {
        const next = this.#nodes.get(node, NEXT_IN_BUCKET);
        this.#link(node);
        node = next;
      }
  }

  /** Returns the parent. */
  #remove(node: number): number {
    const nodes = this.#nodes;
    const parent = nodes.get(node, PARENT);
    const level = nodes.get(node, LEVEL);
    const bucket = this.#bucketOf(parent, level);
    let before = this.#buckets[bucket] as number;
    if (before === node) this.#buckets[bucket] = nodes.get(node, NEXT_IN_BUCKET);
    else {
      while (nodes.get(before, NEXT_IN_BUCKET) !== node) before = nodes.get(before, NEXT_IN_BUCKET);
      nodes.set(before, NEXT_IN_BUCKET, nodes.get(node, NEXT_IN_BUCKET));
    }
    nodes.increase(parent, CHILDREN, -1);
    nodes.free(node);
    this.#releaseLevel(level);
    return parent;
  }

  #useLevel(name: string): number {
    let level = this.#levelIds.get(name);
    if (level === undefined) {
      level = this.#levelUses.allocate();
      // A substring would keep the whole filter alive.
      const copy = Buffer.from(name).toString();
      this.#levelIds.set(copy, level);
      this.#levelNames[level] = copy;
      this.#levelBytes += LEVEL_BYTES + 2 * name.length;
    }
    this.#levelUses.increase(level, 0, 1);
    return level;
  }

  #releaseLevel(level: number): void {
    if (this.#levelUses.increase(level, 0, -1) > 0) return;
    const name = this.#levelNames[level] as string;
    this.#levelIds.delete(name);
    this.#levelNames[level] = '';
    this.#levelUses.free(level);
    this.#levelBytes -= LEVEL_BYTES + 2 * name.length;
  }
}
