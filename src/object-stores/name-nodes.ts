/** Follows the active one of an HDFS cluster's name nodes. */
import { StoreError } from './store.ts';

/** Resolves only if the name node is the active one. */
type Probe = (host: string, signal: AbortSignal) => Promise<void>;

/** Returns a function that runs a request on the active name node. After a failure, the next request looks for that node again. */
export function followNameNodes(hosts: readonly string[], probe: Probe) {
  let known: Promise<string> | undefined;
  return async <T>(request: (host: string) => Promise<T>): Promise<T> => {
    known ??= findActive(hosts, probe);
    const active = known;
    try {
      return await request(await active);
    } catch (error) {
      const isAnswer = error instanceof StoreError && error.kind === 'missing';
      if (!isAnswer && known === active) known = undefined;
      throw error;
    }
  };
}

/** Asks all name nodes at once, so that one that hangs causes no delay. */
async function findActive(hosts: readonly string[], probe: Probe): Promise<string> {
  if (hosts.length === 1) return hosts[0] as string;
  const found = new AbortController();
  try {
    return await Promise.any(hosts.map((host) => probe(host, found.signal).then(() => host)));
  } catch (error) {
    const errors: Partial<StoreError>[] = (error as AggregateError).errors;
    const reasons = errors.map(({ message }, index) => `${hosts[index]}: ${message}`).join('; ');
    const isRejected = errors.some(({ kind }) => kind === 'rejected');
    throw new StoreError(isRejected ? 'rejected' : 'unavailable', `no name node accepts requests (${reasons})`);
  } finally {
    found.abort();
  }
}
