/** Every MQTT packet type needs a login, is denied without each of its rights, and is allowed with them. */
import { createHmac } from 'node:crypto';
import test from 'ava';
import type { Packet } from 'mqtt-packet';
import { PACKET } from '../../../src/protocols/mqtt/packets.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { type ConnectOptions, Wire, willOf } from '../../support/mqtt-wire.ts';
import { example } from '../../support/plugins.ts';
import { PASSWORD, rule, secureNode } from '../../support/secure-node.ts';

const DEVICE_SECRET = 'a-test-secret';
process.env.DEVICE_SECRET = DEVICE_SECRET;
const secure = await secureNode({ 'mqtt.port': 0, 'tls.except': 'kafka,mqtt', plugins: example('device-login') });
const port = secure.node.listeners?.find(({ name }) => name === 'mqtt')?.port as number;
await secure.addUser('app');
await secure.admin.admin().createTopic('t', { settings: { mqttPrefix: 'mapped' } });
test.after.always(() => secure.stop());

/** Returns the reason code of the exchange, or that of a failed login. A client id that the broker assigns needs no right. */
const session =
  (exchange: (wire: Wire) => Promise<unknown>, options: ConnectOptions = {}) =>
  async (): Promise<number> => {
    const wire = await Wire.connect(port, {
      clientId: '',
      username: 'app',
      password: Buffer.from(PASSWORD),
      ...options,
    });
    try {
      return wire.connack.reasonCode || Number(await exchange(wire));
    } finally {
      wire.socket.destroy();
    }
  };
const connects = (options: ConnectOptions) => session(async () => 0, options);

interface Row {
  /** A well-formed packet of this type. */
  readonly sample: Packet;
  /** `never` marks the types that a client may not send, whatever its rights. */
  readonly cases: 'never' | readonly (readonly [rights: string, run: () => Promise<number>])[];
}

const forbidden = (sample: Packet): Row => ({ sample, cases: 'never' });
/** The packet concerns only the client's own session, so the connection goes on after it. */
function loginOnly(sample: Packet, response?: Packet['cmd']): Row {
  const run = session(async (wire) => {
    wire.send(sample);
    if (response !== undefined) await wire.next(response);
    return wire.unsubscribe('nothing');
  });
  return { sample, cases: [['', run]] };
}

const messageId = 1;
const ROWS: Record<keyof typeof PACKET, Row> = {
  connect: {
    sample: { cmd: 'connect', protocolVersion: 5, clientId: 'c' },
    cases: [
      ['', connects({})],
      ['read mqttClient c', connects({ clientId: 'c' })],
      ['write mqtt will', connects({ will: willOf('will') })],
    ],
  },
  publish: {
    sample: { cmd: 'publish', topic: 'a', payload: '', qos: 1, messageId, dup: false, retain: false },
    cases: [
      ['write mqtt a', session((wire) => wire.publish('a', 'x'))],
      ['write mqtt a', session((wire) => wire.publish('a', 'x', { qos: 2 }))],
      ['write mqtt kept', session((wire) => wire.publish('kept', 'x', { retain: true }))],
      ['write mqtt mapped/a, write topic t', session((wire) => wire.publish('mapped/a', 'x'))],
    ],
  },
  subscribe: {
    sample: { cmd: 'subscribe', messageId, subscriptions: [{ topic: 'a', qos: 1 }] },
    cases: [
      ['read mqtt a/#', session((wire) => wire.subscribe('a/+'))],
      ['read mqtt a', session((wire) => wire.subscribe('$share/g/a'))],
      ['read mqtt mapped/a, read topic t', session((wire) => wire.subscribe('mapped/a'))],
    ],
  },
  puback: loginOnly({ cmd: 'puback', messageId }),
  pubrec: loginOnly({ cmd: 'pubrec', messageId }, 'pubrel'),
  pubrel: loginOnly({ cmd: 'pubrel', messageId }, 'pubcomp'),
  pubcomp: loginOnly({ cmd: 'pubcomp', messageId }),
  unsubscribe: loginOnly({ cmd: 'unsubscribe', messageId, unsubscriptions: ['a'] }, 'unsuback'),
  pingreq: loginOnly({ cmd: 'pingreq' }, 'pingresp'),
  disconnect: {
    sample: { cmd: 'disconnect' },
    cases: [['', session((wire) => wire.disconnect().then(() => wire.closed()))]],
  },
  auth: forbidden({ cmd: 'auth', reasonCode: 0x19, properties: { authenticationMethod: 'PLAIN' } }),
  connack: forbidden({ cmd: 'connack', reasonCode: 0, sessionPresent: false }),
  suback: forbidden({ cmd: 'suback', messageId, granted: [0] }),
  unsuback: forbidden({ cmd: 'unsuback', messageId, granted: [0] }),
  pingresp: forbidden({ cmd: 'pingresp' }),
};

