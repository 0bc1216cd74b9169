/**
 * The RocketMQ groups that have a POP queue in a partition. The queue holds the records that its group still needs, and
 * an offset that the group committed while it pulled must not hold more. Each round of retention queries therefore names
 * the groups that the queue coordinator reported in the round before.
 */
import type { RetentionAnswer } from '../../queue-coordinator/contract.ts';

export class PopGroups {
  #named: readonly string[] = [];
  #reported: readonly string[] = [];

  /** Returns the groups to name in the round's query. */
  beginRound(): readonly string[] {
    this.#named = this.#reported;
    this.#reported = [];
    return this.#named;
  }

  answered({ popGroups }: RetentionAnswer): void {
    this.#reported = popGroups ?? this.#reported;
  }

  /** Whether the round has passed over the offset of a group whose queue is gone. It must then delete nothing. */
  get hasLostQueue(): boolean {
    const reported = new Set(this.#reported);
    return this.#named.some((group) => !reported.has(group));
  }
}
