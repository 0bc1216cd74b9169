/** What AMQP has checked before a wait must still hold after it. */
import anyTest from 'ava';
import { REPLY_TO } from '../../../actors/amqp/contract.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import { AMQP_DOCUMENTS, PLAIN_VHOST } from '../../../src/model/amqp/management.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { decodeMethod, FRAME, PROTOCOL_HEADER } from '../../../src/protocols/amqp/frames.ts';
import type { Method, MethodName } from '../../../src/protocols/amqp/methods.ts';
import { booleanField, tableField } from '../../../src/protocols/amqp/table.ts';
import { Reader } from '../../../src/protocols/amqp/wire.ts';
import { encode, login, type Step, table, tune } from '../../support/amqp-wire.ts';
import { LATE_MAPPINGS } from '../../support/waits/mapping-cases.ts';
import { PushWorld, ROOT } from '../../support/waits/push-world.ts';
import { AMQP_PORT } from '../amqp/client.ts';
import { amqp } from '../amqp/workload.ts';
import { Connection } from '../cluster/connection.ts';

const test = anyTest.serial;
const world = new PushWorld(amqp);
const [FORCED, REFUSED, NOT_FOUND, PRECONDITION] = [320, 403, 404, 406];
const STREAM = table({ 'x-queue-type': 'stream' });
/** A message is dropped after one failed attempt. */
const ONE_ATTEMPT = table({ 'x-queue-type': 'quorum', 'x-delivery-limit': 0 });
const SINGLE_ACTIVE = tableField([['x-single-active-consumer', booleanField(true)]]).bytes;
/** Such a queue is always at the primary. */
const AT_PRIMARY = table({ 'x-overflow': 'reject-publish' });
const clients: Client[] = [];

class Client {
  readonly connection: Connection;
  /** The latest content header, as text. */
  properties = '';
  readonly #received: Method[] = [];

  constructor(user: string, vhost = '/') {
    this.connection = new Connection(world.run, AMQP_PORT, (input) => {
      const end = input.length < 7 ? Number.POSITIVE_INFINITY : 7 + input.readUInt32BE(3);
      if (input.length <= end) return 0;
      if (input[0] === FRAME.method) this.#received.push(decodeMethod(new Reader(input, 7, end)));
      if (input[0] === FRAME.header) this.properties = input.toString('latin1', 7, end);
      return end + 1;
    });
    this.send(PROTOCOL_HEADER, login(user), tune(), ['connection.open', { vhost }], ['channel.open']);
    clients.push(this);
  }

  send(...steps: Step[]): this {
    this.connection.send(Buffer.concat(steps.map(encode)));
    return this;
  }

  /** Waits for the method or a close. */
  next(name: string): Method {
    const find = (): number =>
      this.#received.findIndex((method) => method.name === name || method.name.endsWith('.close'));
    world.until(() => find() >= 0);
    return this.#received.splice(find(), 1)[0] as Method;
  }

  /** `ok` if the method arrives, and otherwise the reply code. */
  outcome(name: MethodName): number | 'ok' {
    const method = this.next(name);
    return 'replyCode' in method ? method.replyCode : 'ok';
  }

  call(name: MethodName, fields = {}): this {
    const reply = this.send([name, fields]).next(`${name}-ok`);
    if ('replyText' in reply) throw new Error(reply.replyText);
    return this;
  }

  declare(queue: string, args: Uint8Array = table({})): this {
    return this.call('queue.declare', { queue, durable: true, args });
  }

  recreate(queue: string, args?: Uint8Array): this {
    return this.call('queue.delete', { queue }).declare(queue, args);
  }

  consume(queue: string, prefetchCount = 1): this {
    return this.call('basic.qos', { prefetchCount }).call('basic.consume', { queue });
  }

  publish(routingKey: string, count = 1, exchange = ''): this {
    for (let left = count; left > 0; left--) this.send(['basic.publish', { exchange, routingKey }]);
    world.pass();
    return this;
  }

  ready(queue: string): number {
    world.pass();
    return (
      this.send(['queue.declare', { queue, passive: true }]).next('queue.declare-ok') as Method<'queue.declare-ok'>
    ).messageCount;
  }

