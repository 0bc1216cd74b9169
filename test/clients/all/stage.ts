/** A client scenario and the context in which it runs. */
import type { TestNode } from '../../support/node.ts';
import type { Client } from './clients.ts';
import type { Driver } from './driver.ts';

export interface ScenarioContext {
  readonly node: TestNode;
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
  play(stage: ScenarioContext): Promise<void>;
}
