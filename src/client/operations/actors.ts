/**
 * Lists the keyed actors of a plugin in the order of their keys. Their state topic has no sorted index, so each page reads
 * the whole topic, and remembers only the smallest keys. Memory therefore does not grow with the number of actors.
 */
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { actorTopicsOf, PARTITION_KEY } from '../../model/keyed-actors.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topic.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import { PartitionStream } from '../fetch/partition-stream.ts';

export interface ActorQuery {
  readonly prefix: string;
  /** The `next` of the previous page, or the empty string. */
  readonly after: string;
  readonly limit: number;
  /** Asked after each fetch. If it returns true, the page is incomplete. */
  readonly mustStop?: () => boolean;
}

export interface ListedActor {
  readonly key: string;
  /** The size of its stored record, and when that was written, in Unix ms. */
  readonly bytes: number;
  readonly changedAt: number;
}

export interface ActorPage {
  readonly items: readonly ListedActor[];
  /** Null on the last page. */
  readonly next: string | null;
  /** If false, the reading was stopped early. Actors may then be missing, or be listed although they have ended. */
  readonly complete: boolean;
}

/** Keys of actors that have ended take a place too, so more are kept than a page has. */
const KEPT_KEYS = 2_000;

/** The latest entries of the smallest keys. Null stands for an actor that has ended. */
class SmallestKeys {
  readonly #entries = new Map<string, ListedActor | null>();
  /** Set once keys have been dropped. Nothing is known about the keys above it. */
  #largest: string | null = null;

  set(key: string, actor: ListedActor | null): void {
    if (this.#largest !== null && key > this.#largest) return;
    this.#entries.set(key, actor);
    if (this.#entries.size < 2 * KEPT_KEYS) return;
    const keys = [...this.#entries.keys()].sort();
    for (const dropped of keys.slice(KEPT_KEYS)) this.#entries.delete(dropped);
    this.#largest = keys[KEPT_KEYS - 1] as string;
  }

  page(limit: number): Omit<ActorPage, 'complete'> {
    const live = [...this.#entries.keys()].sort().flatMap((key) => this.#entries.get(key) ?? []);
    const items = live.slice(0, limit);
    return { items, next: live.length > limit ? (items.at(-1) as ListedActor).key : this.#largest };
  }
}

/** Adds committed records to the stream. Returns false if there are no more. */
async function fetchInto(client: Client, topic: Topic, partition: PartitionIndex, stream: PartitionStream) {
  const add = [{ topic: topic.id, partition, offset: id<Offset>(stream.fetchOffset), bytesMax: MIB }];
  const request = { call: 'fetch', session: 0, add, drop: [], bytesMin: 1, bytesMax: MIB, waitMs: 1_000 } as const;
  const { session, parts } = await client.call(request);
  await client.call({ ...request, session, add: [], close: true });
  const [part] = parts;
  if (part?.fault !== undefined) throw CallboardError.from(part.fault);
  if (!part?.bytes.length) return false;
  stream.add(part.bytes, part.aborted);
  return true;
}

export async function listActors(client: Client, plugin: string, query: ActorQuery): Promise<ActorPage> {
  const { prefix, after, limit, mustStop } = query;
  const { topic, partitions } = await client.call({ call: 'describeTopic', name: actorTopicsOf(plugin).state });
  const smallest = new SmallestKeys();
  let complete = true;
  for (const report of partitions) {
    if ('fault' in report) throw CallboardError.from(report.fault);
    const stream = new PartitionStream(topic.name, topic.id, report.partition, report.begin);
    while (stream.fetchOffset < report.end) {
      if (mustStop?.()) return { ...smallest.page(limit), complete: false };
      if (!(await fetchInto(client, topic, report.partition, stream))) {
        complete = false;
        break;
      }
      for (let message = stream.take(); message !== null; message = stream.take()) {
        const { value, timestamp } = message;
        const key = message.key?.toString() ?? PARTITION_KEY;
        if (key !== PARTITION_KEY && key > after && key.startsWith(prefix))
          smallest.set(key, value && { key, bytes: value.length, changedAt: timestamp });
      }
    }
  }
  return { ...smallest.page(limit), complete };
}
