/**
 * The native queues that have lost a topic. If the topic was deleted, its restore would make them repeat their work, and
 * nothing else remembers that they read it.
 */
import type { TopicId } from '../../model/ids.ts';

/** A POP group has no definition, so it is not known whether it still exists. */
export type FormerReader = readonly [topic: TopicId, queue: string, isPopGroup: boolean];

const KEPT_MAX = 1_000;

export class FormerReaders {
  /** Oldest first. */
  readonly #kept = new Map<string, FormerReader>();

  get all(): FormerReader[] {
    return [...this.#kept.values()];
  }

  add(reader: FormerReader): void {
    this.#kept.set(`${reader[0]} ${reader[1]}`, reader);
    if (this.#kept.size > KEPT_MAX) this.#kept.delete(this.#kept.keys().next().value as string);
  }
}
