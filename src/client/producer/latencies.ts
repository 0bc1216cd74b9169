/** Tracks which partitions acknowledge slowly, for the latency-aware selector. */
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import type { Clock } from '../ports.ts';
import type { Batch } from './partition-queue.ts';

const SLOW_MS = 550;
/** Latency thresholds and how long a partition is then avoided, as in RocketMQ's latency fault tolerance. */
const PENALTIES_MS = [
  [15_000, 30_000],
  [5_000, 10_000],
  [3_000, 6_000],
  [1_800, 5_000],
  [SLOW_MS, 2_000],
] as const;

const keyOf = ({ topic, partition }: TopicIdPartition): string => `${topic}/${partition}`;

export class PartitionLatencies {
  readonly #clock: Clock;
  /** `pending` holds the time at which each unsettled batch was queued, oldest first. */
  readonly #partitions = new Map<string, { readonly pending: Map<Batch, number>; avoidUntilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  queued(batch: Batch): void {
    const state = this.#partitions.get(keyOf(batch.queue)) ?? { pending: new Map(), avoidUntilMs: 0 };
    this.#partitions.set(keyOf(batch.queue), state);
    state.pending.set(batch, this.#clock.monotonicMs());
  }

  settled(batch: Batch): void {
    const state = this.#partitions.get(keyOf(batch.queue));
    if (state === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    const latencyMs = nowMs - (state.pending.get(batch) ?? nowMs);
    const penaltyMs = PENALTIES_MS.find(([thresholdMs]) => latencyMs >= thresholdMs)?.[1] ?? 0;
    state.pending.delete(batch);
    state.avoidUntilMs = Math.max(state.avoidUntilMs, nowMs + penaltyMs);
  }

  /** An overdue batch counts too, because a hung leader never responds. */
  isSlow(topicPartition: TopicIdPartition): boolean {
    const state = this.#partitions.get(keyOf(topicPartition));
    if (state === undefined) return false;
    const nowMs = this.#clock.monotonicMs();
    const [oldestMs = nowMs] = state.pending.values();
    return nowMs < state.avoidUntilMs || nowMs - oldestMs >= SLOW_MS;
  }
}
