/** A client that sends its login and resets the connection hides its address, which must not get it past a ban. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createConnection, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { generate } from 'mqtt-packet';
import { fieldsCodec } from '../../../runtime/transport/envelope.ts';
import { connect } from '../../../src/client/index.ts';
import { PROTOCOL_HEADER } from '../../../src/protocols/amqp/frames.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { encodeHello, encodeRequest } from '../../../src/protocols/native/codec.ts';
import { encodeFrame } from '../../../src/protocols/rocketmq/frame.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { encode, login } from '../../support/amqp-wire.ts';
import { basic } from '../../support/http.ts';
import { requestFrame } from '../../support/kafka/frames.ts';
import { needs } from '../../support/optional.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { takeSlots } from '../../support/slots.ts';
import { until } from '../../support/until.ts';

const [BANNED, OTHER] = ['127.0.0.66', '127.0.0.7'];

/** The bytes of a login on each port, sent without waiting for any response. */
const LOGINS: Readonly<Record<string, (user: string) => Uint8Array[]>> = {
  native: (user) => [
    ...encodeHello(fieldsCodec, 1, { versions: [1], client: user, features: [] }),
    ...encodeRequest(fieldsCodec, 2, { call: 'authenticate', mechanism: 'PLAIN', message: `\0${user}\0secret` }),
  ],
  kafka: (client) => [
    requestFrame(saslHandshake, 1, { mechanism: 'PLAIN' }, { client, correlation: 1 }),
    requestFrame(saslAuthenticate, 1, { authBytes: Buffer.from(`\0${client}\0secret`) }, { client, correlation: 2 }),
  ],
  mqtt: (username) => [generate({ cmd: 'connect', clientId: username, username, password: Buffer.from('secret') })],
  amqp: (user) => [PROTOCOL_HEADER, encode(login(user, 'secret'))],
  rocketmq(user) {
    const fields = { a: 'a', b: 'a', d: 1, e: 0, i: '', AccessKey: user, Signature: 'secret' };
    return [encodeFrame({ opaque: 1, flag: 0, binary: false }, { code: 310, fields, body: Buffer.from('a') })];
  },
  admin: (user) => [
    Buffer.from(
      `GET /api/v1/login HTTP/1.1\r\nhost: localhost\r\nauthorization: ${basic(user, 'secret').authorization}\r\n\r\n`,
    ),
  ],
};
const PORTS = Object.keys(LOGINS);

// Only Linux has more than one loopback address by default.
needs('linux')('on no port is the login of a banned address checked, even if it resets its connection', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-resets-'));
  const [plugin, seen] = [join(folder, 'witness.mjs'), join(folder, 'seen')];
  writeFileSync(seen, '');
  writeFileSync(
    plugin,
    `import { appendFileSync } from 'node:fs';
     export default {
       name: 'witness',
       authenticate: ({ user, address }) => (appendFileSync(${JSON.stringify(seen)}, user + ' ' + address + '\\n'), { user }),
     };`,
  );
  const first = await freePorts(PORTS.length);
  await takeSlots(1);
  const node = new TestNode(1, {
    ...Object.fromEntries(PORTS.map((name, index) => [`${name}.port`, first + index])),
    data: join(folder, 'data'),
    shards: 1,
    plugins: plugin,
    'auth.enabled': true,
    'auth.allowCleartext': true,
    'admin.password': PASSWORD,
  });
  t.teardown(() => node.kill().then(() => rmSync(folder, { recursive: true })));
  await node.start();
  await node.ready();
  const send = async (port: string, prefix: string, localAddress: string): Promise<Socket> => {
    const socket = createConnection({ host: '127.0.0.1', port: first + PORTS.indexOf(port), localAddress });
    t.teardown(() => void socket.destroy());
    const bytes = Buffer.concat(LOGINS[port]?.(`${prefix}-${port}`) ?? []);
    await new Promise((resolve) => socket.on('error', t.log).write(bytes, resolve));
    return socket;
  };
  const checked = (prefix: string): string[] =>
    readFileSync(seen, 'utf8')
      .split('\n')
      .filter((line) => line.startsWith(prefix));
  const sendAndReset = async (prefix: string): Promise<void> => {
    node.pause();
    for (const port of PORTS) await once((await send(port, prefix, BANNED)).resetAndDestroy(), 'close');
    node.resume();
  };
  /** Sends the logins until the plugin has been asked about each, which it is not while it starts. */
  const untilChecked = (prefix: string, address: string, sendAll: () => Promise<unknown>) =>
    until(
      async () => {
        const missing = PORTS.filter((port) => !checked(prefix).includes(`${prefix}-${port} ${address}`));
        if (missing.length > 0) await sendAll().then(() => sleep(200));
        return missing;
      },
      { accept: ({ length }) => length === 0 },
    );
  await untilChecked('free', 'unknown', () => sendAndReset('free'));
  await using admin = await connect({ server: node.server, user: 'admin', password: PASSWORD });
  await admin.access().ban({ type: 'address', name: BANNED });
  await sendAndReset('banned');
  await untilChecked('later', OTHER, () => Promise.all(PORTS.map((port) => send(port, 'later', OTHER))));
  t.deepEqual(checked('banned'), []);
});
