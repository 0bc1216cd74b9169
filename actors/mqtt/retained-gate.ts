/**
 * What retained messages wait for before they are published. The retained store works after the acknowledgement, and
 * every SUBSCRIBE waits for its backlog, so the connections of a listener and shard share a window of messages.
 */
import type { Allowance } from '../../src/model/access/access.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { NewMessage } from '../../src/model/message.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { ask, askPatiently } from './asking.ts';
import {
  type CatchUpCommand,
  CLAIMED_BELOW_NAMES,
  type ClaimCommand,
  type Claimed,
  RETAINED_SCOPE,
  type RetainCommand,
} from './contract.ts';

/** The retained messages of one stage of a pipeline. */
export interface RetainedLoad {
  /** How many go through the log, and those of them that may need room in memory and in the user's share. */
  readonly stored: number;
  readonly claims: ClaimCommand['claims'];
  /** Those that go through memory and are still allowed. The store gets them first, so that no new subscriber misses one. */
  readonly relayed: () => readonly NewMessage[];
}

/** Gets the refusals in the order of the claims. A missing one means that the claim was granted. */
export type Passed = (refusals: readonly (Fault | null)[]) => void;

/** Messages that may be published before the store is known to have caught up. */
const WINDOW = 2_000;
/** A long name counts as one more message for every so many characters, so the window bounds memory too. */
const NAME_CHARS = 128;
/** A gate in use asks this often whether the store still has room, because other gates may fill it. */
const REFRESH_MS = 1_000;

export class RetainedGate {
  #published = 0;
  #confirmed = 0;
  #claimsAll = false;
  #refreshAt = Number.NEGATIVE_INFINITY;

  /** May call back at once. */
  pass(
    link: PushConnection,
    allowance: Allowance | undefined,
    { stored, claims, relayed }: RetainedLoad,
    done: Passed,
    retainedMax: number,
  ): void {
    const claim = (): void => {
      if (claims.length === 0 || (allowance === undefined && this.#hasRoom(link, retainedMax))) done([]);
      else
        askPatiently(
          link,
          RETAINED_SCOPE,
          (): ClaimCommand => ({ op: 'retained', filters: [], allowance, claims }),
          (result: Result<Claimed>) => {
            this.#heard(result);
            done(result.ok ? (result.value.refusals ?? []) : claims.map(() => result.fault));
          },
        );
    };
    const before = this.#published;
    this.#published += claims.reduce((sum, [name]) => sum + Math.floor(name.length / NAME_CHARS), stored);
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
      ask(link, RETAINED_SCOPE, { op: 'retained', filters: [] } satisfies CatchUpCommand, (result: Result<Claimed>) => {
        this.#heard(result);
        this.#confirmed = Math.max(this.#confirmed, before);
        claim();
      });
  }

  /** Goes by the store's last answer, so that a publish does not wait for the next. The store has a reserve for that. */
  #hasRoom(link: PushConnection, retainedMax: number): boolean {
    if (this.#claimsAll || retainedMax < CLAIMED_BELOW_NAMES) return false;
    const now = link.context.monotonic();
    if (now >= this.#refreshAt) {
      this.#refreshAt = now + REFRESH_MS;
      const command: ClaimCommand = { op: 'retained', filters: [], allowance: undefined, claims: [] };
      ask(link, RETAINED_SCOPE, command, (result: Result<Claimed>) => this.#heard(result));
    }
    return true;
  }

  #heard(result: Result<Claimed>): void {
    if (result.ok) this.#claimsAll = result.value.wantsClaims === true;
  }
}
