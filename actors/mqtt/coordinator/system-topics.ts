/** The `$SYS` values. They are gathered from all coordinators while a client subscribes, and are never stored. */

import type { Subscription } from '../../../src/core/routing/subscription-table.ts';
import { LOAD_MINUTES, type MqttQuery, type MqttStatistics, type MqttTotals } from '../../../src/model/mqtt/reports.ts';
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { ALL_COORDINATORS } from '../contract.ts';
import type { Environment, Respond } from './environment.ts';
import { NO_HEADERS, volatileOf } from './packet-sender.ts';
import type { Session, SessionStore } from './session.ts';
import type { VolatileRouting } from './volatile-routing.ts';

type Values = readonly (readonly [topic: string, value: string | number])[];
type Count = Exclude<keyof MqttStatistics, 'connected' | 'loads'>;

/** Mosquitto's names under `$SYS/broker/` and `$SYS/broker/load/`. */
const COUNTS: Readonly<Record<string, Count>> = {
  'clients/total': 'sessions',
  'clients/expired': 'expired',
  'subscriptions/count': 'subscriptions',
  'retained messages/count': 'retained',
  'messages/received': 'received',
  'messages/sent': 'sent',
  'bytes/received': 'receivedBytes',
  'bytes/sent': 'sentBytes',
  'publish/messages/received': 'received',
  'publish/messages/sent': 'sent',
  'publish/messages/dropped': 'dropped',
  'publish/bytes/received': 'receivedPayloadBytes',
  'publish/bytes/sent': 'sentPayloadBytes',
};
const LOADS: Readonly<Record<string, keyof MqttTotals>> = {
  connections: 'connections',
  sockets: 'connections',
  'messages/received': 'received',
  'messages/sent': 'sent',
  'publish/received': 'received',
  'publish/sent': 'sent',
  'publish/dropped': 'dropped',
  'bytes/received': 'receivedBytes',
  'bytes/sent': 'sentBytes',
};

export class SystemTopics {
  readonly #environment: Environment;
  readonly #store: SessionStore;
  readonly #routing: VolatileRouting;

  constructor(environment: Environment, store: SessionStore, routing: VolatileRouting) {
    this.#environment = environment;
    this.#store = store;
    this.#routing = routing;
  }

  /** Sends the current values to a new subscriber, as retained messages. */
  sendCurrent(session: Session, subscriptions: readonly Subscription[]): void {
    this.#collect((values) => {
      const { now } = this.#environment;
      for (const [topic, value] of values) {
        const id = subscriptions.find(({ filter }) => filterMatches(filter, topic))?.id;
        if (id === undefined) continue;
        const message = volatileOf(topic, undefined, Buffer.from(String(value)), NO_HEADERS, now);
        session.link?.feed.sendVolatile({ ...message, retain: true, ids: id === 0 ? [] : [id] }, now, true);
      }
      session.link?.packetSender.flush();
    });
  }

  update(): void {
    if (!this.#store.matcher.table.hasFilterUnder('$SYS')) return;
    this.#collect((values) => {
      for (const [topic, value] of values) this.#routing.system(topic, () => String(value));
      this.#routing.flush();
    });
  }

  /** Skips the update if a coordinator is unavailable, because the sums would be wrong. */
  #collect(then: (values: Values) => void): void {
    gatherEach(
      ALL_COORDINATORS,
      (log, done: Respond<MqttStatistics>) =>
        this.#environment.ask(log, { op: 'statistics' } satisfies MqttQuery, done),
      (results) =>
        void (results.every((result) => result.ok) && then(this.#valuesOf(results.map(({ value }) => value)))),
    );
  }

  #valuesOf(parts: readonly MqttStatistics[]): Values {
    const { services, now } = this.#environment;
    const sum = (field: Count): number => parts.reduce((total, part) => total + part[field], 0);
    const load = (field: keyof MqttTotals, index: number): string =>
      parts.reduce((total, { loads }) => total + (loads[field]?.[index] ?? 0), 0).toFixed(2);
    const byNode = new Map<string, number>();
    for (const part of parts)
      for (const [node, count] of Object.entries(part.connected)) byNode.set(node, (byNode.get(node) ?? 0) + count);
    const connected = [...byNode.values()].reduce((total, count) => total + count, 0);
    const own: Values = [
      ['version', `Callboard ${services.facts.version}`],
      ['uptime', `${Math.floor((now - services.facts.startedAt) / 1_000)} seconds`],
      ['clients/connected', connected],
      ['clients/active', connected],
      ['clients/disconnected', sum('sessions') - connected],
      ['clients/inactive', sum('sessions') - connected],
      ['clients/maximum', Math.max(connected, sum('maximum'))],
      ['messages/stored', sum('retained') + sum('queued')],
      ['store/messages/count', sum('retained') + sum('queued')],
      ...Object.entries(COUNTS).map(([name, field]) => [name, sum(field)] as const),
      ...Object.entries(LOADS).flatMap(([name, field]) =>
        LOAD_MINUTES.map((minutes, index) => [`load/${name}/${minutes}min`, load(field, index)] as const),
      ),
    ];
    return [
      ...own.map(([name, value]) => [`$SYS/broker/${name}`, value] as const),
      ...[...byNode].map(([node, count]) => [`$SYS/brokers/${node}/clients/connected`, count] as const),
    ];
  }
}
