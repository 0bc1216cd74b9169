/** Message serialization: round trips and the transfer of arena references. */
import test from 'ava';
import fc from 'fast-check';
import type { Address, Message } from '../../../../runtime/actor.ts';
import { Arena } from '../../../../runtime/memory/arena.ts';
import { ArenaMap } from '../../../../runtime/memory/arena-map.ts';
import { createArena } from '../../../../runtime/memory/arena-memory.ts';
import { AttachmentReader } from '../../../../runtime/transport/attachments.ts';
import { EnvelopeWriter, fieldsCodec, readEnvelope } from '../../../../runtime/transport/envelope.ts';
import { id, type NodeId } from '../../../../src/model/ids.ts';
import { MIB } from '../../../../src/model/limits.ts';

const node = id<NodeId>(1);
const target: Address = { node, name: 'partition/70', incarnation: 0 };
const sender: Address = { node, name: 'connection/0.12', incarnation: 4_000_000_000 };

function world(): { arena: Arena; here: ArenaMap; there: ArenaMap } {
  const memories = [createArena(MIB, 2), createArena(MIB, 2)];
  const arenas = memories.map((memory, index) => new Arena(index, memory)) as [Arena, Arena];
  return {
    arena: arenas[0],
    here: new ArenaMap(arenas[0], memories, () => {}),
    there: new ArenaMap(arenas[1], memories, () => {}),
  };
}

function carry(from: ArenaMap, to: ArenaMap, message: Message, kind = 0): ReturnType<typeof readEnvelope> {
  const writer = new EnvelopeWriter(from, 1);
  const length = writer.prepare(kind, target, sender, message);
  const record = new Uint8Array(new SharedArrayBuffer(length + 24));
  writer.write(record, 16);
  return readEnvelope(record, 16, length, to);
}

test('fields and addresses round-trip', (t) => {
  const { here, there } = world();
  const fields = fc.dictionary(
    fc.string().filter((key) => !['type', 'bytes', 'arenaRef', '__proto__'].includes(key)),
    fc.oneof(
      fc.string(),
      fc.maxSafeInteger(),
      fc.double({ noNaN: true }).map((value) => value + 0),
      fc.boolean(),
      fc.array(fc.nat()),
      fc.constant(null),
    ),
  );
  fc.assert(
    fc.property(fields, (given) => {
      const message = { ...given, type: 'ask' };
      const got = carry(here, there, message, 3);
      t.deepEqual({ ...got.message }, message);
      t.deepEqual([got.kind, got.target, got.sender], [3, target, sender]);
    }),
  );
});

test('bytes without an arena reference travel inside the record', (t) => {
  const { here, there } = world();
  const bytes = Uint8Array.from({ length: 10_000 }, (_, index) => index);
  const got = carry(here, there, { type: 'append', bytes });
  t.deepEqual(got.message?.bytes, bytes);
  t.is(got.message?.arenaRef, undefined);
});

test('allocated bytes pass to the receiver without a copy', (t) => {
  const { arena, here, there } = world();
  const arenaRef = arena.allocate(100_000);
  if (arenaRef === null) return t.fail();
  arenaRef.bytes.fill(9);
  const got = carry(here, there, { type: 'append', bytes: arenaRef.bytes.subarray(10, 90_010), arenaRef });
  t.is(got.message?.bytes?.length, 90_000);
  t.is(got.message?.bytes?.buffer, arenaRef.bytes.buffer, 'the same memory');
  t.throws(() => arenaRef.release(), { message: /twice/ }, 'the sender has nothing left');
  got.message?.arenaRef?.release();
  arena.collect();
  t.is(arena.bytesAllocated, 0);
});

