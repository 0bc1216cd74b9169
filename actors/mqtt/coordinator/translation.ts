/** Merges another cluster's MQTT state with that of one coordinator. Its sessions and groups replace those of the same name. */

import { type IdMap, NO_IDS, unknownRecord } from '../../../src/core/delivery/translation.ts';
import { type Retained, unpack } from '../../../src/core/routing/retained-index.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { IndexedQueueRef } from '../../../src/model/queues/queue.ts';
import { tagPrefix, withPrefix } from '../../../src/protocols/mqtt/delivery-tag.ts';
import type { Queues } from '../../queue-coordinator/roles.ts';
import { type Retag, recordsOf, TagTable } from '../../queue-coordinator/translation.ts';
import { MQTT_EXTENSION } from '../contract.ts';
import type { MqttRecord } from './extension.ts';
import { RETAINED_QUEUE } from './sources.ts';

/** What a promotion needs to know about a part of the state to plan its adoption. */
export type MqttItem =
  | { readonly kind: 'sources'; readonly prefixes: readonly string[]; readonly topics: readonly TopicId[] }
  | { readonly kind: 'retained'; readonly sourceLog: PartitionId }
  | { readonly kind: 'session'; readonly client: string; readonly user: string | undefined }
  | { readonly kind: 'other' };

export function* mqttItemsOf(engine: Queues): Generator<MqttItem> {
  for (const record of recordsOf<MqttRecord>(engine, MQTT_EXTENSION)) {
    if (record.type === 'sources')
      yield { kind: 'sources', prefixes: record.prefixes, topics: record.topics.map(([topic]) => topic) };
    else if (record.type === 'retained' || record.type === 'retainedBlock')
      for (const { sourceLog } of record.type === 'retained' ? [record] : unpack(record))
        yield { kind: 'retained', sourceLog };
    else
      yield record.type === 'session'
        ? { kind: 'session', client: record.client, user: record.user }
        : { kind: 'other' };
  }
}

/** The prefix of each topic that a coordinator routes. */
export function mqttPrefixesOf(engine: Queues): Map<TopicId, string | undefined> {
  for (const record of recordsOf<MqttRecord>(engine, MQTT_EXTENSION))
    if (record.type === 'sources') return new Map(record.topics.map(([topic, tag]) => [topic, record.prefixes[tag]]));
  return new Map();
}

/**
 * The indexes of prefixes and the ids of wills stay, because they depend on the state that the records are merged with.
 * @param hasAccounts a retained value is as confidential as the topic to which it was published, and so needs that topic.
 */
function translate(record: MqttRecord, ids: IdMap, hasAccounts: boolean): MqttRecord[] {
  switch (record.type) {
    case 'sources': {
      const topics = record.topics.flatMap(([topic, prefix]) => {
        const local = ids.topicOf(topic);
        return local === undefined ? [] : [[local, prefix] as const];
      });
      return [{ ...record, topics }];
    }
    case 'session': {
      const { peer: _, ...offline } = record;
      return [offline];
    }
    // The mirror runs on another host, whose start is no sign of a power failure.
    case 'received': {
      const { unsynced: _, ...synced } = record;
      return [synced];
    }
    case 'inflight': {
      const { boot: _, ...synced } = record;
      return [synced];
    }
    case 'superseded':
      return [{ ...record, queue: ids.queueOf(record.queue) ?? 0 }];
    case 'group':
      return [{ ...record, queue: record.queue === null ? null : (ids.queueOf(record.queue) ?? null) }];
    case 'retained':
      return translateRetained(record, ids, hasAccounts);
    case 'retainedBlock':
      return unpack(record).flatMap((entry) => translateRetained(entry, ids, hasAccounts));
    // These have only names, packet ids and positions in a queue, which keeps its positions.
    case 'sessionEnded':
    case 'subscribed':
    case 'unsubscribed':
    case 'groupSubscribed':
    case 'groupUnsubscribed':
    case 'released':
    case 'joined':
    case 'left':
    case 'retainedDeleted':
    case 'will':
    case 'willDue':
    case 'willEnded':
      return [record];
    default:
      return unknownRecord('MQTT', record);
  }
}