  count(name: MethodName = 'basic.deliver'): number {
    world.pass();
    return this.#received.filter((method) => method.name === name).length;
  }
}

function connect(user: string, vhost?: string): Client {
  const client = new Client(user, vhost);
  client.next('channel.open-ok');
  return client;
}

/** A new user, and a queue of the same name. */
function setUp(args?: Uint8Array) {
  const queue = world.addUser();
  return { queue, root: connect(ROOT).declare(queue, args), client: connect(queue) };
}

/** Only {@link ROOT} reaches the new coordinators before the change is made. */
function duringFailover(change: () => void): void {
  world.unavailable.add('attach');
  world.replaceCoordinators();
  world.pass(1_000);
  change();
  world.reset();
  world.pass(1_000);
}

const lossesOf = (right: string): [string, (user: string) => void][] =>
  Object.entries({ 'a deny rule': (user: string) => world.deny(user, right), ...world.revocations });
/** An ended login closes the connection, possibly after the channel. */
const isRefusal = (outcome: unknown): boolean => outcome === REFUSED || outcome === FORCED;
const ACK: Step = ['basic.ack', { deliveryTag: 1 }];

test.afterEach.always(() => {
  for (const { connection } of clients.splice(0)) connection.close();
  world.cleanUp();
});

for (const point of ['login', 'attach'])
  test(`a connection held at ${point} is closed after a ban`, (t) => {
    const user = world.addUser();
    const hold = world.hold(point);
    const client = new Client(user);
    world.until(() => hold.isReached);
    world.revocations['a ban']?.(user);
    hold.release();
    t.is(client.outcome('connection.close'), FORCED);
  });

// ---- consumers

for (const [loss, lose] of lossesOf('read queue')) {
  test(`after ${loss}, an idle consumer gets nothing and uses no attempt`, (t) => {
    const { queue, root, client } = setUp(ONE_ATTEMPT);
    client.consume(queue);
    lose(queue);
    t.is(root.publish(queue).ready(queue), 1);
    t.true(isRefusal(client.outcome('basic.deliver')));
  });

  for (const [kind, args] of [
    ['a queue', ONE_ATTEMPT],
    ['a stream', STREAM],
  ] as const)
    test(`after ${loss}, an ack brings no further message of ${kind}`, (t) => {
      const { queue, root, client } = setUp(args);
      client.consume(queue);
      root.publish(queue, 2);
      client.next('basic.deliver');
      lose(queue);
      t.true(isRefusal(client.send(ACK).outcome('basic.deliver')));
      t.is(root.ready(queue), args === STREAM ? 2 : 1);
    });

  test(`after ${loss}, a standby consumer is passed over`, (t) => {
    const { queue, root, client } = setUp(SINGLE_ACTIVE);
    const [active, , last] = [connect(ROOT), client, root].map((consumer) => consumer.consume(queue));
    root.publish(queue);
    lose(queue);
    active?.call('channel.close');
    t.deepEqual([client.count(), last?.count()], [0, 1]);
  });

  for (const method of ['basic.get', 'basic.consume'] as const)
    test(`after ${loss}, a waiting ${method} is refused`, (t) => {
      const { queue, root, client } = setUp();
      root.publish(queue);
      world.during(
        'commit',
        () => client.send([method, { queue, noAck: true }]),
        () => lose(queue),
      );
      t.true(isRefusal(client.outcome(`${method}-ok`)));
      t.is(root.ready(queue), 1);
    });
}

for (const [change, make] of Object.entries<(context: ReturnType<typeof setUp>) => void>({
  'a deny rule': ({ queue }) => world.deny(queue, 'read queue'),
  'a recreated stream': ({ queue, root }) => root.recreate(queue, STREAM).publish(queue),
  'a cancel': ({ client }) => client.call('basic.cancel', { consumerTag: 'reader' }),
}))
  test(`a read of a stream delivers nothing after ${change}`, (t) => {
    const { queue, root, client } = setUp(STREAM);
    client.call('basic.qos', { prefetchCount: 1 }).call('basic.consume', { queue, consumerTag: 'reader' });
    world.during(
      'peek',
      () => root.publish(queue),
      () => make({ queue, root, client }),
    );
    t.is(client.count(), 0);
  });

