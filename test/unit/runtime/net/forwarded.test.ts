/** The parser of forwarding headers, with examples from RFC 7239 and seeded random input. */
import { isIP } from 'node:net';
import test from 'ava';
import fc from 'fast-check';
import { forwardedClient } from '../../../../runtime/net/forwarded.ts';
import { seedOf } from '../../../support/seeds.ts';

const SEED = { seed: seedOf(1), numRuns: 500 };
const LISTED = ['x-forwarded-for', 'x-forwarded-proto'];
const isTrusted = (address: string): boolean => /^(10\.|127\.0\.0\.1$)/.test(address);
const listed = (addresses: string, schemes?: string, peer = '10.0.0.2') =>
  forwardedClient({ 'x-forwarded-for': addresses, 'x-forwarded-proto': schemes }, LISTED, peer, isTrusted);
const standard = (forwarded: string) => forwardedClient({ forwarded }, ['forwarded'], '10.0.0.2', isTrusted);
const junk = fc.oneof(
  fc.string(),
  fc.string({
    unit: fc.constantFrom('"', '\\', ',', ';', '=', ' ', 'for=', 'proto=https', '10.0.0.9', '[', '::1', ']'),
  }),
);

test('an address may have a port and brackets, and gets the spelling of a socket', (t) => {
  for (const [text, address, port] of [
    ['192.0.2.7', '192.0.2.7', 0],
    ['192.0.2.7:4711', '192.0.2.7', 4711],
    ['2001:DB8:0::1', '2001:db8::1', 0],
    ['[2001:db8::1]', '2001:db8::1', 0],
    ['[2001:db8::1]:4711', '2001:db8::1', 4711],
    ['::ffff:192.0.2.7', '192.0.2.7', 0],
    ['[::ffff:c000:207]:1', '192.0.2.7', 1],
    ['192.0.2.7:_hidden', '192.0.2.7', 0],
  ] as const) {
    t.like(listed(text), { address, port }, text);
    t.like(standard(`For="${text}"`), { address, port }, text);
  }
});

test('an entry that is no address gives an unknown client, and never the entry before it', (t) => {
  for (const text of [
    '',
    'unknown',
    '_hidden',
    'localhost',
    '127.1',
    '010.0.0.1',
    '1.2.3.4:65536',
    'fe80::1%eth0',
    '1.2.3.4 5',
  ]) {
    t.like(listed(`192.0.2.7, ${text}`), { address: undefined }, text);
    t.like(standard(`for=192.0.2.7, for="${text}"`), { address: undefined }, text);
  }
  for (const element of ['proto=https', 'for=1.2.3.4;for=1.2.3.5', 'for=1.2.3.4 x', 'for="1.2.3.4', 'for'])
    t.like(standard(`for=192.0.2.7, ${element}`), { address: undefined }, element);
});

test('only the headers that the proxy sets count', (t) => {
  const headers = { forwarded: 'for=192.0.2.1', 'x-forwarded-for': '192.0.2.2', 'x-forwarded-proto': 'https' };
  const read = (...names: string[]) => forwardedClient(headers, names, '10.0.0.2', isTrusted);
  t.deepEqual(read('forwarded'), { address: '192.0.2.1', port: 0, encrypted: undefined });
  t.deepEqual(read('x-forwarded-for'), { address: '192.0.2.2', port: 0, encrypted: undefined });
  t.deepEqual(read(...LISTED), { address: '192.0.2.2', port: 0, encrypted: true });
  t.is(forwardedClient({ forwarded: 'for=192.0.2.1' }, LISTED, '10.0.0.2', isTrusted), null);
});

test('a scheme that the client may have written does not make it encrypted', (t) => {
  t.like(listed('192.0.2.7', 'https, http'), { encrypted: false });
  t.like(listed('192.0.2.7', 'http, HTTPS'), { encrypted: true });
  t.like(listed('192.0.2.7', ''), { encrypted: false });
  t.like(listed('192.0.2.7, 10.0.0.3', 'wss'), { encrypted: true });
  t.like(listed('192.0.2.7, 10.0.0.3', 'http, https'), { encrypted: false });
  t.like(listed('192.0.2.7, 10.0.0.3', 'https, http, https'), { encrypted: false });
  t.like(standard('for=192.0.2.7;proto=https, for=10.0.0.3;proto=http'), { encrypted: true });
  t.like(standard('for=192.0.2.1;proto=https, for=192.0.2.7'), { encrypted: undefined });
});

test("a client on another proxy's loopback has that proxy's address", (t) => {
  t.like(listed('127.0.0.1'), { address: '10.0.0.2' });
  t.like(listed('::1, 10.0.0.3', 'http', '127.0.0.1'), { address: '10.0.0.3' });
  t.like(listed('127.0.0.5', 'http', '127.0.0.1'), { address: '127.0.0.5' });
  t.like(listed('192.0.2.7, 127.0.0.1'), { address: '192.0.2.7' });
});

test('whatever a client writes into a header, a chain of trusted proxies names that client', (t) => {
  const client = fc.ipV4().filter((address) => !/^(10|127)\./.test(address));
  const check = fc.property(junk, client, fc.nat(3), junk, fc.boolean(), (forged, address, more, host, encrypted) => {
    const chain = [address, ...Array.from({ length: more }, (_, index) => `10.0.1.${index}`)];
    const scheme = encrypted ? 'https' : 'http';
    const expected = { address, port: 0, encrypted };
    t.deepEqual(listed([forged, ...chain].join(', '), [forged, ...chain.map(() => scheme)].join()), expected);
    const elements = chain.map((hop) => `for=${hop};host="${host.replace(/["\\]/g, '\\$&')}";proto=${scheme}`);
    t.deepEqual(standard([forged, ...elements].join(', ')), expected);
  });
  fc.assert(check, SEED);
});

test('any text gives an IP address or none, in linear time', (t) => {
  const check = fc.property(junk, (text) => {
    for (const client of [listed(text, text), standard(text)]) t.not(isIP(client?.address ?? '::'), 0);
  });
  fc.assert(check, SEED);
  const before = process.cpuUsage();
  for (const unit of [' ', '"', '\\', 'a', 'a=', ';', 'for=10.0.0.1,', '1.'])
    for (const read of [listed, standard]) read(`${unit.repeat(64_000 / unit.length)}x`);
  t.true(process.cpuUsage(before).user < 2_000_000);
});
