/**
 * What retained messages wait for before they are published. The retained store works after the acknowledgement, and
 * every SUBSCRIBE waits for its backlog, so the connections of a listener and shard share a window of messages.
 */
import type { Allowance } from '../../src/model/access.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { NewMessage } from '../../src/model/message.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { ask, askPatiently } from './asking.ts';
import {
  type CatchUpCommand,
  type ClaimCommand,
  type Claimed,
  RETAINED_SCOPE,
  type RetainCommand,
} from './contract.ts';

/** The retained messages of one stage of a pipeline. */
export interface RetainedLoad {
  /** How many go through the log, and those of them that need room in the user's share. */
  readonly stored: number;
  readonly claims: ClaimCommand['claims'];
  /** Those that go through memory and are still allowed. The store gets them first, so that no new subscriber misses one. */
  readonly relayed: () => readonly NewMessage[];
}

/** Gets the refusals in the order of the claims. A missing one means that the claim was granted. */
export type Passed = (refusals: readonly (Fault | null)[]) => void;

/** Messages that may be published before the store is known to have caught up. */
const WINDOW = 2_000;

export class RetainedGate {
  #published = 0;
  #confirmed = 0;

  /** May call back at once. */
  pass(
    link: PushConnection,
    allowance: Allowance | undefined,
    { stored, claims, relayed }: RetainedLoad,
    done: Passed,
  ): void {
    const claim = (): void => {
      if (allowance === undefined || claims.length === 0) done([]);
      else
        askPatiently(
          link,
          RETAINED_SCOPE,
          (): ClaimCommand => ({ op: 'retained', filters: [], allowance, claims }),
          (result: Result<Claimed>) => done(result.ok ? (result.value.refusals ?? []) : claims.map(() => result.fault)),
        );
    };
    const before = this.#published;
    this.#published += stored;
    if (relayed().length > 0)
      askPatiently(
        link,
        RETAINED_SCOPE,
        (): RetainCommand => ({ op: 'retain', allowance, messages: relayed() }),
        (result) => {
          if (!result.ok) link.context.count('mqtt_retained_refused', relayed().length);
          claim();
        },
      );
    else if (before - this.#confirmed < WINDOW) claim();
    else
      ask(link, RETAINED_SCOPE, { op: 'retained', filters: [] } satisfies CatchUpCommand, () => {
        this.#confirmed = Math.max(this.#confirmed, before);
        claim();
      });
  }
}
