/** The `$SYS` topics. Their values are gathered from all coordinators while a client subscribes, and are never stored. */
import type { MqttQuery, MqttStatistics } from '../../../src/model/mqtt/reports.ts';
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import type { Subscription } from '../../../src/routing/subscription-table.ts';
import { authorizeName } from '../rights.ts';
import { ALL_COORDINATORS, type Environment, gather, type Respond } from './environment.ts';
import type { Link, Session, SessionStore } from './session.ts';

type Values = readonly (readonly [topic: string, value: string | number])[];

export class SystemTopics {
  readonly #environment: Environment;
  readonly #store: SessionStore;

  constructor(environment: Environment, store: SessionStore) {
    this.#environment = environment;
    this.#store = store;
  }

  /** Sends the current values to a new subscriber, as retained messages. */
  sendCurrent(session: Session, subscriptions: readonly Subscription[]): void {
    this.#collect((values) => {
      for (const [topic, value] of values) {
        const id = subscriptions.find(({ filter }) => filterMatches(filter, topic))?.id;
        if (id !== undefined) this.#send(session.link, topic, value, true, id === 0 ? [] : [id]);
      }
    });
  }

  update(): void {
    const { matcher } = this.#store;
    if (!matcher.table.hasFilterUnder('$SYS')) return;
    this.#collect((values) => {
      for (const [topic, value] of values)
        for (const { subscriber, ids } of matcher.match(topic.split('/')))
          this.#send(subscriber.link, topic, value, false, ids);
    });
  }

  #send(link: Link | null, topic: string, value: string | number, retain: boolean, ids: readonly number[]): void {
    if (link === null || link.outbox.room === 0) return;
    if (authorizeName(this.#environment.security, link.outbox.principal, 'read', topic, undefined) !== null) return;
    const { now } = this.#environment;
    link.outbox.offer(
      link.feed,
      { topic, payload: Buffer.from(String(value)), headers: [], qos: 0, retain, ids, timestamp: now, position: -1 },
      now,
    );
    link.outbox.flush();
  }

  /** Skips the update if a coordinator is unavailable, because the sums would be wrong. */
  #collect(then: (values: Values) => void): void {
    gather(
      ALL_COORDINATORS,
      (log, done: Respond<MqttStatistics>) =>
        this.#environment.ask(log, { op: 'statistics' } satisfies MqttQuery, done),
      (results) =>
        void (results.every((result) => result.ok) && then(this.#valuesOf(results.map(({ value }) => value)))),
    );
  }

  #valuesOf(parts: readonly MqttStatistics[]): Values {
    const { services, now } = this.#environment;
    const sum = (field: Exclude<keyof MqttStatistics, 'connected'>): number =>
      parts.reduce((total, part) => total + part[field], 0);
    const byNode = new Map<string, number>();
    for (const part of parts)
      for (const [node, count] of Object.entries(part.connected)) byNode.set(node, (byNode.get(node) ?? 0) + count);
    const connected = [...byNode.values()].reduce((total, count) => total + count, 0);
    return [
      ['$SYS/broker/version', `Callboard ${services.facts.version}`],
      ['$SYS/broker/uptime', `${Math.floor((now - services.facts.startedAt) / 1_000)} seconds`],
      ['$SYS/broker/clients/connected', connected],
      ['$SYS/broker/clients/disconnected', sum('sessions') - connected],
      ['$SYS/broker/clients/total', sum('sessions')],
      ['$SYS/broker/subscriptions/count', sum('subscriptions')],
      ['$SYS/broker/retained messages/count', sum('retained')],
      ['$SYS/broker/messages/received', sum('received')],
      ['$SYS/broker/messages/sent', sum('sent')],
      ...[...byNode].map(([node, count]) => [`$SYS/brokers/${node}/clients/connected`, count] as const),
    ];
  }
}
