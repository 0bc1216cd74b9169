/** Partition selectors for messages without a key: by weight, or in rotation over all, nearby or responsive partitions. */
import { inspect } from 'node:util';
import type { PartitionIndex } from '../../model/ids.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { invalidOption } from '../errors.ts';
import type { Routes } from '../network/routes.ts';
import type { World } from '../ports.ts';
import { PartitionLatencies } from './latencies.ts';

/** `weights` are indexed by partition, and missing ones are 0. `nearby` names a `cluster.rack`. */
export type Selector =
  | 'sticky'
  | 'round-robin'
  | 'latency-aware'
  | { readonly weights: readonly number[] }
  | { readonly nearby: string };

/** How long the list of preferred partitions is reused. */
const REFRESH_MS = 50;
/** Its multiples modulo 1 cover the unit interval evenly, so that even a short run of messages follows the weights. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

interface Rotation {
  turn: number;
  readonly partitions: readonly number[];
  readonly topic: Topic;
  readonly expiresMs: number;
}

export class PartitionSelector {
  readonly latencies: PartitionLatencies | undefined;
  readonly #selector: Selector;
  readonly #world: World;
  readonly #routes: Routes | undefined;
  readonly #rotations = new Map<string, Rotation>();
  /** Running totals of the weights; empty for the other selectors. */
  readonly #totals: number[] = [];

  constructor(selector: Exclude<Selector, 'sticky'>, world: World, routes: Routes | undefined) {
    if (!isSelector(selector))
      throw invalidOption(
        `selector must be sticky, round-robin, latency-aware, { nearby: rack } or { weights } with none negative and one above 0, not ${inspect(selector)}`,
      );
    this.#selector = selector;
    this.#world = world;
    this.#routes = routes;
    this.latencies = selector === 'latency-aware' ? new PartitionLatencies(world.clock) : undefined;
    if (typeof selector === 'object' && 'weights' in selector)
      for (const weight of selector.weights) this.#totals.push((this.#totals.at(-1) ?? 0) + weight);
  }

  select(topic: Topic): number {
    const rotation = this.#rotationOf(topic);
    const turn = rotation.turn++;
    if (this.#totals.length === 0) return rotation.partitions[turn % rotation.partitions.length] as number;
    const sum = this.#totals[Math.min(this.#totals.length, topic.partitions.length) - 1] as number;
    if (sum === 0) throw invalidOption(`every partition of ${topic.name} has weight 0`);
    const point = ((turn * GOLDEN_RATIO) % 1) * sum;
    return this.#totals.findIndex((total) => point < total);
  }

  #rotationOf(topic: Topic): Rotation {
    const nowMs = this.#world.clock.monotonicMs();
    const current = this.#rotations.get(topic.name);
    if (current?.topic === topic && nowMs < current.expiresMs) return current;
    const all = [...topic.partitions.keys()] as PartitionIndex[];
    const preferred = all.filter((partition) => this.#prefers(topic, partition));
    const rotation = {
      turn: current?.turn ?? Math.floor(this.#world.random.next() * 0xffff),
      partitions: preferred.length > 0 ? preferred : all,
      topic,
      expiresMs: nowMs + REFRESH_MS,
    };
    this.#rotations.set(topic.name, rotation);
    return rotation;
  }

  #prefers(topic: Topic, partition: PartitionIndex): boolean {
    const topicPartition = { topic: topic.id, partition };
    if (typeof this.#selector === 'object' && 'nearby' in this.#selector)
      return this.#routes?.leaderOf(topicPartition)?.rack === this.#selector.nearby;
    return this.latencies?.isSlow(topicPartition) !== true;
  }
}

function isSelector(selector: Selector): boolean {
  if (typeof selector !== 'object') return selector === 'round-robin' || selector === 'latency-aware';
  if (!('weights' in selector)) return typeof selector.nearby === 'string';
  const { weights } = selector;
  return (
    Array.isArray(weights) &&
    [...weights].every((weight) => Number.isFinite(weight) && weight >= 0) &&
    weights.some((weight) => weight > 0)
  );
}
