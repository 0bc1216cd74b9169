/**
 * Keeps messages from circling. A message lists the brokers that it has passed, each with a digest of the name that it
 * had there. No bridge returns it to one of them under that name, and no cluster bridges it out a second time.
 * MQTT 3.1.1 cannot carry that list, so an outgoing bridge announces its messages to the incoming ones instead.
 */
import { createHash } from 'node:crypto';
import { VIA_PROPERTY } from '../../../model/mqtt/bridge.ts';
import type { UserProperty } from '../../../protocols/mqtt/packets.ts';

/** Two for each broker. */
const ENTRIES_MAX = 32;
const ECHO_WAIT_MS = 60_000;
const ECHOES_MAX = 100_000;

export const brokersPassed = (properties: readonly UserProperty[] = []): string[] =>
  properties.flatMap(([name, value]) => (name === VIA_PROPERTY ? value.split(' ') : []));

export const shortId = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 12);

const placeOf = (broker: string, name: string): string => `${broker}:${shortId(name)}`;

/** Adds a broker to the message's list. */
export const withBroker = (broker: string, name: string, properties: readonly UserProperty[] = []): UserProperty[] => [
  ...properties.filter(([property]) => property !== VIA_PROPERTY),
  [VIA_PROPERTY, [...brokersPassed(properties), broker, placeOf(broker, name)].slice(-ENTRIES_MAX).join(' ')],
];

/** Release 0.2.0 lists no names, so its entries stand for all. */
export const hasBeenAt = (passed: readonly string[], broker: string, name: string): boolean =>
  passed.some((entry) => entry.startsWith(`${broker}:`))
    ? passed.includes(placeOf(broker, name))
    : passed.includes(broker);

export const digestOf = (remote: string, name: string, payload: Uint8Array): string =>
  createHash('sha256').update(`${remote} ${name}\0`).update(payload).digest('base64').slice(0, 22);

/** Messages that are about to be published. A record that is sent again keeps its id. */
export type Announcement = readonly (readonly [id: string, digest: string])[];

/** The messages of outgoing bridges that the other broker has not sent back yet. */
export class Echoes {
  /** Oldest first. */
  readonly #expected = new Map<string, { readonly digest: string; readonly until: number }>();
  readonly #idsByDigest = new Map<string, Set<string>>();

  get isEmpty(): boolean {
    return this.#expected.size === 0;
  }

  expect(announcement: Announcement, now: number): void {
    for (const [id, digest] of announcement) {
      this.#forget(id);
      this.#expected.set(id, { digest, until: now + ECHO_WAIT_MS });
      this.#idsByDigest.set(digest, (this.#idsByDigest.get(digest) ?? new Set()).add(id));
    }
    this.#expire(now);
  }

  /** Each announced message accounts for one arrival, so an equal message of another client still gets through. */
  take(digest: string, now: number): boolean {
    this.#expire(now);
    const [id] = this.#idsByDigest.get(digest) ?? [];
    if (id !== undefined) this.#forget(id);
    return id !== undefined;
  }

  #expire(now: number): void {
    for (const [id, { until }] of this.#expected) {
      if (until > now && this.#expected.size <= ECHOES_MAX) return;
      this.#forget(id);
    }
  }

  #forget(id: string): void {
    const digest = this.#expected.get(id)?.digest ?? '';
    const ids = this.#idsByDigest.get(digest);
    this.#expected.delete(id);
    if (ids?.delete(id) && ids.size === 0) this.#idsByDigest.delete(digest);
  }
}
