/** Connection timeouts and protocol loading, on a manual clock. */
import test from 'ava';
import { makeConnection } from '../../../../actors/connection/connection.ts';
import { type ListenerInit, type LoadProtocol, makeListener } from '../../../../actors/listener/listener.ts';
import { nativeSessionFactory } from '../../../../actors/listener/native.ts';
import { produceStage } from '../../../../actors/node.ts';
import type { ArenaRef, Kind, Message } from '../../../../runtime/actor.ts';
import { fieldsCodec } from '../../../../runtime/transport/envelope.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { GROUP_BOUNDS } from '../../../../src/model/groups/group-settings.ts';
import { id } from '../../../../src/model/ids.ts';
import { BLOCK_BYTES, FRAME_MS_MAX, IDLE_MS_MAX, MIB } from '../../../../src/model/limits.ts';
import { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { decodeResponse, encodeHello, encodeRequest } from '../../../../src/protocols/native/codec.ts';
import { HEADER_BYTES, openFrame } from '../../../../src/protocols/native/frame.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';
import { topicOf } from '../../../support/actors/connection/world.ts';
import { kind, restart, type TestSocket, World } from '../../../support/runtime/kernel/kernel-world.ts';

const init: ListenerInit = {
  listeners: { native: { host: '', port: 0, shared: false } },
  advertised: { host: '' },
  outside: { host: '' },
  protocols: { native: (done) => done(nativeSessionFactory), kafka: () => {}, outside: () => {} },
  defaults: { partitions: 4, settings: TOPIC_DEFAULTS },
  groupBounds: GROUP_BOUNDS,
  memoryEpoch: id(1),
  connectionsMax: 10,
  frameBytesMax: 4 * MIB,
  frameBudgetBytes: 32 * 1024,
  fields: fieldsCodec,
  requests: {
    crc32c: () => 0,
    heapBudget: new HeapBudget(MIB),
    watchBudget: new HeapBudget(),
    metadata: new ShardMetadata(id(1)),
    security: NO_SECURITY,
    facts: { version: '', cluster: '', startedAt: id(0), folder: '', direct: false },
  },
};

function start(
  directory: Parameters<typeof kind>[0] = () => {},
  journal: (message: { readonly type: string }) => void = () => {},
  native: LoadProtocol = (done) => done(nativeSessionFactory),
): {
  world: World;
  socket: TestSocket;
  write(...views: readonly Uint8Array[]): void;
} {
  const world = new World({
    listener: {
      make: ((context: never, key: string) =>
        makeListener(context, key, { ...init, protocols: { ...init.protocols, native } })) as Kind['make'],
      supervision: restart,
      begins: 'start',
      keys: () => ['0.native'],
      mailboxMax: 10,
    },
    produce: { ...produceStage, make: (context, key) => produceStage.make(context, key, init) },
    connection: {
      make: makeConnection as Kind['make'],
      supervision: restart,
      begins: 'spawn',
      mailboxMax: 10,
      stops: 1,
    },
    'metadata-cache': kind(directory, { begins: 'start', keys: () => ['0'] }),
    journal: kind(journal as () => void, { begins: 'start', keys: () => ['0'] }),
  });
  const socket = world.network.connect();
  world.clock.settle();
  const write = (...views: readonly Uint8Array[]): void => {
    for (const view of views) socket.handlers?.data(view);
    world.clock.settle();
  };
  return { world, socket, write };
}

const hello = encodeHello(fieldsCodec, 1, { versions: [1], client: '', features: [] });
const topics = encodeRequest(fieldsCodec, 2, { call: 'topics' });

function lastFault(socket: TestSocket): string {
  const last = socket.written.at(-1);
  const frame = last === undefined ? undefined : openFrame(last);
  const answer = frame?.ok ? decodeResponse(fieldsCodec, frame.value) : undefined;
  const reply = answer?.ok && answer.value.type === 'reply' ? answer.value.reply : undefined;
  return reply?.call === 'refused' ? reply.fault.code : '';
}

test('connections accepted before the protocol loads are served afterwards', (t) => {
  let loaded = (): void => t.fail('nothing was loaded');
  let loads = 0;
  const { world, socket } = start(undefined, undefined, (done) => {
    loads++;
    loaded = () => done(nativeSessionFactory);
  });
  const other = world.network.connect();
  world.clock.advance(5_000);
  t.is(loads, 1);
  t.false(world.alive().some((name) => name.startsWith('connection')));
  loaded();
  world.clock.settle();
  for (const one of [socket, other]) {
    for (const view of hello) one.handlers?.data(view);
    world.clock.settle();
    t.is(one.written.length, 1);
  }
});

test('a failed protocol load closes waiting connections and is retried for the next', (t) => {
  let broken = true;
  const { world, socket } = start(undefined, undefined, (done) =>
    done(broken ? new Error('no files') : nativeSessionFactory),
  );
  t.true(socket.closed);
  broken = false;
  const other = world.network.connect();
  world.clock.settle();
  for (const view of hello) other.handlers?.data(view);
  world.clock.settle();
  t.is(other.written.length, 1);
});

test('the protocol is loaded even without a client', (t) => {
  let loads = 0;
  const world = new World({
    listener: {
      make: ((context: never, key: string) =>
        makeListener(context, key, {
          ...init,
          protocols: { ...init.protocols, native: () => loads++ },
        })) as Kind['make'],
      supervision: restart,
      begins: 'start',
      keys: () => ['0.native'],
      mailboxMax: 10,
    },
  });
  t.is(loads, 0);
  world.clock.advance(1_000);
  t.is(loads, 1);
});

test('closing a connection releases its frame budget', (t) => {
  const { world, socket, write } = start();
  const claim = new Uint8Array(HEADER_BYTES);
  claim.set([0, 0, 0x60, 0, 1, 1], 0);
  write(...hello, claim);
  socket.flushed();
  world.clock.advance(2 * FRAME_MS_MAX);
  t.true(socket.closed);
  const other = world.network.connect();
  world.clock.settle();
  for (const part of [hello, [claim, new Uint8Array(0x60_04 - HEADER_BYTES)]]) {
    for (const view of part) other.handlers?.data(view);
    world.clock.settle();
    other.flushed();
  }
  world.clock.settle();
  t.is(lastFault(other), 'BAD_FRAME', 'the whole frame was taken and read');
});

test('a failed frame allocation forces a journal flush', (t) => {
  const heard: string[] = [];
  const { world, write } = start(undefined, (message) => heard.push(message.type));
  write(...hello);
  const claim = new Uint8Array(HEADER_BYTES);
  claim.set([0, 0x3f, 0, 0, 1, 1], 0);
  write(claim);
  world.clock.settle();
  // Freeing the handshake's buffer triggers a retry, which fails too.
  t.deepEqual(heard, ['hurry', 'hurry']);
});

test('reading resumes if memory is freed before the actor handles the shortage', (t) => {
  const { world, socket, write } = start();
  write(...hello);
  socket.flushed();
  const { arena } = world.shards.shard(0);
  const taken: ArenaRef[] = [];
  for (let arenaRef = arena.allocate(BLOCK_BYTES); arenaRef !== null; arenaRef = arena.allocate(BLOCK_BYTES))
    taken.push(arenaRef);
  const claim = new Uint8Array(HEADER_BYTES);
  claim.set([0, 0, 0x60, 0, 1, 1], 0);
  socket.handlers?.data(claim);
  t.true(socket.paused);
  for (const arenaRef of taken) arenaRef.release();
  world.clock.settle();
  t.false(socket.paused);
});

test('the frame timeout restarts for each frame', (t) => {
  const { world, socket, write } = start();
  write(...hello);
  const bytes = topics[0] ?? new Uint8Array(0);
  write(bytes.subarray(0, 10));
  for (let n = 0; n < 8; n++) {
    socket.flushed();
    world.clock.advance(FRAME_MS_MAX / 2);
    write(bytes.subarray(10), bytes.subarray(0, 10));
  }
  t.false(socket.closed);
  world.clock.advance(2 * FRAME_MS_MAX);
  t.true(socket.closed);
});

test('a connection without requests is closed after a while', (t) => {
  const idle = start();
  idle.write(...hello);
  idle.socket.flushed();
  idle.world.clock.advance(IDLE_MS_MAX - 1);
  t.false(idle.socket.closed);
  idle.world.clock.advance(2 * IDLE_MS_MAX);
  t.true(idle.socket.closed);
});

test('a client that does not read cannot stall shutdown', (t) => {
  for (const drainedFirst of [false, true]) {
    const { world, socket, write } = start();
    let drained = false;
    const drain = (): void =>
      world.shards.shard(0).drain(1, 60_000, () => {
        drained = true;
      });
    if (drainedFirst) {
      for (const view of hello) socket.handlers?.data(view);
      drain();
    } else {
      write(...hello);
      drain();
    }
    world.clock.advance(5_000);
    t.true(socket.closed);
    t.true(drained);
  }
});

test('a client that slowly reads a large response cannot stall shutdown', (t) => {
  const long = Array.from({ length: 10_000 }, (_, number) => topicOf(number + 1, 'x'.repeat(249), [number]));
  const { world, socket, write } = start((message, context, from) =>
    context.reply(from, { type: 'topics', request: message.request, topics: long } as Message),
  );
  write(...hello);
  socket.flushed();
  write(...topics);
  let drained = false;
  world.shards.shard(0).drain(1, 60_000, () => {
    drained = true;
  });
  for (let pieces = 0; pieces < 3; pieces++) {
    world.clock.advance(2_000);
    socket.flushed();
  }
  world.clock.settle();
  t.true(socket.closed);
  t.true(drained);
});

test('a request fails with TIMED_OUT if the target actor never replies', (t) => {
  const { world, socket, write } = start();
  write(...hello);
  socket.flushed();
  write(...topics);
  world.clock.advance(30_000);
  t.is(lastFault(socket), 'TIMED_OUT');
});

test('a late reply from before an idle period does not match a newer request', (t) => {
  const asked: { readonly request: number; answer(): void }[] = [];
  const { world, socket, write } = start((message, context, from) => {
    const request = message.request as number;
    asked.push({ request, answer: () => context.reply(from, { type: 'topics', request, topics: [] } as Message) });
  });
  write(...hello);
  socket.flushed();
  write(...topics);
  world.clock.advance(30_000);
  t.is(lastFault(socket), 'TIMED_OUT');
  socket.flushed();
  world.clock.advance(60_000);
  const before = socket.written.length;
  write(...topics);
  t.is(asked.length, 2);
  asked[0]?.answer();
  world.clock.settle();
  t.is(socket.written.length, before);
  asked[1]?.answer();
  world.clock.settle();
  t.is(socket.written.length, before + 1);
  t.is(lastFault(socket), '');
});

test('a request fails with UNAVAILABLE as soon as the target actor crashes', (t) => {
  const { world, socket, write } = start(() => {
    throw new Error('injected failure');
  });
  write(...hello);
  socket.flushed();
  write(...topics);
  world.clock.settle();
  t.is(lastFault(socket), 'UNAVAILABLE');
});

test('a framing error is sent to the client before the socket closes', (t) => {
  const { world, socket, write } = start();
  write(new Uint8Array(20));
  t.is(lastFault(socket), 'BAD_FRAME');
  t.false(socket.ended);
  socket.flushed();
  world.clock.settle();
  t.true(socket.ended);
  t.false(socket.closed);
  world.clock.advance(3_000);
  t.true(socket.closed);
});
