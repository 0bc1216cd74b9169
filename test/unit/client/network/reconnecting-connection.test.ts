/** Tests connecting, failover, request retries, cancellation and frame reassembly. */

import test from 'ava';
import fc from 'fast-check';
import { type Client, connect } from '../../../../src/client/client.ts';
import { CallboardError } from '../../../../src/client/errors.ts';
import { parseServer } from '../../../../src/client/network/address.ts';
import { FrameAssembler } from '../../../../src/client/network/assembler.ts';
import { Backoff } from '../../../../src/client/network/backoff.ts';
import { measureResponse } from '../../../../src/client/network/wire.ts';
import type { Transport } from '../../../../src/client/ports.ts';
import { fault } from '../../../../src/model/faults.ts';
import { parseHandle } from '../../../../src/model/queues/schedule.ts';
import type { Request } from '../../../../src/requests/request.ts';
import { FakeNode, type Fate } from '../../../support/client/fake-node.ts';
import { SeededRandom, SimulatedClock } from '../../../support/client/simulated-clock.ts';
import { connected, valuesOf } from '../../../support/client/world.ts';

const isError = { instanceOf: CallboardError };

test('connect rejects at its timeout and leaks no timer', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  node.up = false;
  const options = { server: 'fake:1', transport: node, clock, random: new SeededRandom(), connectTimeoutMs: 2_000 };
  const error = await t.throwsAsync(clock.until(connect(options)), isError);
  t.is(error?.code, 'DISCONNECTED');
  t.regex(error?.message ?? '', /fake:1/);
  await clock.advance(10_000);
  t.is(clock.timers, 0);
});

test('connect can be aborted', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  node.up = false;
  const controller = new AbortController();
  const work = connect({ transport: node, clock, random: new SeededRandom(), signal: controller.signal });
  await clock.advance(100);
  controller.abort(new Error('enough'));
  const error = await t.throwsAsync(work, isError);
  t.is(error?.code, 'ABORTED');
  t.like(error?.cause, { message: 'enough' });
});

test('connect tries the servers in order until one responds', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  const tried: number[] = [];
  const transport: FakeNode['open'] = (server, handlers) => {
    tried.push(server.port);
    node.up = server.port === 3;
    return node.open(server, handlers);
  };
  const servers = ['a:1', 'b:2', 'c:3'];
  const client = await clock.until(
    connect({ servers, transport: { open: transport }, clock, random: new SeededRandom() }),
  );
  t.deepEqual(tried, [1, 2, 3]);
  t.true(client.connected);
  await clock.until(client.close());
});

test('an unresponsive server leaves time for the next', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  const open: FakeNode['open'] = (server, handlers) => {
    if (server.host === 'alive') return node.open(server, handlers);
    return { write: () => true, close: () => void setImmediate(() => handlers.closed()) };
  };
  const options = { servers: ['silent:1', 'alive:1'], transport: { open }, clock, random: new SeededRandom() };
  const client = await clock.until(connect(options));
  t.true(client.connected);
  await clock.until(client.close());
});

/** Three servers, whose sockets open after the given times. */
function slowServers(openingMs: number[], reachedMs?: number) {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  const sockets = new Set<{ port: number }>();
  const open: FakeNode['open'] = ({ host, port }, handlers) => {
    const server = { host, port };
    const timers = [clock.after(openingMs[port - 1] as number, handlers.opened)];
    if (reachedMs) timers.push(clock.after(reachedMs, () => handlers.reached?.()));
    const closed = () => {
      sockets.delete(server);
      for (const cancel of timers) cancel();
      handlers.closed();
    };
    sockets.add(server);
    return node.open(server, { ...handlers, opened() {}, closed });
  };
  const options = { servers: ['a:1', 'b:2', 'c:3'], transport: { open }, clock, random: new SeededRandom() };
  return { clock, node, options, openPorts: () => [...sockets].map(({ port }) => port) };
}

