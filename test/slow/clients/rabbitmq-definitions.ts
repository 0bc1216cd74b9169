/** Exports the definitions of a real RabbitMQ, imports them, and compares both brokers' exports and verdicts. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ConfirmChannel, connect } from 'amqplib';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { basic } from '../../support/http.ts';
import { callboard } from '../../support/node.ts';
import { deploy } from './deployment.ts';
import { startRabbitmq } from './rabbitmq-cluster.ts';
import type { Run } from './stage.ts';

const PASSWORD = 'pässword: 1';
const SHOP = 'shop%2Feu';
const OWN = '^(orders\\..*|amq\\.default)$';

const SETUP: [path: string, body: object][] = [
  [`vhosts/${SHOP}`, { description: 'The shop', tags: 'live', default_queue_type: 'quorum' }],
  ['users/orders', { password: PASSWORD, tags: 'management' }],
  ['users/audit', { password: PASSWORD, tags: 'monitoring,policymaker' }],
  ['users/device', { password_hash: '', tags: '' }],
  [`permissions/${SHOP}/orders`, { configure: OWN, write: OWN, read: '^orders\\.|^events$' }],
  ['permissions/%2F/audit', { configure: '', write: '^(?!amq\\.).*', read: '\\.log$|^audit' }],
  [`exchanges/${SHOP}/events`, { type: 'topic', durable: true, arguments: { 'alternate-exchange': 'rest' } }],
  [`exchanges/${SHOP}/rest`, { type: 'fanout', durable: true, internal: true }],
  ['exchanges/%2F/by-header', { type: 'headers', durable: true, auto_delete: true }],
  [
    `queues/${SHOP}/orders.new`,
    { durable: true, arguments: { 'x-delivery-limit': 3, 'x-dead-letter-exchange': 'rest' } },
  ],
  [`queues/${SHOP}/history`, { durable: true, arguments: { 'x-queue-type': 'stream', 'x-max-age': '7D' } }],
  ['queues/%2F/z%C3%A4h.log', { durable: true, arguments: { 'x-max-priority': 5, owner: { team: ['a', 1] } } }],
  [
    `policies/${SHOP}/limits`,
    {
      pattern: '^orders\\.',
      'apply-to': 'queues',
      priority: 2,
      definition: { 'max-length': 100, 'message-ttl': 60_000 },
    },
  ],
  [`operator-policies/${SHOP}/cap`, { pattern: '.*', 'apply-to': 'queues', definition: { 'max-length-bytes': 1e9 } }],
  [`vhost-limits/${SHOP}/max-queues`, { value: 100 }],
  [`bindings/${SHOP}/e/events/q/orders.new`, { routing_key: 'order.#' }],
  [`bindings/${SHOP}/e/events/e/rest`, { routing_key: 'other.*' }],
  ['bindings/%2F/e/by-header/q/z%C3%A4h.log', { arguments: { 'x-match': 'any', level: 3 } }],
];

const managementAt = (port: number, user: string, password: string) => async (route: string, body?: object) => {
  const [method = '', path] = route.split(' ');
  const headers = { ...basic(user, password), 'content-type': 'application/json' };
  const response = await fetch(`http://127.0.0.1:${port}/api/${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  ok(response.ok, `${route}: ${text}`);
  return text && JSON.parse(text);
};

/** Whether each user may declare, bind to and read some queues. */
async function verdicts(port: number): Promise<Record<string, boolean>> {
  const found: Record<string, boolean> = {};
  for (const [username, vhost, queues] of [
    ['orders', SHOP, ['orders.made', 'made', 'orders']],
    ['audit', '%2F', ['audit.made']],
  ] as const) {
    const connection = await connect({ hostname: '127.0.0.1', port, username, password: PASSWORD, vhost });
    const attempt = async (name: string, step: (channel: ConfirmChannel) => Promise<unknown>) => {
      const channel = (await connection.createConfirmChannel()).on('error', () => {});
      found[`${username} ${name}`] = await step(channel).then(
        () => true,
        () => false,
      );
    };
    for (const queue of queues) await attempt(`declares ${queue}`, (channel) => channel.assertQueue(queue));
    for (const exchange of ['', 'events', 'amq.topic', 'by-header'])
      await attempt(`publishes to ${exchange}`, async (channel) => {
        channel.publish(exchange, 'none', Buffer.alloc(0));
        await channel.waitForConfirms();
      });
    await attempt('reads', (channel) => channel.get('orders.new'));
    await attempt('binds', (channel) => channel.bindQueue('orders.new', 'events', 'order.#'));
    await connection.close();
  }
  return found;
}

type Entry = Record<string, never>;

/** Leaves out what each broker starts with, and what the import reports. */
function comparable(definitions: Record<string, Entry[]>): Record<string, Entry[]> {
  const isOwn = (entry: Entry): boolean =>
    /^(guest|admin|bystander.*)$/.test(entry.user ?? entry.name ?? '') || entry.component === 'vhost-limits';
  const order = (entry: Entry): string =>
    ['vhost', 'name', 'user', 'source', 'destination'].map((key) => entry[key]).join();
  const sections = ['users', 'vhosts', 'permissions', 'parameters', 'policies', 'queues', 'exchanges', 'bindings'];
  return Object.fromEntries(
    sections.map((section) => [
      section,
      (definitions[section] ?? []).filter((entry) => !isOwn(entry)).sort((a, b) => order(a).localeCompare(order(b))),
    ]),
  );
}

export async function checkDefinitions(options: Run): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-definitions-'));
  const rabbitmq = await startRabbitmq(options, 1);
  const api = managementAt(rabbitmq.managementPort, 'guest', 'guest');
  const first = await freePorts(options.nodes);
  const secured = { 'auth.enabled': true, 'admin.password': PASSWORD };
  try {
    const deployment = await deploy(options.nodes, (node) => ({ ...secured, 'amqp.managementPort': first + node - 1 }));
    try {
      for (const [path, body] of SETUP) await api(`${path.startsWith('bindings') ? 'POST' : 'PUT'} ${path}`, body);
      const exported = await api('GET definitions');
      const file = join(folder, 'definitions.json');
      writeFileSync(file, JSON.stringify(exported));
      const env = {
        CALLBOARD_USER: 'admin',
        CALLBOARD_PASSWORD: PASSWORD,
        CALLBOARD_SERVER: deployment.servers[0] as string,
      };
      for (let round = 0; round < 2; round++) {
        const { code, stdout: out, stderr: err } = await callboard(['import', 'rabbitmq', file, '--json'], { env });
        strictEqual(code, 0, out + err);
        const reported = JSON.parse(out).notes.map(({ at }: { at: string }) => at.split(' in ')[0]);
        deepStrictEqual(
          reported.filter((at: string) => !at.startsWith('global parameter')),
          ["user 'guest'", "permission of 'audit'", "vhost-limits 'limits'"],
        );
      }
      const again = await managementAt(first + options.nodes - 1, 'admin', PASSWORD)('GET definitions');
      deepStrictEqual(comparable(again), comparable(exported));
      deepStrictEqual(await verdicts(deployment.ports('amqp.port').at(-1) as number), await verdicts(rabbitmq.port));
      const own = await managementAt(first, 'admin', PASSWORD)('GET definitions');
      await api('POST definitions', own);
    } finally {
      await deployment.stop();
    }
  } finally {
    await rabbitmq.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}
