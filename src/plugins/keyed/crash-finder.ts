/**
 * Finds the message whose handler ends the process, as an endless loop does. The host remembers only the latest announced
 * attempt. So after such an end, the handlers of all partitions run one at a time, each announced, until the batch is passed.
 */

import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { oneAtATime } from '../../../runtime/platform/promises.ts';
import type { ConsumerTools } from '../worker/consumer.ts';
import type { Stall } from '../worker-protocol.ts';

/** One crash may have had another cause, such as an operator's signal. */
const CRASHES_MAX = 2;
const SUSPECTS_MAX = 2_000;

export class CrashFinder {
  readonly #tools: ConsumerTools;
  readonly #inTurn = oneAtATime();

  constructor(tools: ConsumerTools) {
    this.#tools = tools;
  }

  get isSearching(): boolean {
    return this.#tools.stalls.all.length > 0;
  }

  /** The stall that applies if the process ends in a batch that starts at `offset`, and may reach `until`. */
  stallOf({ id, topic, index }: LedPartition, offset: number, until: number): Stall {
    const [place, known] = [`${topic.name}/${index}`, this.#tools.stalls.get(id)];
    return { partition: id, place, attempts: 0, error: '', ...known, offset, aloneUntil: until };
  }

  /** The reason of the last crash, if this message has caused too many. */
  verdictOn({ suspects = [], error }: Stall, suspect: string): string | undefined {
    return suspects.filter((one) => one === suspect).length >= CRASHES_MAX ? error : undefined;
  }

  alone<T>(stall: Stall, suspect: string, handler: () => T | Promise<T>): Promise<T> {
    const { keeper } = this.#tools;
    return this.#inTurn(async () => {
      await keeper.attempt({ ...stall, suspects: [...(stall.suspects ?? []), suspect].slice(-SUSPECTS_MAX) });
      try {
        return await handler();
      } finally {
        await keeper.attempt(null);
      }
    });
  }
}