for (const [winner, openingMs] of [
  [1, [6_000, 6_000, 6_000]],
  [2, [9_000, 3_000, 9_000]],
  [3, [9_000, 9_000, 10]],
] as const)
  test(`slow attempts go on until server ${winner} succeeds, also in a reconnect`, async (t) => {
    const { clock, node, options, openPorts } = slowServers([...openingMs]);
    const client = await clock.until(connect(options));
    await clock.advance(100);
    t.deepEqual(openPorts(), [winner]);
    node.disconnect();
    await clock.advance(9_000);
    t.true(client.connected);
    t.is(openPorts().length, 1);
    t.deepEqual(await clock.until(client.admin().listTopics()), []);
    await clock.until(client.close());
  });

test('silent servers fail at the timeout, and leave no attempt behind', async (t) => {
  const { clock, options, openPorts } = slowServers([1e6, 1e6, 1e6]);
  const startedAt = clock.monotonicMs();
  await t.throwsAsync(clock.until(connect(options)), { code: 'DISCONNECTED', message: /no response/ });
  t.is(Math.round(clock.monotonicMs() - startedAt), 10_000);
  await clock.advance(100);
  t.deepEqual([openPorts(), clock.timers], [[], 0]);
});

test("a transport's handshake that has reached its server outlasts the default timeout, but not a given one", async (t) => {
  const { clock, options } = slowServers([12_000, 12_000, 12_000], 4_000);
  await clock.until((await clock.until(connect(options))).close());
  await t.throwsAsync(clock.until(connect({ ...options, connectTimeoutMs: 10_000 })), { code: 'DISCONNECTED' });
});

test('requests without acks are written once and in order under socket backpressure', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  let writes = 0;
  const open: FakeNode['open'] = (server, handlers) => {
    const socket = node.open(server, handlers);
    const write = (chunks: readonly Uint8Array[]): boolean => {
      socket.write(chunks);
      const hasRoom = ++writes % 3 !== 0;
      if (!hasRoom) setImmediate(() => handlers.drained());
      return hasRoom;
    };
    return { write, close: () => socket.close() };
  };
  const client = await clock.until(connect({ transport: { open }, clock, random: new SeededRandom() }));
  const producer = client.producer({ acks: 'none', lingerMs: 0, batchBytes: 100 });
  const values = Array.from({ length: 100 }, (_, n) => `${n} ${'x'.repeat(60)}`);
  await clock.until(producer.sendBatch(values.map((value) => ({ topic: 'a', partition: 0, value }))));
  await clock.advance(100);
  t.deepEqual(valuesOf(node.partition('a', 0)), values);
});

test('an in-flight read is retried after a disconnect', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('t');
  let seen = 0;
  node.fate = (request) => (request.call === 'topics' && ++seen < 4 ? 'forget' : undefined);
  t.is((await clock.until(client.admin().listTopics())).length, 1);
  t.is(seen, 4);
});

test('a read of the accounts is retried too, but not a change by the same call as a read', async (t) => {
  const { node, clock, client } = await connected();
  let reads = 0;
  node.fate = ({ call }) =>
    call === 'topicAccess' ? 'forget' : call !== 'bans' ? undefined : ++reads < 3 ? 'forget' : { call, bans: [] };
  t.deepEqual([await clock.until(client.call({ call: 'bans' })), reads], [{ call: 'bans', bans: [] }, 3]);
  await t.throwsAsync(clock.until(client.call({ call: 'topicAccess', name: 't', mode: 'read-only' })), {
    code: 'DISCONNECTED',
  });
  t.is(node.requests.filter(({ call }) => call === 'topicAccess').length, 1);
});

test('an in-flight mutation is not retried after a disconnect, and fails as retryable', async (t) => {
  const { node, clock, client } = await connected();
  const creations = (): Request[] => node.requests.filter(({ call }) => call === 'createTopic');
  node.fate = (request) => (request.call === 'createTopic' ? 'forget' : undefined);
  const error = await t.throwsAsync(clock.until(client.admin().createTopic('t')), isError);
  t.is(error?.code, 'DISCONNECTED');
  t.true(error?.retryable);
  t.is(creations().length, 1);
});

test('a mutation that a stopping node has not started is sent again', async (t) => {
  const { node, clock, client } = await connected();
  let attempts = 0;
  node.fate = ({ call }) =>
    call !== 'createTopic' ? undefined : attempts++ === 0 ? 'stop' : { call, topic: node.createTopic('t') };
  await clock.until(client.admin().createTopic('t'));
  t.is(attempts, 2);
});

