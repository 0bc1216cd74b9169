/**
 * Maps an actor name (`kind` or `kind/key`) to its shard. The result depends only on the supervision tree, so all
 * shards agree without coordination. It does not tell whether the actor is running.
 */
import type { Address, Kind, Message, Tree } from './actor.ts';

/** The lookup cache is cleared at this size, because every connection adds a name. */
const CACHE_ENTRIES_MAX = 16_384;

export interface Placement {
  readonly kind: Kind;
  /** Empty if the name has no key. */
  readonly key: string;
  readonly shard: number;
}

/** Parses the `<shard>.` prefix of a key. Returns -1 if there is none. */
function shardInKey(key: string): number {
  const dot = key.indexOf('.');
  return dot > 0 ? Number(key.slice(0, dot)) : -1;
}

/** For an actor that lives on the shard in its key, such as a connection. */
export const shardInName = (name: string): number => shardInKey(name.slice(name.indexOf('/') + 1));

export class Placements {
  readonly kinds = new Map<string, Kind>();
  readonly #shards: number;
  readonly #isOfPeer: boolean;
  readonly #cache = new Map<string, Placement | null>();

  /** @param isOfPeer the names are those of another node's actors, with its suffix. */
  constructor(tree: Tree, shards: number, isOfPeer = false) {
    this.#isOfPeer = isOfPeer;
    this.#shards = shards;
    this.#registerKinds(tree);
  }

  /** Returns null if the kind is unknown or the key maps to no shard. */
  find(name: string): Placement | null {
    const known = this.#cache.get(name);
    if (known !== undefined) return known;
    const place = this.#locate(this.#isOfPeer ? localName(name) : name);
    if (this.#cache.size >= CACHE_ENTRIES_MAX) this.#cache.clear();
    this.#cache.set(name, place);
    return place;
  }

  /** Yields the names of the actors that `shard` creates at startup. */
  *atStart(shard: number): Generator<string> {
    for (const [kindName, kind] of this.kinds) {
      if (kind.begins !== 'start') continue;
      for (const key of kind.keys?.(this.#shards) ?? ['']) {
        const name = nameOf(kindName, key);
        if (this.find(name)?.shard === shard) yield name;
      }
    }
  }

  /** Pairs the name of each actor that has a {@link Kind.alias} with the name that other nodes use. */
  aliases(): (readonly [name: string, alias: string])[] {
    const shards = Array.from({ length: this.#shards }, (_, shard) => shard);
    return [...this.kinds].flatMap(([kindName, { alias }]) =>
      alias === undefined
        ? []
        : shards.map((shard) => [`${kindName}/${shard}`, `${alias}/${shard}.${kindName}`] as const),
    );
  }

  #locate(name: string): Placement | null {
    const slash = name.indexOf('/');
    const kindName = slash < 0 ? name : name.slice(0, slash);
    const key = slash < 0 ? '' : name.slice(slash + 1);
    const kind = this.kinds.get(kindName);
    if (kind === undefined) return null;
    const shard = kind.place === undefined ? shardInKey(key) : kind.place(key, this.#shards);
    if (!Number.isInteger(shard) || shard < 0 || shard >= this.#shards) return null;
    return { kind, key, shard };
  }

  #registerKinds(kinds: Tree): void {
    for (const [kindName, kind] of Object.entries(kinds)) {
      if (this.kinds.has(kindName)) throw new Error(`the supervision tree defines the kind ${kindName} twice`);
      this.kinds.set(kindName, kind);
      if (kind.children !== undefined) this.#registerKinds(kind.children);
    }
  }
}

export function nameOf(kindName: string, key: string): string {
  return key === '' ? kindName : `${kindName}/${key}`;
}

/** The name without its node suffix. */
export function localName(name: string): string {
  const at = name.indexOf('@');
  return at < 0 ? name : name.slice(0, at);
}

/**
 * Returns the address as actors on node `self` must use it. The name of an actor on another node carries that node's
 * id, as in `partition/70@2`, so that tables keyed by name tell the replicas apart. Sender addresses have this form.
 */
export function onNode<In extends Message>(self: Address['node'], address: Address<In>): Address<In> {
  const name = address.node === self ? localName(address.name) : `${localName(address.name)}@${address.node}`;
  return name === address.name ? address : { node: address.node, name, incarnation: address.incarnation };
}
