/** An action is a kind of step: one command, or one event such as an outage, for any subject that it fits. */
import type { Consumer } from '../consumers.ts';
import type { Operator } from '../operator.ts';

/** What a seed has drawn for a step. */
export interface Draw {
  readonly consumer: Consumer;
  /** One of the consumer's sources, or a topic that it owns. */
  readonly topic: string;
  /** One of the consumer's sources. */
  readonly source: string;
  /** Makes a further choice, which is the same in every run of the step. */
  pick<T>(...choices: readonly T[]): T;
}

export interface Action {
  readonly name: string;
  /** The commands and routes that it issues. */
  readonly covers: readonly string[];
  /** Default: 1. */
  readonly weight?: number;
  /** Default: it is possible in every layout. */
  readonly needs?: 'cluster' | 'accounts' | 'app';
  /** It begins or ends a condition that lasts, such as a pause. Time often passes after it. */
  readonly isLasting?: boolean;
  /** Default: every consumer. */
  fits?(consumer: Consumer): boolean;
  /** Issues the commands, and tells the operator what the manual allows them to drop or repeat. */
  run(operator: Operator, draw: Draw): Promise<unknown>;
}
