/** Tests the port check at startup. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { freePort } from '../../support/node.ts';
import { bind } from '../../support/slots.ts';
import { startNode } from '../../support/start.ts';

test('all ports in use are reported in one error', async (t) => {
  const ports: Record<string, number> = {};
  for (const key of ['native.port', 'kafka.port', 'kafka.outsidePort', 'admin.port']) {
    const server = createServer().listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    ports[key] = (server.address() as AddressInfo).port;
  }
  const { message } = await t.throwsAsync(startNode({ engine: 'memory', ...ports }));
  for (const [key, port] of Object.entries(ports)) t.regex(message, new RegExp(`:${port}: the port is in use.*${key}`));
  const withoutKafka = await t.throwsAsync(startNode({ engine: 'memory', ...ports, 'kafka.enabled': false }));
  t.is(withoutKafka.message.split('\n').length, 2);
});

test.serial('a node picks no port that another has picked and not yet bound', async (t) => {
  const taken = await freePort();
  const { random } = Math;
  t.teardown(() => void Object.assign(Math, { random }));
  let wasDrawn = false;
  Math.random = () => {
    if (wasDrawn || !new Error().stack?.includes('pickFree')) return random();
    wasDrawn = true;
    return (taken - 20_000 + 0.5) / 12_000;
  };
  const node = await startNode({ engine: 'memory' });
  t.teardown(() => node.stop());
  t.true(wasDrawn);
  t.not(node.native.port, taken);
  const reservation = await bind(node.native.port);
  t.truthy(reservation, 'a node that has started holds no reservation');
  reservation?.close();
});
