/** What a file in `workloads/` declares. It exports a {@link Workload} as `workload`, and its name is the one for `--only`. */
import type { Client } from '../../../src/client/index.ts';
import type { Settings } from '../../../src/settings/settings.ts';

export interface Workload {
  /** One line for `--help`. */
  readonly about: string;
  /** By name. Cases that name the same server object share one running server. */
  readonly cases: Readonly<Record<string, Case>>;
  readonly ratios: readonly Ratio[];
}

/** The CPU time per operation of the case `of`, divided by that of the case `against`. */
export interface Ratio {
  readonly of: string;
  readonly against: string;
  /** The highest ratio that meets the target. Without one, the ratio is only reported. */
  readonly target?: number;
}

export interface Case {
  readonly server: CallboardSpec | typeof MOSQUITTO;
  /** Connects the clients and creates what the operation needs. It runs once and is not measured. */
  start(server: Server): Promise<Load>;
}

export interface Load {
  /**
   * Runs one operation, and is called again until the round ends.
   * @param index counts the calls across all rounds, from 0.
   * @param loop from 0 to below {@link loops}.
   */
  run(index: number, loop: number): Promise<unknown>;
  /** How many calls of `run` are in flight. Default: 1. */
  readonly loops?: number;
  /** How many operations one call of `run` performs. Default: 1. */
  readonly operationsPerCall?: number;
  /** Ends a round early, for operations that use something up. */
  readonly callsPerRoundMax?: number;
  /** Runs before the warm-up and each round, and is not measured. */
  beforeRound?(): Promise<unknown>;
}

export interface CallboardSpec {
  /** Each node has one shard and listens for every protocol. With `auth.enabled`, `admin` has the {@link PASSWORD}. */
  readonly settings?: Partial<Settings>;
  /** Fills the server once, before its cases start. */
  prepare?(server: Server): Promise<unknown>;
}

/** `--no-peers` leaves out the cases on this server. */
export const MOSQUITTO = 'mosquitto';

export const PASSWORD = 'a-benchmark-password';

/** `management` has RabbitMQ's HTTP API. */
export const LISTENERS = ['native', 'kafka', 'admin', 'mqtt', 'amqp', 'rocketmq', 'management'] as const;

/** Ports on 127.0.0.1. Mosquitto has only `mqtt`. */
export type Ports = Readonly<Record<(typeof LISTENERS)[number], number>>;

export interface Server {
  /** Those of the first node. */
  readonly ports: Ports;
  readonly nodes: readonly Ports[];
  readonly pids: readonly number[];
  /** Connects a native client as the administrator. It is closed with the workload. */
  connect(): Promise<Client>;
  /** Registers a step that runs when the workload ends, before the server stops. */
  defer(close: () => unknown): void;
}