test('a consumer of a recreated queue is cancelled, and its ack settles nothing there', (t) => {
  const { queue, root, client } = setUp(AT_PRIMARY);
  client.consume(queue);
  root.publish(queue, 2).recreate(queue, AT_PRIMARY).publish(queue);
  t.deepEqual([client.count(), client.count('basic.cancel')], [1, 1]);
  client.consume(queue).count();
  client.send(ACK).call('channel.close');
  t.is(root.ready(queue), 1);
});

test('a consumer outlasts a failover only with the same queue and its right', (t) => {
  const cases = [AT_PRIMARY, SINGLE_ACTIVE, STREAM].flatMap((args) =>
    ['same', 'recreated', 'denied'].map((change) => ({ args, change, ...setUp(args) })),
  );
  for (const { queue, client } of cases) client.consume(queue);
  duringFailover(() => {
    for (const { args, change, queue, root } of cases) {
      if (change === 'recreated') root.recreate(queue, args);
      if (change === 'denied') world.deny(queue, 'read queue');
      root.publish(queue);
    }
  });
  for (const { change, client } of cases)
    t.deepEqual(
      [client.count(), client.count('basic.cancel'), client.count('channel.close')],
      [change === 'same', change === 'recreated', change === 'denied'].map(Number),
    );
});

/** The queue has a message, and the client's channel will fail in a second. */
function setUpWithAckDue(): ReturnType<typeof setUp> {
  const { queue, root, client } = setUp(AT_PRIMARY);
  root.publish(queue).declare(`${queue}b`, table({ 'x-consumer-timeout': 1_000 }));
  root.publish(`${queue}b`);
  client.consume(`${queue}b`).next('basic.deliver');
  return { queue, root, client };
}

for (const method of ['basic.get', 'basic.consume'] as const) {
  test(`a ${method} whose queue is deleted while it waits gets 404`, (t) => {
    const { queue, root, client } = setUp();
    world.during(
      method.slice(6),
      () => client.send([method, { queue }]),
      () => root.call('queue.delete', { queue }),
    );
    t.is(client.outcome(`${method}-ok`), NOT_FOUND);
  });

  test(`a ${method} takes no message if its channel fails while it waits`, (t) => {
    const { queue, root, client } = setUpWithAckDue();
    world.during(
      'commit',
      () => client.send([method, { queue, noAck: true }]),
      () => {
        t.is(client.outcome(`${method}-ok`), PRECONDITION);
        world.pass();
      },
    );
    t.is(root.ready(queue), 1);
  });

  test(`a ${method} takes no message if its channel fails during a failover`, (t) => {
    const { queue, root, client } = setUpWithAckDue();
    world.unavailable.add(method.slice(6)).add('attach');
    t.is(client.send([method, { queue, noAck: true }]).outcome(`${method}-ok`), PRECONDITION);
    world.reset();
    world.pass();
    t.is(root.ready(queue), 1);
  });

  test(`a ${method} takes no message if its client leaves while it waits`, (t) => {
    const { queue, root, client } = setUp(AT_PRIMARY);
    root.publish(queue);
    world.unavailable.add(method.slice(6)).add('attach');
    client.send([method, { queue, noAck: true }]).count();
    client.connection.close();
    world.pass();
    world.reset();
    world.pass();
    t.is(root.ready(queue), 1);
  });
}

/** A new queue goes to the coordinator that has the fewest. */
function setUpAtSecondary(): ReturnType<typeof setUp> {
  const root = connect(ROOT);
  for (const name of 'abcd') root.declare(name, AT_PRIMARY);
  return setUp();
}

test('a purge that waits for the coordinator of its queue is refused after a deny rule', (t) => {
  const { queue, root, client } = setUpAtSecondary();
  root.publish(queue);
  world.unavailable.add('inspect');
  client.send(['queue.purge', { queue }]);
  world.pass();
  world.deny(queue, 'read queue');
  world.pass();
  world.reset();
  t.deepEqual([client.outcome('queue.purge-ok'), root.ready(queue)], [REFUSED, 1]);
});

