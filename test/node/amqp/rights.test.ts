/** Logins, TLS, and the rights that each AMQP method needs. */
import { once } from 'node:events';
import { connect } from 'amqplib';
import test from 'ava';
import { CLIENT_METHODS, METHODS, type MethodName } from '../../../src/protocols/amqp/methods.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { drain, newQueue, open, send, subscribe } from '../../support/amqp/harness.ts';
import { login, OPEN, type Step, table, tune, Wire } from '../../support/amqp-wire.ts';
import { PASSWORD, rule, secureNode, tokenFor } from '../../support/secure-node.ts';

interface Row {
  readonly step: Exclude<Step, Uint8Array>;
  /** Each one is necessary, and together they suffice. Without any, the method needs only a login. */
  readonly rights: readonly string[];
  readonly before: readonly Step[];
}

const row = (name: MethodName, fields = {}, rights: string[] = [], ...before: Step[]): Row => ({
  step: [name, fields],
  rights,
  before,
});
const [queue, exchange] = ['q', 'x'];
const GET: Step = ['basic.get', { queue }];

const ROWS: readonly Row[] = [
  row('connection.update-secret', { secret: Buffer.from(await tokenFor('tester')) }),
  row('channel.open', { channel: 2 }),
  row('channel.flow', { active: true }),
  row('channel.close'),
  row('channel.close-ok', { channel: 2 }),
  row('access.request'),
  row('exchange.declare', { exchange: 'new', type: 'topic' }, ['create exchange new']),
  row('exchange.declare', { exchange, passive: true }, ['describe exchange x']),
  row('exchange.declare', { exchange: 'a', type: 'topic', args: table({ 'alternate-exchange': exchange }) }, [
    'create exchange a',
    'read exchange a',
    'write exchange x',
  ]),
  row('exchange.bind', { exchange, destination: 'new' }, ['read exchange x', 'write exchange new']),
  row('exchange.unbind', { exchange, destination: 'new' }, ['read exchange x', 'write exchange new']),
  row('exchange.delete', { exchange: 'new' }, ['delete exchange new']),
  row('queue.declare', { queue: 'new' }, ['create queue new']),
  row('queue.declare', {}, ['create queue amq.gen-*']),
  row('queue.declare', { queue, passive: true }, ['describe queue q']),
  row('queue.declare', { queue: 'd', args: table({ 'x-dead-letter-exchange': exchange }) }, [
    'create queue d',
    'read queue d',
    'write exchange x',
  ]),
  row('queue.bind', { queue, exchange }, ['read exchange x', 'write queue q']),
  row('queue.bind', { queue, exchange: 'amq.fanout' }, [
    'read exchange amq.fanout',
    'read topic vault',
    'write queue q',
  ]),
  row('queue.unbind', { queue, exchange }, ['read exchange x', 'write queue q']),
  row('queue.purge', { queue: 'new' }, ['read queue new']),
  row('queue.delete', { queue: 'new' }, ['delete queue new']),
  row('basic.qos'),
  row('basic.consume', { queue }, ['read queue q']),
  row('basic.consume', { queue: 'amq.rabbitmq.reply-to', noAck: true }),
  row('basic.cancel'),
  row('basic.cancel-ok'),
  row('basic.get', { queue }, ['read queue q']),
  row('basic.ack', { deliveryTag: 1 }, ['read queue q'], GET),
  row('basic.nack', { deliveryTag: 1 }, ['read queue q'], GET),
  row('basic.reject', { deliveryTag: 1 }, ['read queue q'], GET),
  row('basic.recover', { requeue: true }),
  row('basic.recover-async', { requeue: true }),
  row('basic.publish', { exchange }, ['write exchange x']),
  row('basic.publish', {}, ['write exchange amq.default']),
  row('basic.publish', { exchange: 'amq.fanout' }, ['write exchange amq.fanout', 'write topic vault']),
  row('basic.get', { queue, noAck: true }, ['read queue q', 'read topic vault']),
  row('confirm.select'),
  row('tx.select'),
  row('tx.commit', {}, ['write exchange x'], ['tx.select'], ['basic.publish', { exchange }]),
  row('tx.rollback', {}, [], ['tx.select']),
];

const ADMIN = login('admin', await tokenFor('admin'));
const TESTER = login('tester', await tokenFor('tester'));