function translateRetained({ user, ...entry }: Retained, ids: IdMap, hasAccounts: boolean): MqttRecord[] {
  const [topic, log] = [ids.topicOf(entry.topic), ids.logOf(entry.log)];
  const sourceLog = ids.logOf(entry.sourceLog) ?? (hasAccounts ? undefined : log);
  if (!topic || !log || !sourceLog || entry.offset >= ids.endOf(entry.log)) return [];
  return [{ ...entry, type: 'retained', topic, log, sourceLog, ...(user && { user }) }];
}

/** @throws TranslationError for a record of a newer release, which a replay would skip. */
export const checkMqttRecord = (record: unknown): void => void translate(record as MqttRecord, NO_IDS, false);

export interface MqttPlan {
  readonly isAdopted: boolean;
  /** The local topics that are promoted. */
  readonly topics: ReadonlySet<TopicId>;
  /** From the items of this coordinator in each cluster. */
  readonly ownPrefixes: readonly string[] | undefined;
  readonly sourcePrefixes: readonly string[] | undefined;
}

/** The source's state must come first. */
export class MqttMerge {
  readonly #plan: MqttPlan;
  readonly #prefixes: TagTable<string>;
  readonly #clients = new Set<string>();
  readonly #groups = new Set<string>();
  /** The local index for each of the source's prefixes. */
  #indexes: readonly number[] | undefined;
  #wills = 0;

  constructor(plan: MqttPlan) {
    this.#plan = plan;
    this.#prefixes = new TagTable(plan.ownPrefixes ?? ['']);
  }

  #prefixOf(index: number): number {
    this.#indexes ??= this.#plan.sourcePrefixes?.map((prefix) => this.#prefixes.indexOf(prefix));
    return this.#indexes?.[index] ?? 0;
  }

  retagOf({ name }: IndexedQueueRef): Retag {
    return (tag) => (name === RETAINED_QUEUE ? this.#prefixOf(tag) : withPrefix(tag, this.#prefixOf(tagPrefix(tag))));
  }

  *adopt(engine: Queues, ids: IdMap): Generator<MqttRecord> {
    for (const original of recordsOf<MqttRecord>(engine, MQTT_EXTENSION))
      for (const record of translate(original, ids, engine.security.enabled)) {
        if (record.type === 'session') this.#clients.add(record.client);
        if (record.type === 'group') this.#groups.add(record.group);
        if (record.type !== 'sources') yield this.#renumbered(record);
        else for (const [topic, prefix] of record.topics) this.#prefixes.topics.set(topic, this.#prefixOf(prefix));
      }
  }

  /** A snapshot has no other record with the id of a will. */
  #renumbered(record: MqttRecord): MqttRecord {
    return record.type === 'will' ? { ...record, id: ++this.#wills } : record;
  }

  route(topic: TopicId, prefix: string): void {
    this.#prefixes.prepend(topic, prefix);
  }

  keepsQueue({ name, scope = '' }: IndexedQueueRef): boolean {
    if (name === 'retained') return !this.#plan.isAdopted;
    return !(name === 'session' ? this.#clients : this.#groups).has(scope);
  }

  *keep(engine: Queues): Generator<MqttRecord> {
    const { topics } = this.#prefixes;
    const hasAdopted = topics.size > 0;
    for (const record of recordsOf<MqttRecord>(engine, MQTT_EXTENSION)) {
      if (record.type === 'sources') {
        for (const [topic, prefix] of record.topics)
          if (!hasAdopted || !this.#plan.topics.has(topic)) topics.set(topic, prefix);
      } else if (this.#keeps(record)) yield this.#renumbered(record);
    }
  }

  #keeps(record: MqttRecord): boolean {
    // An exclusive subscription has one member.
    if ('group' in record)
      return !this.#groups.has(record.group) || (record.type === 'joined' && !record.group.startsWith('$exclusive/'));
    return 'client' in record ? !this.#clients.has(record.client) : !this.#plan.isAdopted;
  }

  finish(): MqttRecord[] {
    return [{ type: 'sources', prefixes: this.#prefixes.rows, topics: [...this.#prefixes.topics] }];
  }
}
