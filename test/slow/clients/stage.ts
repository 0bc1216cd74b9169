/** The options of a run, a Kafka client scenario and the context in which it plays. */
import type { Client } from './clients.ts';
import type { Deployment } from './deployment.ts';
import type { Driver } from './driver.ts';

/** What the check of one client is given, in every protocol. */
export interface Run {
  /** The number of nodes to `deploy`. */
  readonly nodes: number;
  /** Absolute path of the folder in which clients are installed. */
  readonly tools: string;
  /** Parts of the names of the scenarios to play. Empty for all. */
  readonly scenarios: readonly string[];
  /** Receives progress messages. */
  say(text: string): void;
}

export const isAsked = (name: string, texts: readonly string[]): boolean =>
  texts.length === 0 || texts.some((text) => name.includes(text));

export interface ScenarioContext {
  readonly deployment: Deployment;
  readonly client: Client;
  /** Starts a driver, which is killed when the scenario ends. */
  start(client?: Client, broker?: string): Driver;
  /** Adds a note to the scenario's cell in the result table. */
  remark(words: string): void;
  /** A topic name unique to this run of the scenario. */
  readonly topic: string;
}

export interface Scenario {
  readonly name: string;
  /** The one client that plays it. */
  readonly only?: string;
  play(stage: ScenarioContext): Promise<void>;
}