test('a purge that has happened is not refused', (t) => {
  const { queue, root, client } = setUpAtSecondary();
  root.publish(queue);
  world.during(
    'commit',
    () => client.send(['queue.purge', { queue }]),
    () => world.deny(queue, 'read queue'),
  );
  t.deepEqual([client.outcome('queue.purge-ok'), root.ready(queue)], ['ok', 0]);
});

for (const [change, make, replies] of [
  ['a failover', () => duringFailover(() => undefined), 1],
  ...lossesOf('read topic amqp').map((loss) => [...loss, 0]),
  ['a cancel', (_: string, client: Client) => client.call('basic.cancel', { consumerTag: 'caller' }), 0],
] as [string, (user: string, client: Client) => void, number][])
  test(`a caller gets ${replies ? 'its' : 'no'} direct reply after ${change}`, (t) => {
    const { queue, root, client } = setUp();
    client.call('basic.consume', { queue: REPLY_TO, noAck: true, consumerTag: 'caller' });
    client.send(['basic.publish', { routingKey: queue, properties: { 'reply-to': REPLY_TO } }]);
    root.consume(queue).count();
    make(queue, client);
    t.regex(root.properties, /reply-to\./);
    root.publish(root.properties.slice(root.properties.indexOf(REPLY_TO)));
    t.is(client.count(), replies);
  });

// ---- publishers

/** Each sends a message to the exchange, and makes the change while the message waits. */
const PUBLISH_WAITS: Record<string, (client: Client, exchange: string, change: () => void) => number | 'ok'> = {
  'its coordinator': (client, exchange, change) => {
    world.during('publish', () => client.call('confirm.select').publish('', 1, exchange), change);
    return client.outcome('basic.ack');
  },
  'the end of a block': (client, exchange, change) => {
    world.during('share', () => client.call('confirm.select').publish('', 1, exchange), change);
    return client.outcome('basic.ack');
  },
  'tx.commit': (client, exchange, change) => {
    client.call('tx.select').publish('', 1, exchange);
    change();
    return client.send(['tx.commit']).outcome('tx.commit-ok');
  },
};

const bind = (root: Client, queue: string, exchange = queue): Client =>
  root.call('exchange.declare', { exchange, type: 'fanout' }).call('queue.bind', { queue, exchange });

for (const [wait, publish] of Object.entries(PUBLISH_WAITS)) {
  for (const [loss, lose] of lossesOf('write exchange'))
    test(`a message that waits for ${wait} is refused after ${loss}`, (t) => {
      const { queue, root, client } = setUp();
      bind(root, queue);
      t.true(isRefusal(publish(client, queue, () => lose(queue))));
      t.is(root.ready(queue), 0);
    });

  const keepsRoute = wait === 'tx.commit';
  test(`a message that waits for ${wait} ${keepsRoute ? 'ignores' : 'follows'} a recreated exchange`, (t) => {
    const { queue, root, client } = setUp();
    bind(root, queue).declare(`${queue}b`);
    t.is(
      publish(client, queue, () => bind(root.call('exchange.delete', { exchange: queue }), `${queue}b`, queue)),
      'ok',
    );
    t.deepEqual([root.ready(queue), root.ready(`${queue}b`)], keepsRoute ? [1, 0] : [0, 1]);
  });

  test(`a message that waits for ${wait} ${keepsRoute ? 'reaches' : 'misses'} a recreated, unbound queue`, (t) => {
    const { queue, root, client } = setUp();
    bind(root, queue);
    t.is(
      publish(client, queue, () => root.recreate(queue)),
      'ok',
    );
    t.is(root.ready(queue), Number(keepsRoute));
  });

  test(`a message that waits for ${wait} reaches an idle consumer through a recreated mapped topic`, (t) => {
    const { queue, root, client } = setUp();
    world.createTopic(queue, { amqpExchange: queue });
    bind(root, queue).consume(queue, 10).publish('', 2, queue);
    const outcome = publish(client, queue, () => {
      world.deleteTopic(queue);
      world.createTopic(queue, { amqpExchange: queue });
    });
    t.deepEqual([outcome, root.count()], ['ok', 3]);
  });
}

