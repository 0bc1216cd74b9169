/**
 * Limits the lookups of peers' host names. The system resolver, which alone knows the hosts file and the search domains,
 * runs on the thread pool that also serves the disk, and a connection to a missing peer is retried many times a second.
 */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';

/** Short, because a peer may come back at another address. */
const FOUND_MS = 1_000;
const MISSING_MS_MIN = 250;
const MISSING_MS_MAX = 4_000;

interface Entry {
  readonly addresses: Promise<string[]>;
  validUntil: number;
  failures: number;
}

const resolveBySystem = async (host: string): Promise<string[]> =>
  (await lookup(host, { all: true })).map(({ address }) => address);

/** Returns a resolver that runs one lookup per name at a time, and repeats its result or failure for a while. */
export function limitedLookup(resolve = resolveBySystem, now = () => performance.now()) {
  const entries = new Map<string, Entry>();
  return (host: string): Promise<string[]> => {
    if (isIP(host) !== 0) return Promise.resolve([host]);
    const known = entries.get(host);
    if (known !== undefined && now() < known.validUntil) return known.addresses;
    const entry = { addresses: resolve(host), validUntil: Number.POSITIVE_INFINITY, failures: 0 };
    entries.set(host, entry);
    entry.addresses.then(
      () => {
        entry.validUntil = now() + FOUND_MS;
      },
      () => {
        entry.failures = (known?.failures ?? 0) + 1;
        entry.validUntil = now() + Math.min(MISSING_MS_MAX, MISSING_MS_MIN * 2 ** (entry.failures - 1));
      },
    );
    return entry.addresses;
  };
}
