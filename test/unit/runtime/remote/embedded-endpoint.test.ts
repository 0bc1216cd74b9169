/** Property tests of the embedded NATS endpoint's parser. */
import test from 'ava';
import fc from 'fast-check';
import { NatsParser } from '../../../../runtime/remote/embedded-endpoint.ts';
import { seedOf } from '../../../support/seeds.ts';

const CONNECT = 'CONNECT {"auth_token":"secret"}\r\n';

function parse(stream: string, chunkBytes = 65_536) {
  const frames: string[] = [];
  const parser = new NatsParser(
    { credential: 'secret' },
    { frame: (frame) => frames.push(Buffer.from(frame).toString('latin1')) },
    () => undefined,
  );
  const bytes = Buffer.from(stream, 'latin1');
  let error = null;
  for (let at = 0; at < bytes.length && error === null; at += chunkBytes)
    error = parser.push(bytes.subarray(at, at + chunkBytes));
  return { frames, error };
}

const binary = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes).toString('latin1'));

test('payloads survive any split into chunks', (t) => {
  for (const [frames, chunkBytes] of fc.sample(fc.tuple(fc.array(binary), fc.integer({ min: 1, max: 99 })), {
    seed: seedOf(1),
    numRuns: 300,
  })) {
    const commands = frames.map((frame, index) =>
      index % 2
        ? `PING\r\npub a b ${frame.length}\r\n${frame}\r\n`
        : `HPUB a 12 ${12 + frame.length}\r\nNATS/1.0\r\n\r\n${frame}\r\n`,
    );
    t.deepEqual(parse(CONNECT + commands.join(''), chunkBytes), { frames, error: null });
  }
});

test('garbage closes the connection and delivers nothing', (t) => {
  for (const garbage of fc.sample(binary, { seed: seedOf(2), numRuns: 500 })) {
    const { frames, error } = parse(`${garbage}\r\nPUB a 1\r\nx\r\n`);
    t.true(error !== null && frames.length === 0);
  }
});

test('each violation gets its NATS error', (t) => {
  t.regex(parse('PUB a 1\r\nx\r\n').error ?? '', /^Authorization Violation/);
  t.regex(parse('CONNECT {"auth_token":7}\r\n').error ?? '', /^Authorization Violation/);
  t.is(parse('x'.repeat(5_000)).error, 'Maximum Control Line Exceeded');
  t.is(parse(`${CONNECT}PUB a 999999999\r\n`).error, 'Maximum Payload Violation');
  t.is(parse(`${CONNECT}PUB a -1\r\n`).error, 'Parser Error');
  t.is(parse(`${CONNECT}PUB a 1\r\nxyz\r\n`).error, 'Parser Error');
});