/** The methods that open and close a connection: what a new connection sends, and the outcome. */
const CONNECTION_ROWS: readonly (readonly [MethodName, string, ...Step[]])[] = [
  ['connection.start-ok', 'ok', login('tester', PASSWORD), tune(), ...OPEN],
  ['connection.start-ok', 'connection 403', login('tester', 'wrong'), tune(), ...OPEN],
  ['connection.start-ok', 'connection 403', login('guest', 'guest'), tune(), ...OPEN],
  ['connection.start-ok', 'closed', ['connection.start-ok', { mechanism: 'EXTERNAL' }]],
  ['connection.tune-ok', 'connection 504', tune(), ...OPEN],
  ['connection.open', 'connection 504', ...OPEN],
  ['connection.update-secret', 'connection 403', TESTER, tune(), ...OPEN, ['connection.update-secret']],
  ['connection.close', 'closed', ['connection.close']],
  ['connection.close-ok', 'connection 504', ['connection.close-ok']],
];

const port = await freePorts();
const { access, addUser, admin, stop } = await secureNode({
  'amqp.port': port,
  'tls.except': 'amqp',
  'amqp.vhosts': '/,other',
});
await admin.admin().createTopic('vault', { settings: { amqpExchange: 'amq.fanout' } });
await addUser('tester');
test.after.always(stop);

async function attempt({ step, before }: Row, rights: readonly string[]): Promise<string> {
  const rules = rights.map((right) => ({ ...rule('tester', right.replace('*', '')), prefix: right.endsWith('*') }));
  await access.addRules(rules);
  const outcome = await (await Wire.open(port, TESTER)).outcome(...before, step);
  await access.removeRules(rules);
  return outcome;
}

test.before(async (t) => {
  const publish: Step = ['basic.publish', { routingKey: queue }];
  const wire = await Wire.open(port, login('admin', PASSWORD));
  t.is(
    await wire.outcome(
      ['queue.declare', { queue }],
      ['exchange.declare', { exchange, type: 'topic' }],
      // The tester's own bindings stop routing when its rules are removed.
      ['queue.bind', { queue, exchange: 'amq.fanout', routingKey: 'admin' }],
      publish,
      publish,
      publish,
    ),
    'ok',
  );
});

test.serial('every client method has a row, and every other method is refused', async (t) => {
  const covered = new Set<string>([...ROWS.map(({ step }) => step[0]), ...CONNECTION_ROWS.map(([name]) => name)]);
  t.deepEqual([...covered].sort(), Object.keys(CLIENT_METHODS).sort());
  for (const name of Object.keys(METHODS) as MethodName[])
    if (!covered.has(name)) t.regex(await (await Wire.open(port, ADMIN)).outcome([name]), /^connection 50[34]$/, name);
});

for (const [index, one] of ROWS.entries())
  test.serial(`${index + 1}. ${one.step[0]} needs ${['a login', ...one.rights].join(', ')}`, async (t) => {
    const anonymous = new Wire(port);
    t.like(await anonymous.send(one.step).next(), { name: 'connection.close', replyCode: 504 });
    anonymous.socket.destroy();
    for (const missing of one.rights)
      t.is(
        await attempt(
          one,
          one.rights.filter((right) => right !== missing),
        ),
        'channel 403',
        `without ${missing}`,
      );
    t.is(await attempt(one, one.rights), 'ok');
  });

test.serial('rights belong to one virtual host, and losing one stops a consumer without losing messages', async (t) => {
  const { channel: root } = await open(t, port, { username: 'admin', password: PASSWORD, vhost: 'other' });
  const name = await newQueue(root);
  const connectReader = () => open(t, port, { username: 'reader', password: PASSWORD, vhost: 'other' });
  await addUser('reader', `read queue ${name}`);
  await t.throwsAsync((await connectReader()).channel.get(name), { message: /403/ });
  const rules = [rule('reader', `read queue /other/${name}`)];
  await access.addRules(rules);
  const { channel, connection } = await connectReader();
  await subscribe(channel, name, { noAck: true });
  await access.removeRules(rules);
  const [[error]] = await Promise.all([once(channel, 'error'), send(root, name, '1')]);
  t.like(error, { code: 403 });
  t.is(await drain(root, name), '1');
  const closed = once(connection, 'close');
  await access.deleteUser('reader');
  await t.throwsAsync(async () => (await connection.createChannel()).checkQueue(name), { any: true });
  t.like((await closed)[0], { code: 320 });
});

test.serial('a connection opens only after a valid login', async (t) => {
  for (const [name, expected, ...steps] of CONNECTION_ROWS)
    t.is(await new Wire(port).outcome(...steps), expected, name);
});

test.serial('amqplib logs in over TLS', async (t) => {
  const tlsPort = await freePorts();
  const secure = await secureNode({ 'amqp.port': tlsPort });
  t.teardown(secure.stop);
  const connection = await connect(`amqps://admin:${PASSWORD}@127.0.0.1:${tlsPort}`, secure.tls);
  t.regex((await (await connection.createChannel()).assertQueue('')).queue, /^amq\.gen-/);
  await connection.close();
});