for (const kind of ['new', 'recreated'])
  test(`bound queues get the first record of a ${kind} mapped topic, and later ones do not`, (t) => {
    const { queue: exchange, root } = setUp();
    if (kind === 'recreated') world.createTopic(exchange, { amqpExchange: exchange });
    bind(root, exchange);
    const add = (queue: string): string => {
      root.declare(queue).call('queue.bind', { queue, exchange });
      return queue;
    };
    // Several queues, to reach the secondaries too.
    const bound = [...'abcd'].map((suffix) => add(exchange + suffix));
    if (kind === 'recreated') world.deleteTopic(exchange);
    world.createWithRecord(exchange, { amqpExchange: exchange }, 'first');
    t.deepEqual(
      [...bound, add(`${exchange}late`)].map((queue) => root.ready(queue)),
      [1, 1, 1, 1, 0],
    );
  });

for (const [how, change] of Object.entries(LATE_MAPPINGS))
  test(`bound queues get exactly the records after a mapping that ${how}`, (t) => {
    const { queue: exchange, root } = setUp();
    bind(root, exchange);
    const queues = [...'abcd'].map((suffix) => exchange + suffix);
    for (const queue of queues) root.declare(queue).call('queue.bind', { queue, exchange });
    change(world, exchange, { amqpExchange: exchange });
    world.wakeCoordinators();
    t.deepEqual(
      queues.map((queue) => root.ready(queue)),
      [1, 1, 1, 1],
    );
  });

test('a blocked message does not reach a recreated virtual host', (t) => {
  const user = world.addUser();
  const define = (deleting: boolean): void =>
    world.write(AMQP_DOCUMENTS, [`vhost/${user}`, { ...PLAIN_VHOST, deleting }]);
  define(false);
  const client = connect(user, user);
  world.during(
    'share',
    () => client.publish('jobs'),
    () => {
      define(true);
      t.is(client.outcome('connection.close'), FORCED);
      define(false);
      connect(ROOT, user).declare('jobs');
    },
  );
  t.is(connect(ROOT, user).ready('jobs'), 0);
});

test("connected clients go on after the virtual host's topic is deleted", (t) => {
  const { queue, root, client } = setUp();
  client.consume(queue, 10);
  root.publish(queue, 2);
  world.deleteTopic('amqp');
  t.is(root.call('confirm.select').publish(queue).outcome('basic.ack'), 'ok');
  t.is(client.count(), 3);
});

// ---- what has gone

const QUEUES = ['first', 'second', 'third', 'fourth'];

/** The AMQP records that the queue coordinators would write into their snapshots. */
const storedText = (): string =>
  world
    .extensions()
    .map((one) => JSON.stringify([...one.snapshot()]))
    .join();

function deleteVhost(name: string): void {
  const client = connect(ROOT, name);
  for (const queue of QUEUES) client.call('queue.delete', { queue });
  client.call('connection.close');
  world.write(AMQP_DOCUMENTS, [`vhost/${name}`, null]);
  world.deleteTopic(`amqp.${name}`);
}

function useVhost(name: string): number[] {
  world.write(AMQP_DOCUMENTS, [`vhost/${name}`, PLAIN_VHOST]);
  world.pass();
  const client = connect(ROOT, name);
  for (const queue of QUEUES) client.declare(queue).publish(queue);
  return QUEUES.map((queue) => client.ready(queue));
}

test('a deleted virtual host leaves all its coordinators, and its name works again at any point of that', (t) => {
  for (const [index, afterMs] of [0, 3_200, 3_700, 4_200, 6_000].entries()) {
    t.deepEqual(useVhost('preview'), [1, 1, 1, 1]);
    t.regex(storedText(), /"copied"[^}]*"preview"/);
    deleteVhost('preview');
    world.pass(afterMs);
    if (index % 2 === 1) world.replaceCoordinators();
  }
  world.untilSlowly(() => !storedText().includes('preview'));
  world.replaceCoordinators();
  world.pass(3_000);
  t.notRegex(storedText(), /preview/);
  t.deepEqual(useVhost('preview'), [1, 1, 1, 1]);
});

