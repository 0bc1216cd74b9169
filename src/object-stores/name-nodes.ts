/** Follows the active one of an HDFS cluster's name nodes. */
import { StoreError } from './store.ts';

/** Resolves only if the name node is the active one. */
type Probe = (host: string, signal: AbortSignal) => Promise<void>;

export class NameNodes {
  readonly #hosts: readonly string[];
  readonly #probe: Probe;
  #active: Promise<string> | undefined;

  constructor(hosts: readonly string[], probe: Probe) {
    this.#hosts = hosts;
    this.#probe = probe;
  }

  /** Runs a request on the active name node. After a failure, the next request looks for that node again. */
  async run<T>(request: (host: string) => Promise<T>): Promise<T> {
    this.#active ??= this.#findActive();
    const active = this.#active;
    try {
      return await request(await active);
    } catch (error) {
      const isAnswer = error instanceof StoreError && error.kind === 'missing';
      if (!isAnswer && this.#active === active) this.#active = undefined;
      throw error;
    }
  }

  /** Asks all name nodes at once, so that one that hangs causes no delay. */
  async #findActive(): Promise<string> {
    const hosts = this.#hosts;
    if (hosts.length === 1) return hosts[0] as string;
    const found = new AbortController();
    try {
      return await Promise.any(hosts.map((host) => this.#probe(host, found.signal).then(() => host)));
    } catch (error) {
      const errors: Partial<StoreError>[] = (error as AggregateError).errors;
      const reasons = errors.map(({ message }, index) => `${hosts[index]}: ${message}`).join('; ');
      const isRejected = errors.some(({ kind }) => kind === 'rejected');
      throw new StoreError(isRejected ? 'rejected' : 'unavailable', `no name node accepts requests (${reasons})`);
    } finally {
      found.abort();
    }
  }
}
