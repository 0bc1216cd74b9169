/**
 * What a coordinator needs to follow a topic from an earlier record than the next one. It is stored in optional fields
 * of the `followed` and `unfollowed` records.
 */
import type { Principal } from '../../model/access/access.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';

/** The subscriber of a topic: a native queue's id, or an extension's name. */
export type Follower = number | string;

export const isQueueId = (follower: Follower): follower is number => typeof follower === 'number';

/** A native queue's binding outlives its topic, and applies to the next topic of that name. */
export interface NamedBinding {
  readonly name: string;
  /** The users who have bound the topic. */
  readonly runAs?: Principal;
  /** The queue has had the topic from its first record. */
  readonly isWhole?: true;
}

/** Part of the storage format. `followed` keeps what it leaves out, and `unfollowed` removes it. */
export interface FollowRecord {
  readonly type: 'followed' | 'unfollowed';
  readonly topic: TopicId;
  readonly follower: Follower;
  /** The follower skips the records below these offsets. Empty once routing has passed them. */
  readonly starts?: readonly (readonly [PartitionId, number])[];
  readonly binding?: NamedBinding;
}

export type Starts = ReadonlyMap<PartitionId, number>;

const BINDING_BYTES = 400;

export class Following {
  readonly starts = new Map<TopicId, Map<Follower, Starts>>();
  readonly bindings = new Map<Follower, Map<TopicId, NamedBinding>>();
  readonly #charge: (bytes: number, user?: string) => void;

  constructor(charge: (bytes: number, user?: string) => void) {
    this.#charge = charge;
  }

  apply({ type, topic, follower, starts, binding }: FollowRecord): void {
    const ends = type === 'unfollowed';
    if (ends || starts) put(this.starts, topic, follower, starts?.length ? new Map(starts) : undefined);
    if (ends || binding) this.#bind(follower, topic, binding);
  }

  queueDeleted(id: number): void {
    for (const topic of this.bindings.get(id)?.keys() ?? []) this.#bind(id, topic, undefined);
  }

  *snapshot(followers: ReadonlyMap<TopicId, ReadonlySet<Follower>>): Generator<FollowRecord> {
    for (const [follower, bindings] of this.bindings)
      for (const [topic, binding] of bindings)
        yield { type: followers.get(topic)?.has(follower) ? 'followed' : 'unfollowed', topic, follower, binding };
    for (const [topic, all] of this.starts)
      for (const [follower, starts] of all) yield { type: 'followed', topic, follower, starts: [...starts] };
  }

  #bind(follower: Follower, topic: TopicId, binding: NamedBinding | undefined): void {
    const before = this.bindings.get(follower)?.get(topic);
    if (before) this.#charge(-BINDING_BYTES - before.name.length, before.runAs?.user);
    if (binding) this.#charge(BINDING_BYTES + binding.name.length, binding.runAs?.user);
    put(this.bindings, follower, topic, binding);
  }
}

/** Sets or deletes a value, and leaves no empty inner map. */
function put<A, B, V>(maps: Map<A, Map<B, V>>, outer: A, inner: B, value: V | undefined): void {
  const map = maps.get(outer);
  if (value !== undefined) maps.set(outer, (map ?? new Map<B, V>()).set(inner, value));
  else if (map?.delete(inner) && map.size === 0) maps.delete(outer);
}
