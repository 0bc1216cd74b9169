/** The end of a connection, which everything that waits on the connection has to notice. */

export class Lifetime {
  /** Why the connection ended. */
  failure: Error | undefined;
  readonly #waiting = new Set<(failure: Error) => void>();

  /** The first call counts. */
  end(failure: Error): void {
    this.failure ??= failure;
    for (const reject of this.#waiting) reject(this.failure);
    this.#waiting.clear();
  }

  /** Settles like `work`, unless the connection ends first. Unlike `Promise.race`, it leaves nothing behind. */
  within<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.failure === undefined) this.#waiting.add(reject);
      else reject(this.failure);
      work.then(resolve, reject).finally(() => this.#waiting.delete(reject));
    });
  }

  /** Resolves when `signal` is aborted, and rejects if the connection ends before. */
  async until(signal: AbortSignal): Promise<void> {
    const done = new AbortController();
    const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve, { signal: done.signal }));
    if (!signal.aborted) await this.within(aborted).finally(() => done.abort());
  }
}
