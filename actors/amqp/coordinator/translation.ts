/**
 * Merges another cluster's virtual hosts with this one's. An adopted one keeps the coordinators that it had at the source.
 * What only this cluster has defined in it is added at its primary, which passes it on to the secondaries like any other change.
 */
import { type IdMap, NO_IDS, unknownRecord } from '../../../src/core/delivery/translation.ts';
import { qualifiedName, vhostPrefix } from '../../../src/model/amqp/mapping.ts';
import { id, type PartitionId, type TopicId } from '../../../src/model/ids.ts';
import { coordinatorOfScope, type IndexedQueueRef } from '../../../src/model/queues/queue.ts';
import { bindingId } from '../../../src/protocols/amqp/matchers.ts';
import type { ExtensionInit } from '../../queue-coordinator/extension.ts';
import type { Queues } from '../../queue-coordinator/roles.ts';
import { type Retag, recordsOf, TagTable } from '../../queue-coordinator/translation.ts';
import { AMQP_EXTENSION } from '../contract.ts';
import type { Cut } from './cut.ts';
import type { AmqpRecord } from './extension.ts';
import type { Source } from './sources.ts';
import type { Change } from './virtual-host.ts';

/** The rows to which the tags of one coordinator's entries refer. */
export type AmqpSources = readonly Source[];

/** What a promotion needs to know about a part of the state to plan its adoption. */
export type AmqpItem =
  | { readonly kind: 'sources'; readonly sources: AmqpSources }
  | { readonly kind: 'topic'; readonly vhost: string; readonly topic: TopicId }
  /** `member` names an exchange, queue, binding or policy within its virtual host, at its primary only. */
  | { readonly kind: 'queue' | 'other'; readonly vhost: string; readonly member: string | undefined };

export function* amqpItemsOf(engine: Queues): Generator<AmqpItem> {
  for (const record of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION)) {
    if (record.type === 'sources') {
      yield { kind: 'sources', sources: record.all };
      for (const [topic, tag] of record.routed) yield { kind: 'topic', vhost: record.all[tag]?.vhost ?? '', topic };
    } else if (record.type !== 'started') {
      const member = engine.log === coordinatorOfScope(record.vhost) ? memberOf(record) : undefined;
      yield { kind: record.type === 'queue' ? 'queue' : 'other', vhost: record.vhost, member };
    }
  }
}

/** The rows of a coordinator's tags, and those of the topics that it routes. */
export function amqpSourcesOf(engine: Queues): [AmqpSources, Map<TopicId, Source | undefined>] {
  for (const record of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION))
    if (record.type === 'sources')
      return [record.all, new Map(record.routed.map(([topic, tag]) => [topic, record.all[tag]]))];
  return [[], new Map()];
}

function memberOf(record: AmqpRecord): string | undefined {
  if (record.type === 'exchange' || record.type === 'queue') return `${record.type}/${record.definition.name}`;
  if (record.type === 'policy') return `policy/${record.operator}/${record.name}`;
  return record.type === 'bound' ? `binding/${bindingId(record.binding)}` : undefined;
}

const byLocalTopic = <T>(rows: readonly (readonly [TopicId, T])[], ids: IdMap): (readonly [TopicId, T])[] =>
  rows.flatMap(([topic, value]) => {
    const local = ids.topicOf(topic);
    return local === undefined ? [] : [[local, value] as const];
  });

/** No topic has the id 0. */
const translateSource = (source: Source, ids: Pick<IdMap, 'topicOf'>): Source => ({
  ...source,
  topic: ids.topicOf(source.topic) ?? id(0),
});

/** Coordinators have the same ids in all clusters. Tags stay, because they depend on the state that is merged with. */
function translate(record: AmqpRecord, ids: IdMap): AmqpRecord {
  switch (record.type) {
    case 'sources':
      return {
        ...record,
        all: record.all.map((source) => translateSource(source, ids)),
        routed: byLocalTopic(record.routed, ids),
      };
    case 'step': {
      const { cut, change } = record.step;
      return { ...record, step: { ...record.step, cut: byLocalTopic(cut, ids), change: translateChange(change, ids) } };
    }
    case 'widened':
      return { ...record, cut: byLocalTopic(record.cut, ids) };
    case 'started':
    case 'reconfiguring':
    case 'history':
    case 'synced':
    case 'copied':
    case 'retired':
      return record;
    default: {
      const { cut }: { readonly type: string; readonly cut?: Cut } = record;
      return { ...translateChange(record, ids), vhost: record.vhost, ...(cut && { cut: byLocalTopic(cut, ids) }) };
    }
  }
}

function translateChange(change: Change, ids: IdMap): Change {
  switch (change.type) {
    case 'queue':
      return { ...change, id: ids.queueOf(change.id) ?? 0 };
    // These have only names.
    case 'queueDeleted':
    case 'exchange':
    case 'exchangeDeleted':
    case 'bound':
    case 'unbound':
    case 'policy':
    case 'assigned':
      return change;
    default:
      return unknownRecord('AMQP', change);
  }
}

/** @throws TranslationError for a record of a newer release, which a replay would skip or keep as a step. */
export const checkAmqpRecord = (record: unknown): void => void translate(record as AmqpRecord, NO_IDS);

