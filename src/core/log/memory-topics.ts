/** Shares the memory for the records of a shard's in-memory topics among the users who own those topics. */
import type { Allowance } from '../../model/access/access.ts';
import { Usage } from '../../model/budgets/usage.ts';
import type { Fault } from '../../model/faults.ts';

/** What one log has taken. */
export interface MemoryClaim {
  /** Returns a fault if the topic's owner has no room for more bytes. */
  check(bytes: number): Fault | null;
  /** A negative value frees the bytes. */
  note(bytes: number): void;
  /** Frees everything, once the log is gone. */
  close(): void;
}

export class MemoryTopics {
  readonly #size: number;
  readonly #users = new Usage();
  #used = 0;

  constructor(size = Number.POSITIVE_INFINITY) {
    this.#size = size;
  }

  /** @param owner is asked at each check, because an app can adopt a topic. */
  claim(owner: () => Allowance | undefined): MemoryClaim {
    let held = 0;
    let user: string | undefined;
    const note = (bytes: number): void => {
      held += bytes;
      this.#used += bytes;
      this.#users.add(user, bytes);
    };
    const findOwner = (): Allowance | undefined => {
      const allowance = owner();
      this.#users.add(user, -held);
      user = allowance?.user;
      this.#users.add(user, held);
      return allowance;
    };
    return {
      check: (bytes) =>
        this.#users.check(findOwner(), bytes, { name: 'memoryTopics', size: this.#size, used: this.#used }),
      note,
      close: () => note(-held),
    };
  }
}
