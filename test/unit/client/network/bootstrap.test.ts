/** The four ways to find the servers. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { connect, type Transport } from '../../../../src/client/index.ts';
import { configuredServers, parseServerList } from '../../../../src/client/network/bootstrap.ts';
import { systemClock } from '../../../../src/client/system.ts';
import { FakeNode } from '../../../support/client/fake-node.ts';
import { seedOf } from '../../../support/seeds.ts';

async function endpoint(t: ExecutionContext, respond: RequestListener): Promise<string> {
  const server = createServer(respond).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

test('code takes precedence over the command line, and that over the environment', (t) => {
  const find = (options: object, ...argv: string[]) =>
    configuredServers(options, { argv, env: { CALLBOARD_SERVER: 'variable' } });
  t.like(find({ server: 'code' }, '--callboard-server=flag'), [{ host: 'code' }]);
  t.like(find({}, '--callboard-server=flag'), [{ host: 'flag' }]);
  t.like(find({}, '--callboard-server', 'a,b'), [{ host: 'a' }, { host: 'b' }]);
  t.like(find({}, '--', '--callboard-server=flag'), [{ host: 'variable' }]);
  t.throws(() => find({}, '--callboard-server'), { code: 'INVALID_OPTION' });
});

test('server lists parse in every format', (t) => {
  const address = fc.record(
    { host: fc.stringMatching(/^[a-z.]{1,9}$/), port: fc.integer({ min: 1, max: 65_535 }) },
    { noNullPrototype: true },
  );
  fc.assert(
    fc.property(fc.array(address, { minLength: 1 }), fc.constantFrom(', ', ';', '\r\n'), (addresses, separator) => {
      const servers = addresses.map(({ host, port }) => `${host}:${port}`);
      for (const text of [servers.join(separator), JSON.stringify({ servers })])
        t.deepEqual(parseServerList(text), addresses);
    }),
    { seed: seedOf(1), numRuns: 30 },
  );
});

test('the client asks the endpoint again when its servers are gone', async (t) => {
  const [old, replacement] = [new FakeNode(systemClock), new FakeNode(systemClock)];
  const server = await endpoint(t, (_, response) => response.end(old.up ? 'fake:1' : 'fake:2'));
  const transport: Transport = { open: (to, handlers) => (to.port === 1 ? old : replacement).open(to, handlers) };
  await using client = await connect({ server, transport });
  old.up = false;
  old.disconnect();
  await client.producer().send({ topic: 'a' });
  t.true(replacement.topics.has('a'));
});

test('a faulty endpoint fails with the reason', async (t) => {
  const transport = new FakeNode(systemClock);
  for (const [status, body, message] of [
    [503, '', /status 503/],
    [200, 'Welcome', /expected a list/],
    [200, ' '.repeat(70_000), /exceeds/],
  ] as const) {
    const server = await endpoint(t, (_, response) => response.writeHead(status).end(body));
    await t.throwsAsync(connect({ server, transport }), { message });
  }
  await t.throwsAsync(connect({ server: await endpoint(t, () => undefined), transport, connectTimeoutMs: 50 }), {
    message: /timed out/,
  });
});
