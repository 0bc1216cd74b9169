/** What an operator sets up before the applications start. */
import { PASSWORD, type Site } from './site.ts';

const LOCAL = `
settings: { log.level: warn, topics.retentionMs: 20d }
rules:
  - { user: app, action: all, type: queue, name: "*" }
  - { user: app, action: all, type: exchange, name: "*" }
  - { user: app, action: all, type: mqttClient, name: "*" }
  - { user: app, action: all, type: mqtt, name: "#" }
  - { user: app, action: all, type: mqtt, name: "private/#", effect: deny }
quotas: [{ user: app, fetchRate: 100MiB }, { client: batch, produceRate: 1MiB }]
alerts: [{ name: late, measure: queuePending, subject: work, above: 1000 }]
`;

/** A mirror does not copy these, so a standby gets them too. */
export async function defineLocal(site: Site): Promise<void> {
  await using root = await site.native('admin');
  for (const user of ['app', 'analyst', 'banned'])
    await root.access().addUser(user, { password: PASSWORD, signingKey: PASSWORD });
  await root.access().ban({ type: 'user', name: 'banned' });
  await site.run(['apply', '-'], LOCAL);
}

/** A standby gets these once the mirror has created their topics. */
export const defineApps = (site: Site): Promise<string> =>
  site.run(['apply', '-'], 'apps: [{ name: team, partitionsMax: 9, storedBytesMax: 1GiB, consume: [orders] }]');

export const defineShared = (site: Site, partitions: number): Promise<string> =>
  site.run(
    ['apply', '-'],
    `
schemas: { subjects: [{ name: typed-value, versions: [{ type: JSON, schema: '{"type":"object"}' }] }] }
topics:
  - { name: orders, partitions: ${partitions}, settings: { retentionMs: 90d, keyIndex: true } }
  - { name: prices, settings: { cleanup: compact } }
  - { name: work, settings: { keepUnconsumed: true } }
  - { name: readings, settings: { mqttPrefix: sensors } }
  - { name: invoices, settings: { amqpExchange: invoices } }
  - { name: typed, schema: { value: typed-value, encoding: plain } }
  - { name: sealed, mode: read-only }
  - { name: stamps, settings: { tiered: true, retentionMs: 40d } }
  - { name: urgent }
  - { name: reports }
  - { name: events }
queues:
  - { name: work, topics: work, settings: { deadLetterTopic: failed, leaseMs: 5min } }
  - { name: urgent, topics: urgent, settings: { priorityMax: 9, leaseMs: 5min } }
amqp:
  - vhost: /
    exchanges: [{ name: invoices }]
    queues: [{ name: due }]
    bindings: [{ source: invoices, queue: due, routingKey: due }]
  - vhost: shop
    description: The web shop
    exchanges: [{ name: events, type: topic }, { name: dead, type: fanout }]
    queues: [{ name: mail, type: quorum }, { name: graveyard }]
    bindings: [{ source: events, queue: mail, routingKey: "order.*" }, { source: dead, queue: graveyard }]
    policies: [{ name: buried, pattern: ^mail$, applyTo: queues, definition: { dead-letter-exchange: dead } }]
rules:
  - { user: app, action: all, type: topic, name: "*" }
  - { user: app, action: all, type: group, name: "*" }
  - { user: app, action: all, type: transaction, name: "*" }
  - { user: analyst, action: read, type: topic, name: "*" }
  - { user: analyst, action: read, type: topic, name: "hr.*", effect: deny }
`,
  );