test('large fields go through the arena without leaking, with or without a body', (t) => {
  const { arena, here, there } = world();
  const list = Array.from({ length: 20_000 }, (_, index) => `place ${index}`);
  const alone = carry(here, there, { type: 'answer', list } as Message);
  t.deepEqual(alone.message, { type: 'answer', list } as Message);
  const arenaRef = arena.allocate(100_000);
  if (arenaRef === null) return t.fail();
  arenaRef.bytes.fill(5);
  const both = carry(here, there, { type: 'answer', list, bytes: arenaRef.bytes, arenaRef } as Message);
  t.deepEqual((both.message as { list?: unknown }).list, list);
  t.is(both.message?.bytes?.length, 100_000);
  both.message?.arenaRef?.release();
  arena.collect();
  t.is(arena.bytesAllocated, 0);
});

test('large fields are rejected without leaking when the arena is full', (t) => {
  const { arena, here } = world();
  const all = arena.allocate(MIB);
  const writer = new EnvelopeWriter(here, 1);
  const list = Array.from({ length: 20_000 }, (_, index) => `place ${index}`);
  t.is(writer.prepare(0, target, sender, { type: 'answer', list } as Message), -1);
  all?.release();
  t.true(writer.prepare(0, target, sender, { type: 'answer', list } as Message) > 0);
  // Skip `write`, as the link does when the ring is full.
  writer.prepare(0, target, sender, { type: 'short' });
  t.is(arena.bytesAllocated, 0);
});

test('the encoder frees its buffer after a large value', (t) => {
  const long = fieldsCodec.encode('x'.repeat(MIB));
  const short = fieldsCodec.encode('x');
  t.true(long.buffer.byteLength > MIB);
  t.true(short.buffer.byteLength < MIB);
});

test('names and fields stay intact when the ring is overwritten', (t) => {
  const writer = new EnvelopeWriter(null, 0);
  const ring = new Uint8Array(new SharedArrayBuffer(2_048));
  for (let size = 0; size < 300; size++)
    for (const value of [new Uint8Array(size).fill(7), 'é'.repeat(size)]) {
      const message = { type: 'ask', value };
      // These two names have the same hash.
      const [to, from] = [
        { ...target, name: 'Aa' },
        { ...sender, name: 'BB' },
      ];
      const length = writer.prepare(0, to, from, message);
      writer.write(ring, 0);
      const got = readEnvelope(ring, 0, length, null);
      ring.fill(0);
      t.deepEqual(got, { kind: 0, target: to, sender: from, message });
    }
});

/** Sends each payload in the fields of its own message, in one run. */
function carryPayloads(from: ArenaMap, to: ArenaMap, payloads: readonly Uint8Array[]): Uint8Array[] {
  const writer = new EnvelopeWriter(from, 1);
  const records = payloads.map((payload) => {
    const record = new Uint8Array(writer.prepare(0, target, sender, { type: 'push', parts: [{ payload }] } as Message));
    writer.write(record, 0);
    return record;
  });
  writer.endRun();
  const attachments = new AttachmentReader();
  return records.map((record) => {
    const { message } = readEnvelope(record, 0, record.length, to, null, attachments);
    return (message as unknown as { parts: [{ payload: Uint8Array }] }).parts[0].payload;
  });
}

test('the messages of a fan-out share one arena reference and one copy of their payload', (t) => {
  const { arena, here, there } = world();
  // The arena has no room for four copies.
  const [first, second] = [1, 2].map((byte) => new Uint8Array(300_000).fill(byte)) as [Uint8Array, Uint8Array];
  const sent = [first, first, first, first, second, second];
  const got = carryPayloads(here, there, sent);
  t.deepEqual(
    got.map((payload, index) => Buffer.compare(payload, sent[index] as Uint8Array)),
    [0, 0, 0, 0, 0, 0],
  );
  t.is(new Set(got.map(({ buffer }) => buffer)).size, 2);
  t.false(got[0]?.buffer instanceof SharedArrayBuffer);
  arena.collect();
  t.is(arena.bytesAllocated, 0);
});

test('a payload travels inside the record while the arena is full', (t) => {
  const { arena, here, there } = world();
  while (arena.allocate(4_096) !== null);
  const payload = new Uint8Array(20_000).fill(7);
  t.deepEqual(carryPayloads(here, there, [payload]), [payload]);
});
