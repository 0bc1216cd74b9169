/** The push connection with a scripted handler and batcher, on a manual clock. test/support/connections covers real protocols. */
import test from 'ava';
import type { BatcherRequest } from '../../../../actors/batcher/contract.ts';
import {
  makePushConnection,
  type PushConnection,
  type PushConnectionInit,
  type PushHandler,
} from '../../../../actors/connection/push-connection.ts';
import { type ListenerInit, makeListener } from '../../../../actors/listener/listener.ts';
import { RESPONSE_MS_MAX } from '../../../../actors/requests/request-context.ts';
import type { Context, Kind } from '../../../../runtime/actor.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { id } from '../../../../src/model/ids.ts';
import { FRAME_MS_MAX, HELLO_MS_MAX, KIB, LOGIN_MS_MAX, MIB, WRITE_MS_MAX } from '../../../../src/model/limits.ts';
import type { NewMessage } from '../../../../src/model/message.ts';
import { ShardMetadata } from '../../../../src/model/metadata/shared-metadata.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';
import { restart, World } from '../../../support/runtime/kernel/kernel-world.ts';

/** Every byte is a frame. The batcher's mailbox holds two requests; it answers on demand, and crashes at a value of 0. */
function connect(onFrame: (link: PushConnection, frame: Uint8Array) => void, isEstablished = true) {
  let link: PushConnection;
  const handler = {
    client: '',
    busy: false,
    paused: false,
    frames: 0,
    turns: 0,
    isClosed: false,
    measure: () => 1,
    frame(bytes: Uint8Array, start: number, end: number) {
      handler.frames++;
      onFrame(link, bytes.subarray(start, end));
    },
    receive: () => false,
    afterTurn: () => void handler.turns++,
    interrupted: () => undefined,
    closed: () => void Object.assign(handler, { isClosed: true }),
  };
  const protocol: PushConnectionInit['protocol'] = {
    createHandler(connection): PushHandler {
      link = connection;
      if (isEstablished) connection.established(Number.POSITIVE_INFINITY);
      return handler;
    },
  };
  const init = {
    listeners: { amqp: { host: '', port: 0, shared: false } },
    protocols: { amqp: (done: (setup: unknown) => void) => done(() => protocol) },
    connectionsMax: 1,
    frameBudgetBytes: MIB,
    requests: {
      heapBudget: new HeapBudget(MIB),
      watchBudget: new HeapBudget(),
      metadata: new ShardMetadata(id(1)),
      security: NO_SECURITY,
    },
  } as unknown as ListenerInit;
  const make = ((context: never, key: string) => makeListener(context, key, init)) as Kind['make'];
  const requests: { readonly value: number | undefined; answer(): void }[] = [];
  const makeBatcher = (context: Context): ReturnType<Kind['make']> => ({
    receive({ request, messages }: BatcherRequest, from) {
      const value = messages[0]?.value?.[0];
      if (value === 0) throw new Error('planned crash');
      const outcomes = [{ partition: 0, offset: value }];
      requests.push({ value, answer: () => context.reply(from, { type: 'published', request, outcomes }) });
    },
  });
  const world = new World({
    batcher: {
      make: makeBatcher as Kind['make'],
      supervision: restart,
      place: () => 0,
      begins: 'demand',
      mailboxMax: 2,
    },
    listener: { make, supervision: restart, begins: 'start', keys: () => ['0.amqp'], mailboxMax: 10 },
    'push-connection': {
      make: makePushConnection as Kind['make'],
      supervision: restart,
      begins: 'spawn',
      mailboxMax: 10,
    },
  });
  const socket = world.network.connect();
  world.clock.settle();
  const receive = (...bytes: number[]): void => {
    socket.handlers?.data(Uint8Array.from(bytes));
    world.clock.settle();
  };
  return { handler, socket, clock: world.clock, requests, receive };
}

/** The handler pauses after the first of three frames, like a publisher that is blocked. */
function blockedClient() {
  const client = connect(() => {
    client.handler.paused = client.handler.frames === 1;
  });
  client.receive(1, 2, 3);
  return client;
}

/** Publishes each frame on its own, and records its offset or fault. */
function publisher() {
  const results: string[] = [];
  const client = connect((link, value) =>
    link.publish([{ value } as NewMessage], {
      denials: () => [],
      published(outcomes) {
        for (const outcome of outcomes)
          results.push(`${value}: ${'fault' in outcome ? outcome.fault.code : 'offset' in outcome && outcome.offset}`);
      },
    }),
  );
  return { ...client, results };
}

