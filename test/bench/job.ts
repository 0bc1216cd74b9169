/** The JSON messages between the benchmark and its load generator. */
import type { TopicSettings } from '../../src/model/topics/topic.ts';
import type { Percentiles } from './stats.ts';

export interface TopicPlan {
  readonly name: string;
  readonly partitions: number;
  readonly settings: Partial<TopicSettings>;
}

/** Closed loop: each connection keeps `window` one-batch requests in flight, round-robin over partitions. */
export interface ProduceJob {
  readonly kind: 'produce';
  readonly port: number;
  readonly topic: TopicPlan;
  readonly connections: number;
  readonly window: number;
  readonly batchBytes: number;
  readonly recordBytes: number;
  readonly warmSeconds: number;
  readonly seconds: number;
  /** Retry OVERLOADED responses without counting them, for nodes with a low memory setting. */
  readonly mayOverload?: boolean;
  /** Do not delete the topic afterwards. */
  readonly keeps?: boolean;
}
/** Fills the topic, then repeatedly reads the last `tailBytes` of each partition. */
export interface ConsumeJob {
  readonly kind: 'consume';
  readonly port: number;
  readonly topic: TopicPlan;
  readonly connections: number;
  readonly batchBytes: number;
  readonly recordBytes: number;
  /** Bytes per partition. */
  readonly fillBytes: number;
  readonly tailBytes: number;
  readonly warmSeconds: number;
  readonly seconds: number;
}
/** Open loop: messages are scheduled at a fixed rate, regardless of responses. */
export interface LatencyJob {
  readonly kind: 'latency';
  readonly port: number;
  readonly topic: TopicPlan;
  readonly connections: number;
  /** Messages per second. */
  readonly rate: number;
  readonly recordBytes: number;
  readonly warmSeconds: number;
  readonly seconds: number;
}
/** Opens idle connections and holds them until the generator is killed. */
export interface HoldJob {
  readonly kind: 'hold';
  readonly port: number;
  readonly connections: number;
}
/** Creates a topic and, if `touch` is set, sends one message to each partition. */
export interface CreateJob {
  readonly kind: 'create';
  readonly port: number;
  readonly topic: TopicPlan;
  readonly touch: boolean;
}
export type Job = ProduceJob | ConsumeJob | LatencyJob | HoldJob | CreateJob;

/** Progress events. The broker's CPU time is sampled at `begin` and `end`; `done` means ready for the next job. */
export type GeneratorEvent =
  | { readonly phase: 'begin' }
  | { readonly phase: 'end'; readonly result: Result }
  | { readonly phase: 'done' }
  | { readonly phase: 'failed'; readonly why: string };
export interface Result {
  readonly seconds: number;
  readonly bytes: number;
  readonly requests: number;
  readonly records: number;
  /** CPU seconds of the generator itself, user and system. */
  readonly ownCpuSeconds: number;
  /** CPU time of the generator's main thread. A value near `seconds` means that it was the bottleneck. */
  readonly threadCpuSeconds: number;
  readonly ack?: Percentiles;
  readonly endToEnd?: Percentiles;
  /** Delay from a message's scheduled time to its socket write, which the other latencies include. */
  readonly late?: Percentiles;
}
