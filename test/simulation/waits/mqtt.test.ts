/** What MQTT has checked before a wait must still hold after it. */
import anyTest from 'ava';
import { generate, type IPublishPacket, type Packet, parser, type QoS } from 'mqtt-packet';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { id } from '../../../src/model/ids.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { RARE_HEARTBEATS } from '../../support/rare-heartbeats.ts';
import { LATE_MAPPINGS } from '../../support/waits/mapping-cases.ts';
import { PushWorld, ROOT } from '../../support/waits/push-world.ts';
import { Connection } from '../cluster/connection.ts';
import { type Hello, MQTT_PORT, persistent } from '../mqtt/client.ts';
import { mqtt } from '../mqtt/workload.ts';

const test = anyTest.serial;
const world = new PushWorld({ ...mqtt, settings: { ...mqtt.settings, ...RARE_HEARTBEATS } });
const FORMAT = { protocolVersion: 5 } as const;
const ONE_AT_A_TIME = { properties: { sessionExpiryInterval: 3_600, receiveMaximum: 1 } };
const clients: Client[] = [];

class Client {
  readonly connection: Connection;
  readonly #received: Packet[] = [];

  constructor(username: string, hello: Partial<Hello> = {}, host?: string) {
    const packets = parser(FORMAT).on('packet', (packet) => this.#received.push(packet));
    this.connection = new Connection(
      world.run,
      MQTT_PORT,
      (input) => {
        packets.parse(input);
        return input.length;
      },
      host,
    );
    const session = username === ROOT ? { clientId: '', ...FORMAT } : persistent(username);
    this.send({ cmd: 'connect', ...session, username, password: Buffer.from('secret'), ...hello });
    clients.push(this);
  }

  send(packet: Packet): this {
    this.connection.send(generate(packet, FORMAT));
    return this;
  }

  /** Waits for a packet, and returns its reason code or that of a DISCONNECT. */
  reason(cmd: Packet['cmd']): unknown {
    const find = (): number => this.#received.findIndex((packet) => packet.cmd === cmd || packet.cmd === 'disconnect');
    world.until(() => find() >= 0);
    const [packet] = this.#received.splice(find(), 1) as { reasonCode?: number; granted?: unknown[] }[];
    return packet?.granted?.[0] ?? packet?.reasonCode;
  }

  subscribe(topic: string, qos: QoS = 1): this {
    return this.send({ cmd: 'subscribe', messageId: 100, subscriptions: [{ topic, qos }] });
  }

  unsubscribe(filter: string): this {
    return this.send({ cmd: 'unsubscribe', messageId: 101, unsubscriptions: [filter] });
  }

  publish(topic: string, payload: string, options: Partial<IPublishPacket> = {}): this {
    return this.send({ cmd: 'publish', topic, payload, qos: 1, dup: false, retain: false, messageId: 1, ...options });
  }

  /** Acknowledges messages until no more arrive, and joins their payloads. Waits for the first `count`. */
  take(count = 0): string {
    const find = (): number => this.#received.findIndex(({ cmd }) => cmd === 'publish');
    if (count > 0) world.until(() => find() >= 0);
    if (find() < 0) world.pass();
    if (find() < 0) return '';
    const [{ qos, messageId = 0, payload }] = this.#received.splice(find(), 1) as [IPublishPacket];
    if (qos === 1) this.send({ cmd: 'puback', messageId });
    return payload + this.take(count - 1);
  }
}

function connect(user: string, hello: Partial<Hello> = {}, ...filters: string[]): Client {
  const client = new Client(user, hello);
  client.reason('connack');
  for (const filter of filters) client.subscribe(filter).reason('suback');
  return client;
}

const watch = (filter: string): Client => connect(ROOT, {}, filter);

/** Publishes one message for each character. */
function send(name: string, payloads: string, options: Partial<IPublishPacket> = {}): void {
  const client = connect(ROOT);
  for (const payload of payloads) client.publish(name, payload, options).reason('puback');
  world.pass();
}

const map = (user: string): void => world.createTopic(user, { mqttPrefix: user });

function recreate(user: string): void {
  world.deleteTopic(user);
  map(user);
}

/** A deny rule, and the ways to end a login. */
const lossesOf = (right: (user: string) => string): [string, (user: string) => void][] =>
  Object.entries({ 'a deny rule': (user: string) => world.deny(user, right(user)), ...world.revocations });
const READ_LOSSES = lossesOf((user) => `read mqtt ${user}/#`);
const WRITE_LOSSES = lossesOf((user) => `write mqtt ${user}/#`);

test.afterEach.always(() => {
  for (const { connection } of clients.splice(0)) connection.close();
  world.cleanUp();
});

// ---- CONNECT and SUBSCRIBE

for (const point of ['login', 'connect'])
  for (const [loss, lose] of lossesOf((user) => `read mqttClient ${user}`))
    test(`a CONNECT held at ${point} takes no session over after ${loss}`, (t) => {
      const user = world.addUser();
      const holder = connect(ROOT, persistent(user));
      const hold = world.hold(point);
      const late = new Client(user, { clean: true });
      world.until(() => hold.isReached);
      lose(user);
      hold.release();
      t.is(late.reason('connack'), loss === 'a ban' ? REASON.banned : REASON.notAuthorized);
      t.is(holder.subscribe(user).reason('suback'), 1);
    });

for (const [prefix, point] of [
  ['', 'changes'],
  ['', 'retained'],
  ['$share/g/', 'join'],
  ['$exclusive/', 'join'],
] as const) {
  const subject = `a SUBSCRIBE to ${prefix}name held at ${point}`;

  test(`${subject} is refused after a deny rule, and leaves nothing behind`, (t) => {
    const user = world.addUser();
    const client = connect(user);
    world.during(
      point,
      () => client.subscribe(prefix + user),
      () => world.deny(user, `read mqtt ${user}`),
    );
    t.is(client.reason('suback'), REASON.notAuthorized);
    send(user, '1');
    const other = watch(prefix + user);
    send(user, '2');
    t.deepEqual([client.take(), other.take()], ['', '2']);
  });

  test(`${subject} does not reach the session that replaces its own`, (t) => {
    const user = world.addUser();
    const client = connect(user);
    let next = client;
    world.during(
      point,
      () => client.subscribe(prefix + user),
      () => {
        next = connect(user, { clean: true });
      },
    );
    t.is(client.reason('suback'), REASON.sessionTakenOver);
    const other = watch(prefix + user);
    send(user, '12');
    t.deepEqual([next.take(), other.take()], ['', '12']);
  });
}

test('an exclusive SUBSCRIBE that a takeover interrupts leaves the filter to others', (t) => {
  const user = world.addUser();
  const client = connect(user);
  world.during(
    'retained',
    () => client.subscribe(`$exclusive/${user}`),
    () => connect(user),
  );
  world.pass();
  t.is(connect(ROOT).subscribe(`$exclusive/${user}`).reason('suback'), 1);
});

test('a coordinator whose metadata lags does not refuse a new user', (t) => {
  t.teardown(world.freezeMetadataExcept('n1'));
  const user = world.addUser();
  // Enough client ids to reach the coordinators of the other nodes.
  for (let index = 0; index < 8; index++) {
    const client = new Client(user, { clientId: `${user}-${index}` }, 'n1');
    t.is(client.reason('connack'), REASON.success);
    t.is(client.subscribe(`${user}/in`).reason('suback'), 1);
    t.is(client.publish(`${user}/out`, '1', { qos: 2 }).reason('pubrec'), REASON.success);
  }
});

for (const [change, make] of Object.entries({
  'a recreated topic': recreate,
  'a new coordinator': () => world.replaceCoordinators(),
})) {
  test(`idle subscriptions and a waiting CONNECT and SUBSCRIBE work after ${change}`, (t) => {
    const user = world.addUser();
    map(user);
    const all = [watch(user), watch(`$share/g/${user}`)];
    send(user, '12');
    for (const client of all) client.take(2);
    const subscriber = connect(ROOT);
    const hold = world.hold('connect');
    const late = new Client(user).subscribe(user);
    world.during(
      'retained',
      () => subscriber.subscribe(user),
      () => make(user),
    );
    hold.release();
    t.deepEqual([subscriber.reason('suback'), late.reason('suback')], [1, 1]);
    send(user, '3');
    for (const client of [...all, subscriber, late]) t.is(client.take(1), '3');
  });
}

test('an exclusive subscription that is denied during a failover is free for others', (t) => {
  const user = world.addUser();
  const client = connect(user);
  world.during(
    'retained',
    () => client.subscribe(`$exclusive/${user}`),
    () => {
      world.deny(user, `read mqtt ${user}`);
      world.replaceCoordinators();
    },
  );
  t.is(client.reason('suback'), REASON.notAuthorized);
  t.is(connect(ROOT).subscribe(`$exclusive/${user}`).reason('suback'), 1);
});

// ---- deliveries

for (const [loss, lose] of READ_LOSSES) {
  test(`idle subscribers get nothing after ${loss}, and the other member gets everything`, (t) => {
    const user = world.addUser();
    const [plain, member] = [connect(user, {}, user), connect(user, { clientId: `${user}b` }, `$share/g/${user}`)];
    const other = watch(`$share/g/${user}`);
    lose(user);
    send(user, 'xxx');
    t.deepEqual([plain.take(), member.take(), other.take()], ['', '', 'xxx']);
  });

  test(`messages that wait for Receive Maximum are withheld after ${loss}`, (t) => {
    const user = world.addUser();
    const client = connect(user, ONE_AT_A_TIME, user, `${user}b`);
    send(user, '123');
    send(`${user}b`, '4');
    lose(user);
    t.is(client.take(), loss === 'a deny rule' ? '14' : '1');
    // A denied message is skipped, whereas those of an ended login wait for the next one.
    t.is(connect(ROOT, persistent(user)).take(), loss === 'a deny rule' ? '' : '234');
  });
}

for (const [change, make] of [
  ...READ_LOSSES,
  ['an UNSUBSCRIBE', (user, member) => member.unsubscribe(`$share/g/${user}`).reason('unsuback')],
  ['a takeover', (user) => connect(user, { clean: true })],
] as [string, (user: string, member: Client) => void][])
  test(`a shared message that waits for Receive Maximum goes to another member after ${change}`, (t) => {
    const user = world.addUser();
    const member = connect(user, ONE_AT_A_TIME, `$share/g/${user}`, `${user}b`);
    send(`${user}b`, '1');
    send(user, '2');
    const other = watch(`$share/g/${user}`);
    make(user, member);
    t.deepEqual([member.take(), other.take()], ['1', '2']);
  });

test('retained values that wait for Receive Maximum are withheld once their mapped topic is write-only', (t) => {
  const user = world.addUser();
  map(user);
  for (const name of 'abc') send(`${user}/${name}`, 'x', { retain: true });
  const client = connect(user, ONE_AT_A_TIME, `${user}/#`);
  world.pass();
  world.setMode(user, 'write-only');
  t.is(client.take(), 'x');
});

test('messages of a write-only topic wait in their session until it can be read again', (t) => {
  const user = world.addUser();
  map(user);
  const client = connect(user, {}, `${user}/#`);
  world.setMode(user, 'write-only');
  send(`${user}/a`, '12');
  t.is(client.take(), '');
  world.setMode(user, 'read-write');
  send(`${user}/a`, '3');
  t.is(client.take(), '123');
});

for (const moment of ['before', 'after'])
  test(`unacknowledged messages are not resent if they are denied ${moment} the reconnect`, (t) => {
    const user = world.addUser();
    connect(user, {}, user, `$share/g/${user}b`);
    send(user, '123');
    if (moment === 'before') world.deny(user, `read mqtt ${user}`);
    const client = connect(user, ONE_AT_A_TIME);
    send(`${user}b`, '4');
    if (moment === 'after') world.deny(user, `read mqtt ${user}`);
    t.is(client.take(), moment === 'before' ? '4' : '14');
  });

test('a name that was allowed in a refused poll of a shared subscription is checked again', (t) => {
  const user = world.addUser();
  const hold = world.hold('poll');
  const client = connect(user, {}, `$share/g/${user}/+`);
  send(`${user}/a`, '1');
  send(`${user}/b`, '2');
  client.subscribe(`${user}/a`).reason('suback');
  world.deny(user, `read mqtt ${user}/b`);
  hold.release();
  world.pass();
  world.deny(user, `read mqtt ${user}/a`);
  connect(ROOT).publish(`${user}/a`, '3', { qos: 0 });
  t.is(client.take(), '');
});

test('a QoS 2 delivery that waits for its commit goes to the next login after a ban', (t) => {
  const user = world.addUser();
  const [client, publisher] = [connect(user), connect(ROOT)];
  client.subscribe(user, 2).reason('suback');
  world.during(
    'commit',
    () => publisher.publish(user, '1', { qos: 2 }),
    () => world.revocations['a ban']?.(user),
  );
  t.deepEqual([client.take(), connect(ROOT, persistent(user)).take()], ['', '1']);
});

test('the backlog of a session does not refer to the records of a recreated topic', (t) => {
  const user = world.addUser();
  map(user);
  connect(user, {}, `${user}/a`).connection.close();
  send(`${user}/a`, 'oo');
  recreate(user);
  send(`${user}/b`, 'xx');
  send(`${user}/a`, 'n');
  t.regex(connect(user).take(), /^o*n$/);
});

// ---- publishes

const behindUnsubscribe = (options: Partial<IPublishPacket>) => (client: Client, name: string) =>
  client.unsubscribe('none').publish(name, 'x', options);
const alone = (options: Partial<IPublishPacket>) => (client: Client, name: string) =>
  client.publish(name, 'x', options);

for (const [wait, point, response, start] of [
  ['QoS 0 behind another packet', 'changes', null, behindUnsubscribe({ qos: 0, retain: true })],
  ['QoS 1 behind another packet', 'changes', 'puback', behindUnsubscribe({})],
  ['a retained message before its claim', 'retained', 'puback', alone({ retain: true })],
  ['QoS 2 on its way to the coordinator', 'exactlyOnce', 'pubrec', alone({ qos: 2 })],
  ['QoS 2 at a plugin', 'intercept', 'pubrec', alone({ qos: 2 })],
] as const) {
  for (const [loss, lose] of WRITE_LOSSES)
    test(`${wait} is not published after ${loss}`, (t) => {
      const user = world.addUser();
      const [client, watcher] = [connect(user), watch(user)];
      world.during(
        point,
        () => start(client, user),
        () => lose(user),
      );
      if (response !== null) t.is(client.reason(response), REASON.notAuthorized);
      t.is(watcher.take() + watcher.subscribe(user).take(), '');
    });

  test(`${wait} is published after a change of other rules`, (t) => {
    const user = world.addUser();
    const [client, watcher] = [connect(user), watch(user)];
    world.during(
      point,
      () => start(client, user),
      () => world.deny(user, 'write mqtt other'),
    );
    t.is(watcher.take(), 'x');
  });

  if (response === null) continue;
  for (const [change, make, reason] of [
    ['recreated', recreate, REASON.implementationSpecific],
    ['read-only', (user: string) => world.setMode(user, 'read-only'), REASON.notAuthorized],
  ] as const)
    test(`${wait} is refused once its mapped topic is ${change}`, (t) => {
      const user = world.addUser();
      map(user);
      const [client, watcher] = [connect(user), watch(user)];
      world.during(
        point,
        () => start(client, user),
        () => make(user),
      );
      t.is(client.reason(response), reason);
      t.is(watcher.take(), '');
      world.deleteTopic(user);
    });
}

test('a retained QoS 0 value that waits for its store is not retained after a deny rule', (t) => {
  const user = world.addUser();
  world.unavailable.add('retain');
  connect(user).publish(user, 'x', { qos: 0, retain: true });
  world.pass();
  world.deny(user, `write mqtt ${user}`);
  world.pass();
  world.reset();
  world.pass();
  t.is(watch(user).take(), '');
});

test('QoS 2 at a plugin is published once if the next connection sends it again', (t) => {
  const user = world.addUser();
  const [client, watcher] = [connect(user), watch(user)];
  world.during(
    'intercept',
    () => client.publish(user, 'x', { qos: 2 }),
    () => connect(user).publish(user, 'x', { qos: 2, dup: true }),
  );
  t.is(watcher.take(1), 'x');
});

for (const connection of ['the same', 'the next'])
  test(`a stored QoS 2 message that ${connection} connection resends is not refused after a deny rule`, (t) => {
    const user = world.addUser();
    const [first, watcher] = [connect(user), watch(`${user}/+`)];
    first.publish(`${user}/a`, '1', { qos: 2 }).reason('pubrec');
    world.deny(user, `write mqtt ${user}/a`);
    const client = connection === 'the same' ? first : connect(user);
    t.is(client.publish(`${user}/a`, '1', { qos: 2, dup: true }).reason('pubrec'), REASON.success);
    t.is(client.send({ cmd: 'pubrel', messageId: 1 }).reason('pubcomp'), REASON.success);
    t.is(client.publish(`${user}/a`, '2', { qos: 2 }).reason('pubrec'), REASON.notAuthorized);
    t.is(client.publish(`${user}/b`, '3', { qos: 2 }).reason('pubrec'), REASON.success);
    t.is(watcher.take(), '13');
  });

// ---- wills

for (const [wait, willDelayInterval] of [
  ['its delay', 3],
  ['a plugin', 0],
] as const)
  for (const [change, make, expected] of [
    ['a deny rule', (user: string) => world.deny(user, `write mqtt ${user}`), ''],
    ['a recreated topic', recreate, 'x'],
  ] as const)
    test(`a will that waits for ${wait} is ${expected ? 'published' : 'dropped'} after ${change}`, (t) => {
      const user = world.addUser();
      map(user);
      const watcher = watch(user);
      const hold = world.hold('intercept');
      const will = { topic: user, payload: Buffer.from('x'), qos: 1, properties: { willDelayInterval } } as const;
      connect(user, { will }).connection.close();
      world.pass();
      make(user);
      t.is(hold.isReached, willDelayInterval === 0);
      hold.release();
      world.pass(1_000 * willDelayInterval);
      t.is(watcher.take(), expected);
    });

test("connected clients go on after the broker's own topic is deleted", (t) => {
  const user = world.addUser();
  const client = connect(user, {}, user, `$share/g/${user}`);
  world.deleteTopic('mqtt');
  world.pass(3_000);
  t.is(client.publish(user, 'x').reason('puback'), REASON.success);
  t.is(client.take(), 'xx');
});

// ---- mapped topics

for (const kind of ['new', 'recreated'])
  test(`waiting subscribers get the first record of a ${kind} topic, and later ones do not`, (t) => {
    const user = world.addUser();
    if (kind === 'recreated') map(user);
    const waiting = [watch(user), watch(`$share/g/${user}`)];
    if (kind === 'recreated') world.deleteTopic(user);
    world.createWithRecord(user, { mqttPrefix: user }, '1');
    t.deepEqual(
      [...waiting, watch(user)].map((client) => client.take()),
      ['1', '1', ''],
    );
  });

test('a prefix that is added to a topic does not publish its earlier records', (t) => {
  const name = world.addUser();
  const client = watch(name);
  world.createWithRecord(name, {}, '1');
  world.alterTopic(name, { mqttPrefix: name });
  world.pass();
  send(name, '2');
  t.is(client.take(), '2');
});

for (const [how, change] of Object.entries(LATE_MAPPINGS))
  test(`subscribers get exactly the records after a mapping that ${how}`, (t) => {
    const name = world.addUser();
    const waiting = [connect(name, {}, name), watch(`$share/g/${name}`)];
    change(world, name, { mqttPrefix: name });
    world.wakeCoordinators();
    t.deepEqual([...waiting.map((client) => client.take(1)), watch(name).take()], ['1', '1', '']);
  });

test('a mapping whose start the log has lost continues at the end of the log', (t) => {
  const name = world.addUser();
  const client = watch(name);
  world.createTopic(name, { engine: 'memory' });
  const ends = { topic: world.topic(name).id, offsets: [1_000] };
  const change = { type: 'alter', request: 0, name, settings: { mqttPrefix: name }, ends } as const;
  world.cluster.nodes[0]?.ask(catalogAddress(id(1)), change, () => {});
  world.pass(1_500);
  world.produce(name, '1');
  t.is(client.take(1), '1');
});