test('publishes reach a full batcher in order, and each gets its own outcome', (t) => {
  const { receive, requests, results, clock } = publisher();
  receive(1, 2, 3, 4, 5);
  t.deepEqual(
    requests.map(({ value }) => value),
    [1, 2, 3, 4, 5],
  );
  for (const index of [4, 1, 0]) requests[index]?.answer();
  receive(6);
  for (const index of [5, 2, 3]) requests[index]?.answer();
  clock.advance(2 * RESPONSE_MS_MAX);
  t.deepEqual(results, ['5: 5', '2: 2', '1: 1', '6: 6', '3: 3', '4: 4']);
});

test('a crash of the batcher fails the sent and the waiting publishes, and later ones succeed', (t) => {
  const { receive, requests, results, clock } = publisher();
  receive(1, 0, 2, 3);
  t.deepEqual(results, ['1: UNAVAILABLE', '0: UNAVAILABLE', '2: UNAVAILABLE', '3: UNAVAILABLE']);
  clock.advance(1_000);
  receive(4);
  requests.at(-1)?.answer();
  clock.settle();
  t.is(results.at(-1), '4: 4');
});

test('a publish times out on its own deadline, and its late answer is ignored', (t) => {
  const { receive, requests, results, clock } = publisher();
  receive(1);
  clock.advance(RESPONSE_MS_MAX / 2);
  receive(2);
  clock.advance(RESPONSE_MS_MAX / 2);
  t.deepEqual(results, ['1: TIMED_OUT']);
  for (const { answer } of requests) answer();
  clock.settle();
  t.deepEqual(results, ['1: TIMED_OUT', '2: 2']);
});

test('a small response is written at once, and only a backlog costs another turn', (t) => {
  const { receive, socket, handler } = connect((link, [kib = 0]) => link.send([new Uint8Array(kib * KIB)]));
  const written: number[] = [];
  Object.assign(socket, { tryWrite: ([view]: Uint8Array[]) => written[written.push(view?.length ?? 0) - 1] });
  handler.turns = 0;
  receive(1);
  t.is(handler.turns, 1);
  receive(32);
  t.is(handler.turns, 3);
  t.deepEqual(written, [KIB, 32 * KIB]);
  t.deepEqual(socket.written, []);
});

test('a frame keeps its bytes while later reads reuse the socket buffer', (t) => {
  const frames: Uint8Array[] = [];
  const { socket, clock } = connect((_link, frame) => frames.push(frame));
  const buffer = new Uint8Array(700);
  for (let read = 0; read < 30; read++) {
    socket.handlers?.data(buffer.fill(read));
    clock.settle();
  }
  t.is(frames.length, 30 * 700);
  t.true(frames.every(([byte], index) => byte === Math.floor(index / 700)));
});

test('input that waits for the broker does not time out', (t) => {
  const { handler, clock } = blockedClient();
  clock.advance(10 * FRAME_MS_MAX);
  t.like(handler, { frames: 1, isClosed: false });
});

test('the input of a client that has gone is still handled if the broker resumes in time', (t) => {
  const { handler, socket, clock } = blockedClient();
  socket.handlers?.closed('reset');
  clock.advance(FRAME_MS_MAX / 2);
  handler.paused = false;
  clock.advance(FRAME_MS_MAX);
  t.like(handler, { frames: 3, isClosed: true });
});

test('a blocked client that has gone does not keep its session', (t) => {
  const { handler, socket, clock } = blockedClient();
  socket.handlers?.closed('reset');
  clock.advance(FRAME_MS_MAX + 1);
  t.like(handler, { frames: 1, isClosed: true });
});

test('a handshake that waits for the broker has longer than one that waits for the client', (t) => {
  const { handler, receive, clock } = connect(() => Object.assign(handler, { paused: true }), false);
  receive(1);
  clock.advance(LOGIN_MS_MAX - 1_000);
  t.false(handler.isClosed);
  clock.advance(1_000);
  t.true(handler.isClosed);

  const answered = connect(() => Object.assign(answered.handler, { paused: true }), false);
  answered.receive(1);
  answered.clock.advance(3 * HELLO_MS_MAX - 1);
  answered.handler.paused = false;
  answered.clock.advance(HELLO_MS_MAX);
  t.false(answered.handler.isClosed);
  answered.clock.advance(1_000);
  t.true(answered.handler.isClosed);
});

test('a write may take any time while the client keeps reading', (t) => {
  const { handler, receive, socket, clock } = connect((link) => link.send([new Uint8Array(MIB)]));
  Object.assign(socket, { write: () => undefined });
  receive(1);
  for (let step = 1; step <= 5; step++) {
    Object.assign(socket, { sentBytes: step * KIB });
    clock.advance(WRITE_MS_MAX);
  }
  t.false(handler.isClosed);
  clock.advance(WRITE_MS_MAX);
  t.true(handler.isClosed);
});
