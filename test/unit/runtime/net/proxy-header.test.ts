/** The parser of PROXY headers, with examples from the specification and seeded random input. */
import test from 'ava';
import fc from 'fast-check';
import { parseProxyHeader } from '../../../../runtime/net/proxy-header.ts';
import { binaryHeader, sslField } from '../../../support/proxy.ts';
import { seedOf } from '../../../support/seeds.ts';

const parse = (text: string) => parseProxyHeader(Buffer.from(text, 'latin1'));
const ENDS = { remoteAddress: '192.0.2.1', remotePort: 56324, localAddress: '192.0.2.11', localPort: 443 };
const SEED = { seed: seedOf(1), numRuns: 500 };

test('a text header names both ends', (t) => {
  t.deepEqual(parse('PROXY TCP4 192.0.2.1 192.0.2.11 56324 443\r\nGET'), {
    length: 43,
    ends: { ...ENDS, encrypted: false },
  });
  t.like(parse('PROXY TCP6 2001:db8::1 ::1 1 2\r\n'), { ends: { remoteAddress: '2001:db8::1', localPort: 2 } });
  t.deepEqual(parse('PROXY UNKNOWN anything\r\n'), { length: 24, ends: null });
});

test('a bad text header is malformed', (t) => {
  for (const line of [
    'TCP4 ::1 ::1 1 2',
    'TCP4 1.2.3.4 1.2.3.4 1',
    'TCP4 1.2.3.4 1.2.3.4 1 65536',
    'UDP4',
    'x'.repeat(107),
  ])
    t.is(parse(`PROXY ${line}\r\n`), 'malformed', line);
});

test('a binary header names both ends, and says whether the client used TLS', (t) => {
  t.deepEqual(parseProxyHeader(binaryHeader(ENDS)), { length: 28, ends: { ...ENDS, encrypted: false } });
  t.like(parseProxyHeader(binaryHeader(ENDS, true)), { ends: { encrypted: true } });
  const v6 = Buffer.from(
    `0d0a0d0a000d0a515549540a21210024${'20010db8'.padEnd(31, '0')}1${'1'.padStart(32, '0')}00010002`,
    'hex',
  );
  t.like(parseProxyHeader(v6), { ends: { remoteAddress: '2001:db8::1', localAddress: '::1', remotePort: 1 } });
});

test("a binary header of the proxy's own connection names no ends, and an oversized one is refused at once", (t) => {
  t.deepEqual(parseProxyHeader(binaryHeader(ENDS).fill(0x20, 12, 13)), { length: 28, ends: null });
  t.is(parseProxyHeader(binaryHeader(ENDS).fill(0xff, 14, 15)), 'malformed');
  t.is(parseProxyHeader(binaryHeader(ENDS).fill(4, 15, 16)), 'malformed');
});

test('every prefix of a header is incomplete, and what follows it changes nothing', (t) => {
  const ends = fc.record({
    remoteAddress: fc.ipV4(),
    localAddress: fc.ipV4(),
    remotePort: fc.nat(65_535),
    localPort: fc.nat(65_535),
  });
  const check = fc.property(ends, fc.boolean(), fc.uint8Array(), fc.nat(), (sent, isText, rest, cut) => {
    const text = `PROXY TCP4 ${sent.remoteAddress} ${sent.localAddress} ${sent.remotePort} ${sent.localPort}\r\n`;
    const header = isText ? Buffer.from(text) : binaryHeader(sent);
    t.is(parseProxyHeader(header.subarray(0, cut % header.length)), 'incomplete');
    t.deepEqual(parseProxyHeader(Buffer.concat([header, rest])), {
      length: header.length,
      ends: { ...sent, encrypted: false },
    });
  });
  fc.assert(check, SEED);
});

test('a damaged header never throws or reaches past its bytes', (t) => {
  const check = fc.property(fc.array(fc.tuple(fc.nat(40), fc.nat(255)), { maxLength: 4 }), (changes) => {
    const bytes = binaryHeader(ENDS, true);
    for (const [at, value] of changes) bytes[at] = value;
    const header = parseProxyHeader(bytes);
    t.true(typeof header === 'string' || header.length <= bytes.length);
  });
  fc.assert(check, SEED);
});

test('a binary header has a name only for a certificate that was presented and verified', (t) => {
  const names = fc.oneof(fc.string({ unit: 'grapheme', maxLength: 64 }), fc.constant('admin\0.example'));
  const check = fc.property(fc.nat(7), fc.constantFrom(0, 0, 1, 21), names, (flags, verification, name) => {
    const header = parseProxyHeader(binaryHeader(ENDS, sslField(flags, verification, name)));
    const counts = [3, 5, 7].includes(flags) && verification === 0 && name !== '' && !name.includes('\0');
    t.like(header, { ends: { encrypted: flags % 2 === 1, certificate: counts ? name : undefined } });
  });
  fc.assert(check, SEED);
  t.like(parseProxyHeader(binaryHeader(ENDS, sslField(7, 0, Uint8Array.of(0xff)))), {
    ends: { certificate: undefined },
  });
});

test('a truncated or damaged field about TLS never throws or gives a part of the name', (t) => {
  const whole = sslField(7, 0, 'administrator');
  for (let length = 0; length < whole.length; length++) {
    t.like(parseProxyHeader(binaryHeader(ENDS, whole.slice(0, length))), { ends: { certificate: undefined } });
    t.like(parseProxyHeader(binaryHeader(ENDS, whole.with(2, Math.max(0, length - 3)))), {
      ends: { certificate: undefined },
    });
  }
  const check = fc.property(fc.nat(whole.length - 1), fc.nat(255), (at, value) => {
    t.like(parseProxyHeader(binaryHeader(ENDS, whole.with(at, value))), { ends: ENDS });
  });
  fc.assert(check, SEED);
});