test('transient faults are retried until the deadline, and permanent ones fail immediately', async (t) => {
  const { node, clock, client } = await connected();
  let refusals = 3;
  node.fate = (request) =>
    request.call === 'topics' && refusals-- > 0
      ? { call: 'refused', fault: fault('UNAVAILABLE', 'scripted') }
      : undefined;
  await clock.until(client.admin().listTopics());
  refusals = 1_000_000;
  const before = clock.monotonicMs();
  const late = await t.throwsAsync(clock.until(client.admin().listTopics({ timeoutMs: 5_000 })), isError);
  t.is(late?.code, 'TIMED_OUT');
  t.like(late?.cause, { code: 'UNAVAILABLE' });
  t.true(clock.monotonicMs() - before >= 5_000 && clock.monotonicMs() - before < 5_100);
  node.fate = () => ({ call: 'refused', fault: fault('INVALID_REQUEST', 'scripted') });
  const asked = node.requests.length;
  t.is((await t.throwsAsync(clock.until(client.admin().listTopics()), isError))?.code, 'INVALID_REQUEST');
  t.is(node.requests.length, asked + 1);
});

test('changes of a schedule outlast a leader move, and do not mistake their own effect for a refusal', async (t) => {
  const { node, clock, client } = await connected();
  const handle = parseHandle('1-0-5-0') ?? t.fail();
  const moved = { call: 'refused', fault: fault('NOT_LEADER', 'scripted') } as const;
  const gone = { call: 'refused', fault: fault('UNKNOWN_SCHEDULED', 'scripted') } as const;
  for (const [request, reply, inDoubt] of [
    [{ call: 'removeRepeat', topic: handle.topic, name: 'tick' }, { call: 'removeRepeat' }, 'done'],
    [{ call: 'cancelScheduled', ...handle }, { call: 'cancelScheduled' }, 'NOT_LEADER'],
    [{ call: 'reschedule', ...handle, to: 9 }, { call: 'reschedule', handle }, 'NOT_LEADER'],
  ] as const) {
    const outcomeOf = (...fates: Fate[]): Promise<string> => {
      node.fate = ({ call }) => (call === request.call ? fates.shift() : undefined);
      return clock.until(
        client.call(request).then(
          () => 'done',
          ({ code }) => code,
        ),
      );
    };
    t.is(await outcomeOf(moved, 'drop', reply), 'done');
    t.is(await outcomeOf(gone), 'UNKNOWN_SCHEDULED');
    t.is(await outcomeOf(moved, gone), inDoubt);
  }
});

test('a call can be aborted before or while it waits', async (t) => {
  const { node, clock, client } = await connected();
  node.fate = () => 'hold';
  const controller = new AbortController();
  const work = client.admin().node({ signal: controller.signal });
  await clock.advance(100);
  controller.abort();
  t.is((await t.throwsAsync(work, isError))?.code, 'ABORTED');
  t.is((await t.throwsAsync(client.admin().node({ signal: controller.signal }), isError))?.code, 'ABORTED');
});

test('an overdue response causes a reconnect and a retry', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('t');
  let held = false;
  node.fate = (request) => {
    if (request.call !== 'topics' || held) return undefined;
    held = true;
    return 'hold';
  };
  t.is((await clock.until(client.admin().listTopics({ timeoutMs: 60_000 }))).length, 1);
});

test('close rejects pending calls while disconnected', async (t) => {
  const { node, clock, client } = await connected();
  node.up = false;
  node.disconnect();
  await clock.advance(100);
  t.false(client.connected);
  const waiting = client.admin().listTopics();
  await clock.until(client.close());
  t.is((await t.throwsAsync(waiting, isError))?.code, 'CLOSED');
  t.throws(() => client.producer(), isError);
  t.is(clock.timers, 0);
});

test('the client reconnects after receiving invalid bytes', async (t) => {
  const clock = new SimulatedClock();
  const node = new FakeNode(clock);
  let garbage = 2;
  const open: FakeNode['open'] = (server, handlers) => {
    const opened = node.open(server, handlers);
    if (garbage-- > 0) setImmediate(() => handlers.data(new TextEncoder().encode('HTTP/1.1 400 Bad Request\r\n\r\n')));
    return opened;
  };
  const client = await clock.until(connect({ transport: { open }, clock, random: new SeededRandom() }));
  t.deepEqual(await clock.until(client.admin().listTopics()), []);
});

