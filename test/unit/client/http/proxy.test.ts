/** The choice of a proxy. These tests open no connection. */
import test from 'ava';
import fc from 'fast-check';
import { proxyFor } from '../../../../src/client/http/proxy.ts';
import { seedOf } from '../../../support/seeds.ts';

const BOTH = { HTTP_PROXY: 'http://plain.test:1', HTTPS_PROXY: 'http://secure.test:2' };
const chosen = (url: string, environment: NodeJS.ProcessEnv) => proxyFor(new URL(url), environment)?.host;

test('each scheme has its variable, and the lower case wins', (t) => {
  const urls = ['http://a.test', 'ws://a.test', 'https://a.test', 'wss://a.test'];
  t.deepEqual(
    urls.map((url) => chosen(url, BOTH)),
    ['plain.test:1', 'plain.test:1', 'secure.test:2', 'secure.test:2'],
  );
  t.is(chosen('https://a.test', { ...BOTH, https_proxy: ' lower.test:3 ' }), 'lower.test:3');
  t.is(chosen('https://a.test', { ...BOTH, https_proxy: '' }), 'secure.test:2');
  t.is(chosen('https://a.test', { HTTP_PROXY: BOTH.HTTP_PROXY }), undefined);
  t.is(chosen('https://a.test', { ...BOTH, no_proxy: 'a.test', NO_PROXY: 'b.test' }), undefined);
});

test('NO_PROXY takes domains, addresses, subnets and ports', (t) => {
  const ROWS: [entries: string, direct: string[], proxied: string[]][] = [
    ['*', ['a.test', '192.0.2.1'], []],
    ['A.test', ['a.test', 'b.a.test:8', 'a.test.'], ['ba.test', 'a.test.b']],
    ['.a.test, *.b.test c.test', ['a.test', 'x.a.test', 'x.b.test', 'c.test'], ['d.test']],
    ['a.test:443,b.test:8', ['a.test', 'b.test:8'], ['a.test:8', 'b.test']],
    ['192.0.2.1,2.9', ['192.0.2.1'], ['192.0.2.10', '192.0.2.9']],
    ['192.0.2.0/25', ['192.0.2.127', '[::ffff:192.0.2.1]'], ['192.0.2.128', 'a.test']],
    [
      '2001:db8::1,[2001:db8::2]:8,2001:db8:1::/48',
      ['[2001:db8::1]', '[2001:db8::2]:8', '[2001:db8:1::5]'],
      ['[2001:db8::2]'],
    ],
    ['192.0.2.0/33,/,.,,', [], ['192.0.2.0', 'a.test']],
  ];
  for (const [NO_PROXY, direct, proxied] of ROWS)
    for (const host of [...direct, ...proxied])
      t.is(
        chosen(`https://${host}`, { ...BOTH, NO_PROXY }) === undefined,
        direct.includes(host),
        `${NO_PROXY}: ${host}`,
      );
});

test('no content of NO_PROXY fails a request or hides a later entry', (t) => {
  const part = fc.constantFrom(...'[]:/.*,% ', '::', '1', '999', '192.0.2.1', 'fe80::1', 'test');
  const hosts = fc.constantFrom('a.test', '192.0.2.1', '[2001:db8::1]');
  fc.assert(
    fc.property(fc.string({ unit: part }), hosts, (junk, host) => {
      t.is(chosen(`http://${host}`, { ...BOTH, NO_PROXY: `${junk},${host}` }), undefined);
    }),
    { seed: seedOf(1), numRuns: 1_000 },
  );
});

test('loopback and link-local addresses never go to a proxy on another machine', (t) => {
  const loopback = ['localhost', 'bucket.localhost', '127.0.0.9', '[::1]', '[::ffff:127.0.0.1]', '0.0.0.0'];
  const local = { HTTP_PROXY: '127.0.0.1:3128' };
  for (const host of loopback) {
    for (const environment of [BOTH, local, { ...BOTH, NODE_USE_ENV_PROXY: '1' }, { HTTP_PROXY: 'socks5://a.test' }])
      t.is(chosen(`http://${host}`, environment), undefined, host);
    t.is(chosen(`http://${host}`, { ...local, NODE_USE_ENV_PROXY: '1' }), '127.0.0.1:3128', host);
  }
  for (const host of ['169.254.1.1', '[fe80::1]', '[fd00:ec2::1]'])
    t.is(chosen(`http://${host}`, { ...local, NODE_USE_ENV_PROXY: '1' }), undefined, host);
});

test('a proxy that cannot be used is an error that does not show its password', (t) => {
  for (const HTTPS_PROXY of ['socks5://user:hunter2@a.test', 'http://user:hunter2@'])
    t.throws(() => chosen('https://a.test', { HTTPS_PROXY }), { message: /^HTTPS_PROXY must be (?!.*hunter2)/ });
});
