/** What the NATS connection does with a server's errors and lame duck mode, and how often it looks up names. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { issue } from '../../../../runtime/net/certificates.ts';
import { limitedLookup } from '../../../../runtime/remote/host-lookups.ts';
import type { ConnectionOptions } from '../../../../runtime/remote/nats-client.ts';
import { NatsConnection } from '../../../../runtime/remote/nats-connection.ts';
import { PEER_FRAME_BYTES_MAX } from '../../../../runtime/remote/peer-transport.ts';
import { startNatsServers } from '../../../support/nats-servers.ts';
import { needs } from '../../../support/optional.ts';
import { until } from '../../../support/until.ts';

function open(
  t: ExecutionContext,
  urls: readonly string[],
  { tls, ...login }: Pick<ConnectionOptions, 'user' | 'pass' | 'tls'> = {},
) {
  const seen = {
    warnings: [] as string[],
    disconnections: 0,
    received: 0,
    payloads: [] as Buffer[],
    buffers: new Set<ArrayBufferLike>(),
  };
  const connection = new NatsConnection({
    client: { servers: urls.map((url) => new URL(url).host), ...login },
    tls: () => tls,
    subscriptions: {
      'cb.own': () => void seen.received++,
      'cb.data': (_subject, payload) => {
        seen.payloads.push(Buffer.from(payload));
        seen.buffers.add(payload.buffer);
      },
    },
    disconnected: () => void seen.disconnections++,
    warn: (fields, message) => void seen.warnings.push(`${message} ${JSON.stringify(fields)}`),
  });
  t.teardown(() => connection.close());
  const publishUntil = (what: string, condition: () => unknown) =>
    until(what, () => {
      connection.publish('cb.own', Buffer.of(1));
      return condition();
    });
  return Object.assign(seen, { connection, publishUntil });
}

async function checkFrames(t: ExecutionContext, client: ReturnType<typeof open>): Promise<void> {
  const sizes = [PEER_FRAME_BYTES_MAX, 0, 100_001, 48, 9_000, PEER_FRAME_BYTES_MAX];
  const sent = [...sizes, ...sizes, ...sizes, ...sizes].map((size) => randomBytes(size));
  client.payloads.length = 0;
  client.buffers.clear();
  for (const payload of sent) client.connection.publish('cb.data', payload);
  await until('all frames', () => client.payloads.length === sent.length);
  t.true(sent.every((payload, index) => client.payloads[index]?.equals(payload)));
  t.is(client.buffers.size, 1);
}

needs('nats')('frames arrive in order and in one buffer, also after the connection was lost', async (t) => {
  const nats = await startNatsServers(2);
  t.teardown(nats.stop);
  // While the second server is frozen, the client can only connect to the first.
  nats.children[1]?.kill('SIGSTOP');
  const client = open(t, nats.urls);
  await client.publishUntil('it is connected', () => client.received);
  await checkFrames(t, client);
  const { disconnections } = client;
  nats.children[1]?.kill('SIGCONT');
  nats.children[0]?.kill('SIGKILL');
  await until('the disconnection', () => client.disconnections > disconnections);
  const { received } = client;
  await client.publishUntil('it receives again', () => client.received > received);
  await checkFrames(t, client);
});

test('a server that stops speaking the protocol is disconnected', async (t) => {
  const server = createServer((socket) => {
    socket.write(`INFO ${JSON.stringify({ version: '2.10.0', max_payload: PEER_FRAME_BYTES_MAX })}\r\n`);
    socket
      .on('error', () => {})
      .on('data', (text) => {
        if (text.includes('PING')) socket.write('PONG\r\n');
        if (text.includes('SUB')) socket.write('garbage\r\n');
      });
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const client = open(t, [`nats://127.0.0.1:${(server.address() as AddressInfo).port}`]);
  await until('a second disconnection', () => client.disconnections >= 2);
  t.is(client.received, 0);
});

needs('nats')('a subject that the account may not publish to is named in the log', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-nats-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const user = { user: 'node', password: 'secret', permissions: { publish: { deny: 'cb.>' } } };
  writeFileSync(join(folder, 'nats.conf'), JSON.stringify({ authorization: { users: [user] } }));
  const nats = await startNatsServers(1, ['--config', join(folder, 'nats.conf')]);
  t.teardown(nats.stop);
  const client = open(t, nats.urls, { user: 'node', pass: 'secret' });
  await client.publishUntil('a warning', () => client.warnings.length);
  t.regex(client.warnings[0] ?? '', /lacks a permission .*"publish".*"cb.own"/);
});

needs('nats')('a TLS server is reached by its name, through whichever of its addresses listens', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-nats-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const authority = issue('test authority');
  const { cert, key } = issue('server', authority);
  const file = join(folder, 'server.pem');
  writeFileSync(file, `${cert}\n${key}`);
  const nats = await startNatsServers(1, ['--tls', '--tlscert', file, '--tlskey', file]);
  t.teardown(nats.stop);
  const urls = nats.urls.map((url) => url.replace('127.0.0.1', 'localhost'));
  const client = open(t, urls, { tls: { ca: authority.cert } });
  await client.publishUntil('it receives', () => client.received);
  t.deepEqual(client.warnings, []);
  await checkFrames(t, client);
});

needs('nats')('connections leave a server in lame duck mode without a disconnection', async (t) => {
  const nats = await startNatsServers(2);
  t.teardown(nats.stop);
  // Each picks a random server, so some are on the first.
  const clients = Array.from({ length: 24 }, () => open(t, nats.urls));
  for (const client of clients) await client.publishUntil('it is connected', () => client.received);
  nats.children[0]?.kill('SIGUSR2');
  // The server exits once its last client has left.
  await until('the server has drained', () => nats.children[0]?.exitCode !== null);
  t.regex(clients.flatMap(({ warnings }) => warnings).join(), /lame duck/);
  for (const client of clients) {
    const before = client.received;
    await client.publishUntil('it still receives', () => client.received > before);
    t.is(client.disconnections, 0);
  }
});

needs('nats')('a connection moves behind one address, also if the load balancer switches late', async (t) => {
  const nats = await startNatsServers(2);
  t.teardown(nats.stop);
  let dials = 0;
  const balancer = createServer((socket) => {
    const server = connect(Number(new URL(nats.urls[++dials <= 2 ? 0 : 1] as string).port), '127.0.0.1');
    server.on('error', () => socket.destroy());
    socket
      .on('error', () => server.destroy())
      .pipe(server)
      .pipe(socket);
  }).listen(0, '127.0.0.1');
  t.teardown(() => void balancer.close());
  await once(balancer, 'listening');
  const client = open(t, [`nats://127.0.0.1:${(balancer.address() as AddressInfo).port}`]);
  await client.publishUntil('it is connected', () => client.received);
  nats.children[0]?.kill('SIGUSR2');
  await until('the server has drained', () => nats.children[0]?.exitCode !== null);
  const before = client.received;
  await client.publishUntil('it still receives', () => client.received > before);
  t.deepEqual([client.disconnections, dials], [0, 3]);
});

test('retries share lookups, which become rarer while a name is missing', async (t) => {
  let [now, lookups, exists] = [0, 0, false];
  const resolve = async (): Promise<string[]> => {
    lookups++;
    if (!exists) throw new Error('ENOTFOUND');
    return ['192.0.2.1'];
  };
  const lookUp = limitedLookup(resolve, () => now);
  const retryFor = async (ms: number): Promise<number> => {
    lookups = 0;
    for (const end = now + ms; now < end; now += 50) await Promise.allSettled([lookUp('peer'), lookUp('peer')]);
    return lookups;
  };
  t.is(await retryFor(3_750), 4);
  t.is(await retryFor(60_000), 15);
  exists = true;
  await retryFor(4_000);
  t.is(await retryFor(10_000), 10);
  t.deepEqual(await lookUp('peer'), ['192.0.2.1']);
  t.deepEqual(await lookUp('::1'), ['::1']);
});