test('a former mapping is remembered only while a waiting message has it, however often others change', (t) => {
  world.createTopic('renamed', { amqpExchange: 'former' });
  const client = connect(ROOT).call('exchange.declare', { exchange: 'former', type: 'fanout' }).declare('patient');
  client.call('queue.bind', { queue: 'patient', exchange: 'former' }).publish('', 1, 'former');
  world.alterTopic('renamed', { amqpExchange: 'present' });
  for (let index = 0; index < 8; index++) {
    world.createTopic(`passing${index}`, { amqpExchange: `passing${index}` });
    world.deleteTopic(`passing${index}`);
  }
  t.notRegex(storedText(), /passing0/);
  world.replaceCoordinators();
  world.pass(29_000);
  world.pass(5_000);
  t.like(client.send(['basic.get', { queue: 'patient', noAck: true }]).next('basic.get-ok'), { exchange: 'former' });
  world.pass(20_000);
  world.untilSlowly(() => !storedText().includes('"exchange":"former"'));
});

test("the messages for a banned user's bindings enter their queue exactly once, through failovers", (t) => {
  const { queue, root, client } = setUp();
  for (const routingKey of ['a', 'b']) client.call('queue.bind', { queue, exchange: 'amq.direct', routingKey });
  const ban = { type: 'user', name: queue } as const;
  world.write(AUTH_NAMESPACE, [documentKeys.ban(ban), ban]);
  for (const routingKey of ['a', 'b', 'a', 'b']) root.publish(routingKey, 50, 'amq.direct');
  duringFailover(() => {});
  t.is(root.ready(queue), 0);
  world.write(AUTH_NAMESPACE, [documentKeys.ban(ban), null]);
  for (const ms of [450, 520, 560]) {
    world.pass(ms);
    world.replaceCoordinators();
  }
  world.pass(3_000);
  t.is(root.ready(queue), 200);
});

/** Its node is not that of the primary. */
function remoteOwnerOf(queue: string, user = ROOT) {
  const primary = `n${world.cluster.state.groupOf(coordinatorOfScope('/'))?.leader}`;
  let client = connect(user);
  while (client.connection.host === primary) client = connect(user);
  return { primary, client: client.call('queue.declare', { queue, exclusive: true }) };
}

test('an exclusive queue outlasts a failover in which its connection waits long to be attached', (t) => {
  const { client } = remoteOwnerOf('waited');
  world.hold('sync');
  world.replaceCoordinators();
  world.pass(12_000);
  world.reset();
  t.is(client.send(['queue.bind', { queue: 'waited', exchange: 'amq.topic' }]).outcome('queue.bind-ok'), 'ok');
});

function loseLink({ client, primary }: ReturnType<typeof remoteOwnerOf>): void {
  for (const node of world.cluster.nodes)
    for (const { router } of [primary, client.connection.host].includes(node.name) ? node.shards : [])
      router.endWatches((target) => target.node !== node.id, 'unreachable');
}

test('an exclusive queue outlasts a link that is lost just as the grace period of a failover ends', (t) => {
  const owner = remoteOwnerOf('unlucky', world.addUser());
  world.replaceCoordinators();
  world.pass(9_000);
  world.unavailable.add('attach');
  loseLink(owner);
  world.pass(3_000);
  world.reset();
  t.is(owner.client.send(['queue.bind', { queue: 'unlucky', exchange: 'amq.topic' }]).outcome('queue.bind-ok'), 'ok');
});

test('an exclusive queue outlasts a lost link to the node of its connection', (t) => {
  const { client, primary } = remoteOwnerOf('linked');
  loseLink({ client, primary });
  world.pass(12_000);
  t.is(client.send(['queue.bind', { queue: 'linked', exchange: 'amq.topic' }]).outcome('queue.bind-ok'), 'ok');
});
