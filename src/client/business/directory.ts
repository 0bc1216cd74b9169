/**
 * Where a business id lives. Its moves are records in partition 0 of the topic `business.<id>` on a directory cluster, so
 * all clients see concurrent moves in one order, and topic rights decide who may move it.
 */
import type { Client } from '../client.ts';
import type { Reader } from '../consumer/reader.ts';
import { CallboardError, onCode, toError } from '../errors.ts';
import type { ReceivedMessage } from '../received-message.ts';

export interface BusinessLocation {
  /** The cluster, as the `server` option of `connect`. */
  readonly server: string;
  readonly topic: string;
}

type Change = BusinessLocation & { readonly action: 'move' | 'retire' };

export const keyOf = ({ server, topic }: BusinessLocation): string => `${topic} on ${server}`;

export class Directory {
  readonly #client: Client;
  readonly #id: string;
  readonly #topic: string;

  constructor(client: Client, id: string) {
    this.#client = client;
    this.#id = id;
    this.#topic = `business.${id}`;
  }

  async append(change: Change): Promise<void> {
    const admin = this.#client.admin();
    const settings = { cleanup: 'delete', retentionMs: -1, retentionBytes: -1 } as const;
    await admin.createTopic(this.#topic, { partitions: 1, settings }).catch(onCode('TOPIC_EXISTS', null));
    const producer = this.#client.producer({ lingerMs: 0, deliveryTimeoutMs: 30_000 });
    await producer
      .send({ topic: this.#topic, partition: 0, value: JSON.stringify(change) })
      .finally(() => producer.close());
  }

  /** Returns the locations, the current one first, and a reader of later changes, which the caller must close. */
  async open(): Promise<{ locations: readonly BusinessLocation[]; changes: Reader }> {
    const changes = this.#client.reader({ topic: this.#topic, partitions: [0] });
    try {
      let locations: readonly BusinessLocation[] = [];
      const end = (await changes.ends()).get(0) ?? 0;
      while ((changes.positions().get(0) ?? 0) < end) locations = (await changes.poll()).reduce(applyChange, locations);
      if (locations.length === 0) throw new CallboardError('UNKNOWN_TOPIC', `${this.#topic} records no move`);
      return { locations, changes };
    } catch (cause) {
      await changes.close();
      if (toError(cause).code !== 'UNKNOWN_TOPIC') throw cause;
      throw new CallboardError('UNKNOWN_TOPIC', `business id ${this.#id} has no location; move it to a cluster first`, {
        cause,
        hint: 'Check the id, or give it a location with "callboard business move".',
      });
    }
  }
}

/** Ignores unrelated records, which would otherwise break the id for good. The current location is never retired. */
export function applyChange(
  locations: readonly BusinessLocation[],
  record: ReceivedMessage,
): readonly BusinessLocation[] {
  const { action, server, topic } = parseChange(record);
  if (typeof server !== 'string' || typeof topic !== 'string') return locations;
  const isOther = (location: BusinessLocation): boolean => keyOf(location) !== keyOf({ server, topic });
  if (action === 'move') return [{ server, topic }, ...locations.filter(isOther)];
  return action === 'retire' ? locations.filter((location, index) => index === 0 || isOther(location)) : locations;
}

function parseChange(record: ReceivedMessage): Partial<Change> {
  try {
    return record.json<Change>() ?? {};
  } catch {
    return {};
  }
}
