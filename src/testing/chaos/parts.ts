/** What the steps of a chaos run share. */

import type { Client } from '../../client/index.ts';
import type { TestCluster } from '../cluster.ts';
import type { AdminApi } from './accounts.ts';
import type { History } from './history.ts';
import type { Load } from './messages/load.ts';
import type { Messages } from './messages/messages.ts';
import type { Options } from './options.ts';
import type { Links } from './program/links.ts';
import type { Program } from './program/program.ts';
import type { Traffic } from './program/traffic.ts';
import type { Results } from './verdict/results.ts';
import type { Trace } from './verdict/traces.ts';

/** Longer than the 45 s for which a Kafka group waits for a killed member. */
export const STALL_MS_MAX = 60_000;
/** Time for a program to report the messages that it has already acknowledged. */
export const STRAGGLER_MS = 2_000;

/** The parts that exist before the load has a destination. */
export interface Stage {
  readonly options: Options;
  readonly history: History;
  readonly cluster: TestCluster;
  /** It bypasses the links. */
  readonly client: Client;
  /** Of each node. */
  readonly adminApis: readonly [AdminApi, ...AdminApi[]];
  readonly messages: Messages;
  readonly links: Links;
  readonly traffic: Traffic;
  readonly program: Program | undefined;
  /** Prints a line of progress. */
  show(text: string): void;
  /** Says in the following lines of progress what the run waits for, such as `for the nodes`. */
  waiting(text: string): void;
  /** Rejects if the run is interrupted. */
  sleep(ms: number): Promise<void>;
}

export interface Run extends Stage {
  readonly load: Load;
  readonly results: Results | undefined;
  /** The traces of unprocessed messages from the moment before their process was killed. */
  readonly tracesAtKill: Map<string, Trace>;
  trace(id: string): Promise<Trace | undefined>;
}