const FIRST_FAILURE = 0x80;

test('every MQTT packet type has a row', (t) => {
  t.deepEqual(Object.keys(ROWS).sort(), Object.keys(PACKET).sort());
});

for (const [type, { sample, cases }] of Object.entries(ROWS))
  test.serial(`MQTT ${type} needs its rights`, async (t) => {
    const sendAndClose = (wire: Wire): Promise<number | null> => {
      wire.send(sample);
      return wire.closed();
    };
    const withoutLogin = await sendAndClose(new Wire(port));
    t.true(withoutLogin === null || withoutLogin >= FIRST_FAILURE, `reason ${withoutLogin}`);
    if (cases === 'never') t.true((await session(sendAndClose, { username: 'admin' })()) >= FIRST_FAILURE);
    for (const [text, run] of cases === 'never' ? [] : cases) {
      const rights = text.split(', ').filter(Boolean);
      for (const missing of [...rights, undefined]) {
        const rules = rights.filter((right) => right !== missing).map((right) => rule('app', right));
        await secure.access.addRules(rules);
        const reason = await run().finally(() => secure.access.removeRules(rules));
        if (missing === undefined) t.true(reason < FIRST_FAILURE, `reason ${reason} with ${text}`);
        else t.is(reason, REASON.notAuthorized, `without ${missing}`);
      }
    }
  });

test.serial('an authenticator plugin logs in users without accounts, and rules apply to them', async (t) => {
  const passwordOf = (user: string): string => createHmac('sha256', DEVICE_SECRET).update(user).digest('hex');
  const publish = (username: string, password: string, topic: string) =>
    session((wire) => wire.publish(topic, 'x'), { username, password: Buffer.from(password) })();
  const BAD_CREDENTIALS = 0x86;
  const device = { user: 'device-1', password: passwordOf('device-1') };
  await secure.access.addRules([rule('*', 'write mqtt devices/%u'), rule(device.user, 'describe topic t')]);
  t.is(await publish(device.user, device.password, 'devices/device-1'), REASON.success);
  t.is(await publish(device.user, device.password, 'devices/device-2'), REASON.notAuthorized);
  t.is(await publish('device-2', device.password, 'devices/device-2'), BAD_CREDENTIALS);

  const topics = await (await secure.open({ ...device, mechanism: 'PLAIN' })).admin().listTopics();
  t.deepEqual(
    topics.map(({ name }) => name),
    ['t'],
  );

  await secure.addUser('device-3');
  t.is(
    await publish('device-3', passwordOf('device-3'), 'devices/device-3'),
    BAD_CREDENTIALS,
    'an account wins over the plugin',
  );
});

test.serial('by default, no rule allows a client whose id has a wildcard', async (t) => {
  await secure.addUser('meter', 'write mqtt meters/#', 'read mqttClient *');
  const publish = (clientId: string) =>
    session((wire) => wire.publish('meters/7', 'x'), { username: 'meter', clientId })();
  t.deepEqual(await Promise.all(['meter-7/a:b.c', 'meter+', '#'].map(publish)), [
    REASON.success,
    REASON.notAuthorized,
    REASON.notAuthorized,
  ]);
});