test('frame reassembly does not depend on chunk boundaries', (t) => {
  const frames = fc.array(fc.uint8Array({ minLength: 0, maxLength: 300 }), { maxLength: 12 });
  const cuts = fc.infiniteStream(fc.integer({ min: 1, max: 200 }));
  fc.assert(
    fc.property(frames, cuts, (bodies, sizes) => {
      const whole = bodies.map(frameOf);
      const stream = Buffer.concat(whole);
      const assembler = new FrameAssembler(measureResponse);
      const out: Buffer[] = [];
      for (let at = 0; at < stream.length; ) {
        const size = sizes.next().value ?? 1;
        const taken = assembler.push(Uint8Array.from(stream.subarray(at, at + size)));
        if (!taken.ok) return false;
        out.push(...taken.value.map((frame) => Buffer.from(frame)));
        at += size;
      }
      return out.length === whole.length && out.every((frame, index) => frame.equals(whole[index] ?? Buffer.alloc(0)));
    }),
  );
  t.true(new FrameAssembler(measureResponse).push(new Uint8Array(16).fill(0xff)).ok === false);
});

/** A frame without fields. */
function frameOf(body: Uint8Array): Buffer {
  const frame = Buffer.alloc(16 + body.length);
  frame.writeUInt32BE(12 + body.length, 0);
  frame[4] = 1;
  frame.set(body, 16);
  return frame;
}

test('backoff doubles with jitter up to its limit, and can be reset', (t) => {
  const backoff = new Backoff(new SeededRandom(), { firstMs: 100, mostMs: 1_000 });
  const ceilings = [100, 200, 400, 800, 1_000, 1_000];
  for (const ceiling of ceilings) {
    const ms = backoff.nextMs();
    t.true(ms >= ceiling / 2 && ms <= ceiling, `${ms} of ${ceiling}`);
  }
  backoff.reset();
  t.true(backoff.nextMs() <= 100);
});

test('server addresses are parsed with a default port', (t) => {
  t.deepEqual(parseServer('localhost'), { host: 'localhost', port: 7625 });
  t.deepEqual(parseServer('10.0.0.1:99'), { host: '10.0.0.1', port: 99 });
  t.deepEqual(parseServer('[::1]:99'), { host: '::1', port: 99 });
  for (const wrong of ['', ':99', 'a:0', 'a:70000', 'a:b', 'http://a:1', 'a b:1'])
    t.throws(() => parseServer(wrong), isError);
});

test('an invalid port in a fallback address is rejected before connecting', async (t) => {
  for (const port of [0, 70_000, 1.5, undefined as unknown as number]) {
    const clock = new SimulatedClock();
    const servers = ['fake:1', { host: 'fake', port }];
    const connecting = connect({ servers, transport: new FakeNode(clock), clock, random: new SeededRandom() });
    t.is((await t.throwsAsync(clock.until(connecting), isError))?.code, 'INVALID_OPTION');
  }
});

test('CALLBOARD_SERVER takes a comma-separated list, and is ignored if empty', async (t) => {
  const clock = new SimulatedClock();
  const asked: string[] = [];
  const node = new FakeNode(clock);
  const transport: Transport = {
    open: (server, handlers) => {
      asked.push(`${server.host}:${server.port}`);
      node.up = asked.length !== 1;
      return node.open(server, handlers);
    },
  };
  const before = process.env.CALLBOARD_SERVER;
  const connectFrom = (value: string): Promise<Client> => {
    process.env.CALLBOARD_SERVER = value;
    const connecting = connect({ transport, clock, random: new SeededRandom() });
    if (before === undefined) delete process.env.CALLBOARD_SERVER;
    else process.env.CALLBOARD_SERVER = before;
    return clock.until(connecting);
  };
  await clock.until((await connectFrom('one:1, two:2')).close());
  await clock.until((await connectFrom('')).close());
  t.deepEqual(asked, ['one:1', 'two:2', '127.0.0.1:7625']);
});
