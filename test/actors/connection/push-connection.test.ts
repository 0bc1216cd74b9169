/** The push connection with a handler that stops reading, on a manual clock. test/connections covers real protocols. */
import test from 'ava';
import {
  makePushConnection,
  type PushConnectionInit,
  type PushHandler,
} from '../../../actors/connection/push-connection.ts';
import { HeapBudget } from '../../../actors/heap-budget.ts';
import { type ListenerInit, makeListener } from '../../../actors/listener.ts';
import type { Kind } from '../../../runtime/actor.ts';
import { FRAME_MS_MAX, MIB } from '../../../src/model/limits.ts';
import { restart, World } from '../../runtime/kernel/kernel-world.ts';

/** Every byte is a frame. The handler pauses after the first, like a publisher that is blocked. */
function blockedClient() {
  const handler = {
    client: '',
    busy: false,
    paused: false,
    frames: 0,
    isClosed: false,
    measure: () => 1,
    frame: () => void Object.assign(handler, { paused: ++handler.frames === 1 }),
    receive: () => false,
    afterTurn: () => undefined,
    interrupted: () => undefined,
    closed: () => void Object.assign(handler, { isClosed: true }),
  };
  const protocol: PushConnectionInit['protocol'] = {
    createHandler(connection): PushHandler {
      connection.established(Number.POSITIVE_INFINITY);
      return handler;
    },
  };
  const init = {
    listeners: { amqp: { host: '', port: 0, shared: false } },
    protocols: { amqp: (done: (setup: unknown) => void) => done(() => protocol) },
    connectionsMax: 1,
    frameBudgetBytes: MIB,
    requests: { heapBudget: new HeapBudget(MIB) },
  } as unknown as ListenerInit;
  const make = ((context: never, key: string) => makeListener(context, key, init)) as Kind['make'];
  const world = new World({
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
  socket.handlers?.data(new Uint8Array(3));
  world.clock.settle();
  return { handler, socket, clock: world.clock };
}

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
