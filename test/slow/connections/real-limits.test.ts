/** The connection limit and the long timeouts, on every listener of a real node. simulated.test.ts has them in every run. */
import { once } from 'node:events';
import test from 'ava';
import { generate } from 'mqtt-packet';
import { WebSocket } from 'ws';
import { LISTENERS } from '../../../src/model/listeners.ts';
import { needsOf, realTarget, removeTargets } from '../../support/connections/real-target.ts';
import { checkLimit, SLOW } from '../../support/connections/suite.ts';
import { needs } from '../../support/optional.ts';

let shared: Awaited<ReturnType<typeof realTarget>>;
test.before(async () => {
  shared = await realTarget();
});
test.after.always(removeTargets);

for (const { name } of LISTENERS) {
  const slow = needs(...needsOf(name));
  // The admin API's own clients would count against the native listener's limit.
  if (name !== 'native')
    slow.serial(`${name}: connections above the limit are refused until others close`, (t) =>
      checkLimit(t, shared, name),
    );
  for (const [title, check] of Object.entries(SLOW)) slow(`${name}: ${title}`, (t) => check(t, shared, name));
}

test('a WebSocket message that takes longer than the MQTT keep-alive is served', async (t) => {
  const socket = new WebSocket(`ws://127.0.0.1:${shared.portOf('mqtt_ws')}`, 'mqtt');
  t.teardown(() => socket.terminate());
  await once(socket, 'open');
  socket.send(generate({ cmd: 'connect', clientId: 'thin', keepalive: 20 }));
  await once(socket, 'message');
  const response = Promise.race([once(socket, 'message'), once(socket, 'close')]);
  const payload = Buffer.alloc(70_000);
  const packet = generate({ cmd: 'publish', topic: 'thin', payload, qos: 1, messageId: 1, dup: false, retain: false });
  for (let at = 0; at < packet.length; at += 2_000) {
    await shared.sleep(1_000);
    socket.send(packet.subarray(at, at + 2_000), { fin: at + 2_000 >= packet.length });
  }
  t.deepEqual((await response)[0], generate({ cmd: 'puback', messageId: 1 }));
});
