/** Server addresses, and WebSocket URLs with and without a port. */
import test from 'ava';
import { parseServers } from '../../../../src/cli/parse.ts';
import { connect } from '../../../../src/client/index.ts';
import { checkServer, parseServer } from '../../../../src/client/network/address.ts';
import { configuredServers, parseServerList } from '../../../../src/client/network/bootstrap.ts';
import type { ServerAddress, Transport } from '../../../../src/client/ports.ts';
import { systemClock } from '../../../../src/client/system.ts';
import { FakeNode } from '../../../support/client/fake-node.ts';

test('a WebSocket URL has the standard port and may have a path, in the client, the CLI and a list of servers', (t) => {
  for (const [text, server] of [
    ['wss://a.test', { scheme: 'wss', host: 'a.test', port: 443 }],
    ['ws://a.test/', { scheme: 'ws', host: 'a.test', port: 80 }],
    ['ws://a.test:7626/', { scheme: 'ws', host: 'a.test', port: 7626 }],
    ['WSS://[::1]/a/b%20c/?x=:1', { scheme: 'wss', host: '::1', port: 443, path: '/a/b%20c/?x=:1' }],
    ['ws://a.test:1?x', { scheme: 'ws', host: 'a.test', port: 1, path: '/?x' }],
  ] as const) {
    t.deepEqual(parseServer(text), server);
    t.deepEqual(parseServers(`${text}, ${text}`).map(parseServer), [server, server]);
    t.deepEqual(parseServerList(text), [server]);
  }
  t.deepEqual(parseServer('tls://a.test/'), { scheme: 'tls', host: 'a.test', port: 7625 });
});

test('a path that cannot be used is refused', (t) => {
  for (const text of ['tls://a:1/b', 'ws://a/b#c', 'ws://a/b c', 'ws:///b', 'ws://a:0/b', 'ws://a/\r\nb']) {
    t.throws(() => parseServer(text), { code: 'INVALID_OPTION' }, text);
    t.throws(() => parseServers(text), { message: /not a valid server/ }, text);
  }
  t.throws(() => checkServer({ host: 'a', port: 1, path: '/b' }), { message: /the scheme ws or wss/ });
  t.throws(() => checkServer({ host: 'a', port: 1, scheme: 'ws', path: 'b' }), { message: /begins with \// });
});

test('an error names what is wrong with a URL, and shows no password', (t) => {
  for (const [text, cause] of [
    ['ws://u:hunter2@a:1/p', /user or password/],
    ['wss://hunter2@a', /user or password/],
    ['tls://a:1, tls://u:hunter2,hunter2@b:1', /user or password/],
    ['ws://u:hunter2/@a', /expected host:port/],
    ['ws://a/b c?token=hunter2', /white space/],
    ['ws://a/b#hunter2', /fragment/],
    ['ws://a:65536/b', /port must be/],
    ['ws://a/p?a=1,hunter2', /%2C/],
  ] as const)
    for (const parse of [() => configuredServers({ servers: [text] }), () => parseServers(text)])
      t.notRegex(t.throws(parse, { message: cause }, text).message, /hunter2/);
});

test('a server may be a URL object', (t) => {
  const url = new URL('wss://a.test:8443/b?c');
  for (const options of [{ server: url }, { servers: [url] }])
    t.deepEqual(configuredServers(options), [{ scheme: 'wss', host: 'a.test', port: 8443, path: '/b?c' }]);
});

for (const url of ['wss://a.test', 'wss://a.test/broker'])
  test(`${url} connects and reconnects to port 443`, async (t) => {
    const node = new FakeNode(systemClock);
    const dialled: ServerAddress[] = [];
    const transport: Transport = {
      open(server, handlers) {
        dialled.push(server);
        return node.open(server, handlers);
      },
    };
    await using client = await connect(url, { transport });
    node.disconnect();
    await client.producer().send({ topic: 'a' });
    t.deepEqual(dialled, [parseServer(url), parseServer(url)]);
  });