export interface AmqpPlan {
  /** From the items of this cluster's coordinators. */
  readonly ownSources: ReadonlyMap<PartitionId, AmqpSources>;
  adopts(vhost: string): boolean;
  /** Whether an adopted virtual host keeps this member, which only this cluster has. */
  adds(vhost: string, member: string): boolean;
  /** Whether one of this cluster's coordinators goes on routing a topic for the virtual host. */
  keepsRouting(vhost: string, log: PartitionId, topic: TopicId): boolean;
}

export class AmqpMerge {
  readonly #init: ExtensionInit;
  readonly #plan: AmqpPlan;
  readonly #tables = new Map<PartitionId, TagTable<Source>>();
  /** The new ids of the queues that only this cluster has, by their qualified names. */
  readonly #ownQueues = new Map<string, number>();
  readonly #additions: (Change & { readonly vhost: string })[] = [];
  readonly #withSecondaries = new Set<string>();

  constructor(init: ExtensionInit, plan: AmqpPlan) {
    this.#init = init;
    this.#plan = plan;
  }

  #tableOf(log: PartitionId): TagTable<Source> {
    const table = this.#tables.get(log) ?? new TagTable(this.#plan.ownSources.get(log) ?? []);
    this.#tables.set(log, table);
    return table;
  }

  routes(log: PartitionId, topic: TopicId): boolean {
    return this.#tableOf(log).topics.has(topic);
  }

  /** For a queue whose tags refer to `sources`, and which goes to the coordinator `log`. */
  retagOf(sources: AmqpSources, ids: Pick<IdMap, 'topicOf'>, log: PartitionId): Retag {
    const tags: number[] = [];
    return (tag) => {
      tags[tag] ??= this.#tableOf(log).indexOf(translateSource(sources[tag] as Source, ids));
      return tags[tag];
    };
  }

  /** Makes a coordinator route a topic of the other state. */
  route(log: PartitionId, source: Source, ids: Pick<IdMap, 'topicOf'>): void {
    const local = translateSource(source, ids);
    this.#tableOf(log).prepend(local.topic, local);
  }

  addsQueue({ name, scope = '' }: IndexedQueueRef): boolean {
    const prefix = vhostPrefix(scope);
    return this.#plan.adds(scope, `queue/${name.startsWith(prefix) ? name.slice(prefix.length) : name}`);
  }

  /** Call for each queue that it adds, with its id at the primary. */
  queueAdded({ name }: IndexedQueueRef, queue: number): void {
    this.#ownQueues.set(name, queue);
  }

  *adopt(engine: Queues, ids: IdMap): Generator<AmqpRecord> {
    const table = this.#tableOf(engine.log);
    for (const original of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION)) {
      const record = translate(original, ids);
      // A standalone node would take another time for a restart, and delete the queues that are not durable.
      if (record.type === 'started') yield { type: 'started', at: this.#init.startedAt };
      else if (record.type === 'sources')
        for (const [topic, tag] of record.routed) {
          const source = record.all[tag];
          if (source !== undefined && this.#plan.adopts(source.vhost)) table.topics.set(topic, table.indexOf(source));
        }
      else if (this.#plan.adopts(record.vhost)) {
        if (record.type === 'history') this.#withSecondaries.add(record.vhost);
        yield record;
      }
    }
  }

  *keep(engine: Queues): Generator<AmqpRecord> {
    const { log } = engine;
    const plan = this.#plan;
    for (const record of recordsOf<AmqpRecord>(engine, AMQP_EXTENSION)) {
      if (record.type === 'sources') {
        for (const [topic, tag] of record.routed)
          if (plan.keepsRouting(record.all[tag]?.vhost ?? '', log, topic)) this.#tableOf(log).topics.set(topic, tag);
      } else if (record.type === 'started' || !plan.adopts(record.vhost)) yield record;
      else if (log === coordinatorOfScope(record.vhost) && plan.adds(record.vhost, memberOf(record) ?? ''))
        this.#additions.push(record as Change & { readonly vhost: string });
    }
  }

  /** The last records of one coordinator. Call once all coordinators of both clusters are merged. */
  *finish(log: PartitionId): Generator<AmqpRecord> {
    for (const addition of this.#additions) {
      const { vhost } = addition;
      const change = coordinatorOfScope(vhost) === log ? this.#changeOf(addition) : null;
      if (change === null) continue;
      yield { ...change, vhost, ...(this.#withSecondaries.has(vhost) && { cut: [] }) };
      if (change.type === 'policy') yield { type: 'reconfiguring', vhost, topic: change.topic };
    }
    const { rows, topics } = this.#tableOf(log);
    yield { type: 'sources', all: rows, routed: [...topics] };
  }

  #changeOf({ vhost, ...change }: Change & { readonly vhost: string }): Change | null {
    const idOf = (queue: string): number | undefined => this.#ownQueues.get(qualifiedName(vhost, queue));
    if (change.type === 'policy') return { ...change, topic: this.#init.amqp.topicOf(vhost)[0] };
    if (change.type === 'queue') {
      const queue = idOf(change.definition.name);
      return queue === undefined ? null : { type: 'queue', definition: change.definition, id: queue };
    }
    if (change.type !== 'bound') return change;
    // The source decides how its own exchanges and queues are connected.
    const { source, destinationType, destination } = change.binding;
    const isKept = this.#plan.adds(vhost, `${destinationType}/${destination}`)
      ? destinationType !== 'queue' || idOf(destination) !== undefined
      : this.#plan.adds(vhost, `exchange/${source}`);
    return isKept ? change : null;
  }
}
