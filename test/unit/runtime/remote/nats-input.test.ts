/** The NATS client's parser reads the same from the reused buffer as from the whole stream. */
import test from 'ava';
import fc from 'fast-check';
import { Parser, type ParserEvent } from 'nats/lib/src/nats-base-client.js';
import { NatsInput } from '../../../../runtime/remote/nats-input.ts';
import { sized } from '../../../support/long.ts';
import { seedOf } from '../../../support/seeds.ts';

const RUNS = { seed: seedOf(4222), numRuns: sized(300, 20_000) };
const BUFFER_BYTES = 256;

const payload = (repeatsMax: number) =>
  fc.tuple(fc.constantFrom('x', '\r\n', 'MSG a 1 9\r\n', '7 '), fc.nat(repeatsMax)).map(([text, n]) => text.repeat(n));
const operation = (repeatsMax: number) =>
  fc.oneof(
    fc.constantFrom('PING\r\n', 'PONG\r\n', '+OK\r\n', "-ERR 'Stale Connection'\r\n"),
    fc.nat(repeatsMax).map((count) => `INFO {"name":"${'MSG 12'.repeat(count)}"}\r\n`),
    payload(repeatsMax).map((text) => `MSG cb.own 1 ${text.length}\r\n${text}\r\n`),
    payload(repeatsMax).map((text) => `MSG cb.own 12 cb.reply.3 ${text.length}\r\n${text}\r\n`),
    payload(repeatsMax).map((text) => `HMSG cb.own 2 16 ${16 + text.length}\r\nNATS/1.0 503\r\n\r\n${text}\r\n`),
  );
const stream = (repeatsMax: number) =>
  fc.array(operation(repeatsMax), { maxLength: 30 }).map((parts) => Buffer.from(parts.join('')));
const readSizes = fc.array(fc.integer({ min: 1, max: 2 * BUFFER_BYTES }), { minLength: 1 });

function recorder() {
  const events: string[] = [];
  const buffers = new Set<ArrayBufferLike>();
  const text = (bytes?: Uint8Array): string => Buffer.from(bytes ?? []).toString();
  const parser = new Parser({
    push({ kind, msg, data }: ParserEvent) {
      events.push([kind, text(msg?.subject), text(msg?.reply), msg?.sid, text(data).trimEnd(), msg?.size].join('|'));
      if (data !== undefined) buffers.add(data.buffer);
    },
  });
  return { events, buffers, parse: (bytes: Uint8Array) => parser.parse(bytes) };
}

/** Alternates between the two ways of adding input. */
function feed(input: NatsInput, bytes: Buffer, sizes: readonly number[]): void {
  for (let at = 0, read = 0; at < bytes.length; read++) {
    const chunk = bytes.subarray(at, at + (sizes[read % sizes.length] as number));
    const count = read % 3 === 0 ? chunk.length : chunk.copy(input.space);
    if (count === 0) throw new Error('there is no space to read into');
    if (read % 3 === 0) input.append(chunk);
    else input.received(count);
    at += count;
  }
}

test('messages that fit the buffer are parsed without a copy, however they are split', (t) => {
  const property = fc.property(stream(18), readSizes, (bytes, sizes) => {
    const [whole, pieces] = [recorder(), recorder()];
    whole.parse(bytes);
    feed(new NatsInput(pieces.parse, BUFFER_BYTES), bytes, sizes);
    t.deepEqual(pieces.events, whole.events);
    t.true(pieces.buffers.size <= 1);
  });
  fc.assert(property, RUNS);
});

test('messages and lines that exceed the buffer arrive too', (t) => {
  const property = fc.property(stream(120), readSizes, (bytes, sizes) => {
    const [whole, pieces] = [recorder(), recorder()];
    whole.parse(bytes);
    feed(new NatsInput(pieces.parse, BUFFER_BYTES), bytes, sizes);
    t.deepEqual(pieces.events, whole.events);
  });
  fc.assert(property, RUNS);
});

test('any bytes are passed on once and in order, and less than a buffer is held back', (t) => {
  const noise = fc.array(fc.oneof(fc.constantFrom('M', 'H', '\r\n', '\n', ' ', '9', '300'), fc.string()), {
    size: 'large',
  });
  const property = fc.property(noise, readSizes, (parts, sizes) => {
    const bytes = Buffer.from(parts.join(''));
    const passed: Buffer[] = [];
    feed(new NatsInput((run) => passed.push(Buffer.from(run)), BUFFER_BYTES), bytes, sizes);
    const all = Buffer.concat(passed);
    t.true(all.equals(bytes.subarray(0, all.length)) && bytes.length - all.length < BUFFER_BYTES);
  });
  fc.assert(property, RUNS);
});
