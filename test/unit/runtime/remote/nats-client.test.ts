/** What runtime/remote/nats-client.ts assumes about the internals of `nats`. Check these before you upgrade it. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { type ConnectionOptions, connect, publish } from '../../../../runtime/remote/nats-client.ts';
import { until } from '../../../support/until.ts';

/** Connects to a server that answers only the ping of the handshake, and records what follows it. */
async function open(t: ExecutionContext, options: ConnectionOptions = {}) {
  const seen = { text: '' };
  const server = createServer((socket) => {
    let isConnected = false;
    socket.write(`INFO ${JSON.stringify({ version: '2.10.0', max_payload: 1_000_000 })}\r\n`);
    socket
      .on('error', () => {})
      .on('data', (chunk) => {
        if (isConnected) seen.text += chunk;
        else if (chunk.includes('PING')) {
          isConnected = true;
          socket.write('PONG\r\n');
        }
      });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const servers = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = await connect({ servers, reconnect: false, ...options }, true);
  t.teardown(async () => {
    await client.close();
    server.close();
  });
  return { client, seen };
}

test('package.json pins the installed version of nats', (t) => {
  const read = (path: string) => JSON.parse(readFileSync(path, 'utf8'));
  t.is(read('package.json').dependencies.nats, read('node_modules/nats/package.json').version);
});

test('flushPending writes the queued messages at once and adds nothing, so a large one cannot overtake them', async (t) => {
  const { client, seen } = await open(t);
  const payloads = ['first', 'x'.repeat(100_000), 'last'];
  for (const payload of payloads) publish(client, 'a', Buffer.from(payload), undefined);
  await until('the last message', () => seen.text.includes('last\r\n'));
  t.true(seen.text === payloads.map((payload) => `PUB a ${payload.length}\r\n${payload}\r\n`).join(''));
});

test('_reset forgives the missed pings, but leaves their pongs expected and the next ping scheduled', async (t) => {
  const { client } = await open(t, { pingInterval: 5, maxPingOut: 1_000_000 });
  const { heartbeats, pongs } = client.protocol;
  await until('two missed pings', () => heartbeats.pendings.length >= 2);
  const { timer } = heartbeats;
  const expected = pongs.length;
  heartbeats._reset();
  t.is(heartbeats.pendings.length, 0);
  t.true(expected >= 2);
  t.is(client.protocol.pongs.length, expected);
  t.is(heartbeats.timer, timer);
});

test('the client gives up by the count that _reset clears', async (t) => {
  const { client } = await open(t, { pingInterval: 5, maxPingOut: 2 });
  const { heartbeats } = client.protocol;
  const schedule = heartbeats._schedule.bind(heartbeats);
  let pings = 0;
  heartbeats._schedule = () => {
    if (++pings <= 10) heartbeats._reset();
    schedule();
  };
  await until('the client has given up', () => client.isClosed());
  t.is(pings, 12);
});
