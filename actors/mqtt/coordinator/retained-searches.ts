/** Runs searches of the retained index in steps. Long ones run one at a time, because each collects its matches. */
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

/** Yields after each block of the index. */
type Search = Iterator<void, void>;

/** A block has up to 64 names. */
const BLOCKS_PER_STEP = 500;

/** Returns true if the search has ended. */
function step(search: Search): boolean {
  for (let left = BLOCKS_PER_STEP; left > 0; left--) if (search.next().done) return true;
  return false;
}

export class RetainedSearches {
  readonly #host: Pick<ExtensionHost, 'after'>;
  readonly #waiting: Search[] = [];

  constructor(host: Pick<ExtensionHost, 'after'>) {
    this.#host = host;
  }

  /** A short search ends at once. One that has to wait is started again, so it must have no effect before its end. */
  run(start: () => Search): void {
    const search = start();
    if (!step(search)) this.enqueue(this.#waiting.length === 0 ? search : start());
  }

  enqueue(search: Search): void {
    if (this.#waiting.push(search) === 1) this.#continueLater();
  }

  #continueLater(): void {
    this.#host.after(0, () => {
      if (step(this.#waiting[0] as Search)) this.#waiting.shift();
      if (this.#waiting.length > 0) this.#continueLater();
    });
  }
}
