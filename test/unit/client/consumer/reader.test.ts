/** Tests start positions, seeking and ordering of readers, and the offset file of broadcast readers. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { CallboardError } from '../../../../src/client/errors.ts';
import { fault } from '../../../../src/model/faults.ts';
import { batchOf, connected, type TestWorld } from '../../../support/client/world.ts';

function fill({ node }: TestWorld, partitions: number, count: number): void {
  const topic = node.topics.get('t') ?? node.createTopic('t', partitions);
  for (const index of topic.partitions.keys()) {
    const { end } = node.partition('t', index);
    for (let at = 0; at < count; at++) node.partition('t', index).append(batchOf([`${index}:${end + at}`]));
  }
}

async function folder(t: { teardown(run: () => Promise<void>): void }): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'callboard-client-'));
  t.teardown(() => rm(path, { recursive: true, force: true }));
  return path;
}

/** Reads the values of the next `count` messages. */
async function read(source: AsyncIterable<{ readonly value: Buffer | null }>, count: number): Promise<string[]> {
  const values: string[] = [];
  for await (const message of source) {
    values.push(message.value?.toString() ?? '');
    if (values.length === count) break;
  }
  return values;
}

test('a reader starts at a common or per-partition position', async (t) => {
  const world = await connected();
  fill(world, 2, 10);
  for (const [from, expected] of [
    ['begin', [0, 0]],
    ['beginning', [0, 0]],
    ['earliest', [0, 0]],
    ['end', [10, 10]],
    ['latest', [10, 10]],
    [{ offset: 7 }, [7, 7]],
    [{ timestamp: 1_700_000_000_001 }, [10, 10]],
    [new Map([[1, { offset: 3 }]]), [0, 3]],
  ] as const) {
    const reader = world.client.reader({ topic: 't', from });
    await world.clock.until(reader.open());
    t.deepEqual([...reader.positions().values()], [...expected]);
    await reader.close();
  }
});

test('poll returns available messages, or waits until its timeout or signal', async (t) => {
  const world = await connected();
  fill(world, 1, 5);
  const reader = world.client.reader({ topic: 't' });
  const first = await world.clock.until(reader.poll({ max: 3 }));
  t.deepEqual(
    first.map(({ offset }) => offset),
    [0, 1, 2],
  );
  t.is((await world.clock.until(reader.poll())).length, 2);
  t.deepEqual(await world.clock.until(reader.poll({ waitMs: 300 })), []);
  const waiting = reader.poll({ waitMs: 60_000 });
  await world.clock.advance(50);
  fill(world, 1, 1);
  t.is((await world.clock.until(waiting))[0]?.offset, 5);
  const controller = new AbortController();
  const given = reader.poll({ waitMs: 60_000, signal: controller.signal });
  await world.clock.advance(50);
  controller.abort();
  t.is((await t.throwsAsync(given, { instanceOf: CallboardError }))?.code, 'ABORTED');
  fill(world, 1, 1);
  t.is((await world.clock.until(reader.poll()))[0]?.offset, 6, 'an aborted poll loses no message');
});

test('seek takes effect without waiting for an outstanding long poll', async (t) => {
  const world = await connected();
  fill(world, 1, 20);
  const reader = world.client.reader({ topic: 't', from: 'end', fetchWaitMs: 60_000 });
  t.deepEqual(await world.clock.until(reader.poll({ waitMs: 100 })), []);
  const before = world.clock.monotonicMs();
  await world.clock.until(reader.seek({ offset: 12 }, 0));
  t.is((await world.clock.until(reader.poll()))[0]?.offset, 12);
  t.true(world.clock.monotonicMs() - before < 100);
  await world.clock.until(reader.seek('begin'));
  t.is((await world.clock.until(reader.poll({ max: 1 })))[0]?.offset, 0);
  await world.clock.until(reader.seek('end'));
  t.deepEqual(await world.clock.until(reader.poll({ waitMs: 100 })), []);
  t.deepEqual([...(await world.clock.until(reader.ends()))], [[0, 20]]);
});

test('stale fetch responses are discarded after repeated seeks', async (t) => {
  const world = await connected();
  fill(world, 1, 20);
  const reader = world.client.reader({ topic: 't', from: 'end', fetchWaitMs: 60_000 });
  t.deepEqual(await world.clock.until(reader.poll({ waitMs: 50 })), []);
  // More seeks than the limit on abandoned fetch sessions.
  for (let seeks = 0; seeks < 6; seeks++) {
    await reader.seek({ offset: 20 });
    await world.clock.advance(1);
  }
  await reader.seek({ offset: 3 });
  fill(world, 1, 1);
  const offsets: number[] = [];
  while (offsets.length < 18) offsets.push(...(await world.clock.until(reader.poll())).map(({ offset }) => offset));
  t.deepEqual(
    offsets,
    Array.from({ length: 18 }, (_, index) => 3 + index),
  );
});

test('assign replaces the partitions, and pause suspends them', async (t) => {
  const world = await connected();
  fill(world, 3, 2);
  const reader = world.client.reader({ topic: 't', partitions: [0] });
  t.deepEqual((await world.clock.until(read(reader, 2))).sort(), ['0:0', '0:1']);
  await world.clock.until(reader.assign([1, 2]));
  reader.pause([1]);
  t.deepEqual((await world.clock.until(read(reader, 2))).sort(), ['2:0', '2:1']);
  reader.resume([1]);
  t.deepEqual((await world.clock.until(read(reader, 2))).sort(), ['1:0', '1:1']);
  const wrong = await t.throwsAsync(world.clock.until(reader.assign([9])), { instanceOf: CallboardError });
  t.is(wrong?.code, 'UNKNOWN_PARTITION');
});

test('a damaged partition throws once, and a seek continues past the damage', async (t) => {
  const world = await connected();
  fill(world, 2, 5);
  let damaged = true;
  world.node.fate = (request) => {
    if (request.call !== 'fetch' || !damaged || !request.add.some(({ partition }) => partition === 0)) return undefined;
    damaged = false;
    const topic = request.add[0]?.topic;
    const nothing = { begin: 0, end: 5, bytes: new Uint8Array(0), fault: fault('DATA_DAMAGED', 'scripted') };
    return { call: 'fetch', session: 0, parts: [{ topic, partition: 0, ...nothing }] } as never;
  };
  const reader = world.client.reader({ topic: 't', partitions: [0] });
  const error = await t.throwsAsync(world.clock.until(reader.poll()), { instanceOf: CallboardError });
  t.is(error?.code, 'DATA_DAMAGED');
  t.deepEqual(await world.clock.until(reader.poll({ waitMs: 100 })), []);
  await world.clock.until(reader.seek({ offset: 3 }, 0));
  t.is((await world.clock.until(reader.poll()))[0]?.offset, 3);
});

test('added partitions are read from the beginning', async (t) => {
  const world = await connected();
  fill(world, 1, 2);
  const reader = world.client.reader({ topic: 't', from: 'end' });
  await world.clock.until(reader.open());
  world.node.addPartition('t');
  world.node.partition('t', 1).append(batchOf(['new']));
  t.deepEqual(await world.clock.until(read(reader, 1)), ['new']);
});

test('an added partition is read even if its first offset lookup fails', async (t) => {
  const world = await connected();
  fill(world, 1, 0);
  const reader = world.client.reader({ topic: 't' });
  await world.clock.until(reader.open());
  world.node.addPartition('t');
  world.node.partition('t', 1).append(batchOf(['new']));
  let asked = 0;
  world.node.fate = (request) => {
    if (request.call !== 'offsets' || asked++ > 0) return undefined;
    const starting = fault('UNAVAILABLE', 'scripted');
    return { call: 'offsets', parts: request.parts.map((part) => ({ ...part, fault: starting })) };
  };
  t.deepEqual(await world.clock.until(read(reader, 1)), ['new']);
  t.true(asked > 1);
});

for (const kind of ['reader', 'broadcast'] as const) {
  test(`a second loop over a ${kind} resumes where the first stopped`, async (t) => {
    const world = await connected();
    fill(world, 1, 5);
    const file = join(await folder(t), 'offsets.json');
    const { client } = world;
    const source =
      kind === 'reader' ? client.reader({ topic: 't' }) : client.broadcast({ topic: 't', file, from: 'begin' });
    t.deepEqual(await untilReal(world, read(source, 2)), ['0:0', '0:1']);
    fill(world, 1, 1);
    t.deepEqual(await untilReal(world, read(source, 1)), ['0:2']);
    await untilReal(world, source.close());
  });
}

test('disconnects neither skip nor repeat messages', async (t) => {
  const world = await connected();
  fill(world, 2, 100);
  const reader = world.client.reader({ topic: 't', prefetchBytes: 1_000 });
  const values: string[] = [];
  const reading = (async () => {
    for await (const message of reader) {
      values.push(message.value?.toString() ?? '');
      if (values.length % 30 === 0) world.node.disconnect();
      if (values.length === 200) break;
    }
  })();
  await world.clock.until(reading);
  t.is(new Set(values).size, 200);
  for (const partition of [0, 1]) {
    const mine = values
      .filter((value) => value.startsWith(`${partition}:`))
      .map((value) => Number(value.split(':')[1]));
    t.deepEqual(
      mine,
      [...mine].sort((a, b) => a - b),
    );
  }
});

test('a reader rejects a missing topic, and close ends its loop', async (t) => {
  const world = await connected();
  const reader = world.client.reader({ topic: 'missing' });
  const error = await t.throwsAsync(world.clock.until(reader.poll()), { instanceOf: CallboardError });
  t.is(error?.code, 'UNKNOWN_TOPIC');
  world.node.createTopic('missing', 1);
  const loop = read(reader, 1);
  await world.clock.advance(100);
  await reader.close();
  t.deepEqual(await world.clock.until(loop), []);
  await world.clock.until(world.client.close());
  t.is(world.clock.timers, 0);
});

test('a broadcast reader resumes from its file and redelivers the unprocessed message', async (t) => {
  const world = await connected();
  const file = join(await folder(t), 'deep', 'offsets.json');
  fill(world, 2, 5);
  const options = { topic: 't', file, from: 'begin' } as const;
  const first = world.client.broadcast(options);
  t.is((await untilReal(world, read(first, 4))).length, 4);
  await untilReal(world, first.close());
  const stored = JSON.parse(await readFile(file, 'utf8'));
  t.is(stored.topic, 't');
  const second = world.client.broadcast(options);
  t.is((await untilReal(world, read(second, 7))).length, 7, 'the fourth message was not processed');
  await untilReal(world, second.close());
});

test('a broadcast reader without a file starts at the end and saves that offset immediately', async (t) => {
  const world = await connected();
  const file = join(await folder(t), 'offsets.json');
  fill(world, 1, 5);
  const first = world.client.broadcast({ topic: 't', file });
  await untilReal(world, first.open());
  await untilReal(world, first.close());
  fill(world, 1, 3);
  const second = world.client.broadcast({ topic: 't', file });
  t.deepEqual(await untilReal(world, read(second, 3)), ['0:5', '0:6', '0:7']);
  await untilReal(world, second.close());
});

test('the offset file is saved periodically', async (t) => {
  const world = await connected();
  const file = join(await folder(t), 'offsets.json');
  fill(world, 1, 5);
  const broadcast = world.client.broadcast({ topic: 't', file, from: 'begin', saveMs: 1_000 });
  await untilReal(world, read(broadcast, 5));
  await world.clock.advance(1_100);
  await untilReal(world, broadcast.save());
  t.deepEqual(JSON.parse(await readFile(file, 'utf8')).offsets, { 0: 4 });
  await untilReal(world, broadcast.close());
});

test('an invalid start position is rejected on creation', async (t) => {
  const { client } = await connected();
  const expected = { code: 'INVALID_OPTION', message: /^from must be 'begin', 'beginning'/ };
  for (const from of ['start', 5, {}] as 'begin'[]) {
    t.throws(() => client.reader({ topic: 't', from }), expected);
    t.throws(() => client.consumer({ group: 'g', topics: 't', from }), expected);
    t.throws(() => client.broadcast({ topic: 't', file: 'unused', from }), expected);
  }
});

test('messages decode their headers, text and JSON', async (t) => {
  const { client, clock, node } = await connected();
  node.createTopic('t', 1);
  const headers = [
    ['a', 'old'],
    ['a', 'ä'],
    ['b', null],
  ] as const;
  await clock.until(
    client.producer().sendBatch(['{"n":1}', null, 'text'].map((value) => ({ topic: 't', value, headers }))),
  );
  const [json, tombstone, text] = await clock.until(client.reader({ topic: 't' }).poll());
  t.deepEqual(
    ['a', 'b', 'c'].map((name) => json?.header(name)),
    ['ä', null, undefined],
  );
  t.deepEqual([json?.json(), tombstone?.json(), tombstone?.text(), text?.text()], [{ n: 1 }, null, null, 'text']);
  t.throws(() => text?.json(), { code: 'LOCAL_FAILURE', message: /^t\/0 offset 2 is not valid JSON/ });
});

test('an invalid offset file is rejected and left unchanged', async (t) => {
  const world = await connected();
  fill(world, 1, 1);
  for (const text of [
    '',
    '{}',
    '[1]',
    '{"format":1,"topic":"other","topicId":1,"offsets":{}}',
    '{"format":1,"topic":"t","topicId":1,"offsets":{"0":-1}}',
  ]) {
    const file = join(await folder(t), 'offsets.json');
    await writeFile(file, text);
    const broadcast = world.client.broadcast({ topic: 't', file });
    const error = await t.throwsAsync(untilReal(world, broadcast.open()), { instanceOf: CallboardError });
    t.is(error?.code, 'INVALID_OPTION');
    await untilReal(world, broadcast.close());
    t.is(await readFile(file, 'utf8'), text);
  }
});

/** Awaits work that does real file I/O, while advancing the simulated clock. */
async function untilReal<T>(world: TestWorld, work: Promise<T>): Promise<T> {
  let settled = false;
  const mark = (): void => {
    settled = true;
  };
  work.then(mark, mark);
  while (!settled) {
    await new Promise((resolve) => setTimeout(resolve, 1));
    await world.clock.advance(1);
  }
  return work;
}

test('failed attempts to open a broadcast reader leak no connections', async (t) => {
  const world = await connected();
  fill(world, 1, 1);
  const broken = { call: 'refused', fault: fault('INTERNAL', 'broken') } as const;
  world.node.fate = (request) => (request.call === 'offsets' ? broken : undefined);
  const broadcast = world.client.broadcast({ topic: 't', file: join(await folder(t), 'offsets.json') });
  for (let times = 0; times < 3; times++) await t.throwsAsync(untilReal(world, broadcast.open()));
  await untilReal(world, broadcast.close());
  await world.clock.advance(100);
  t.is(world.node.connections, 1);
});

test('closing a broadcast reader while it opens leaks no timer', async (t) => {
  const world = await connected();
  fill(world, 1, 1);
  const file = join(await folder(t), 'offsets.json');
  const broadcast = world.client.broadcast({ topic: 't', file });
  const opening = broadcast.open();
  while (broadcast.positions().size === 0) await world.clock.advance(1);
  await untilReal(world, broadcast.close());
  await opening;
  await untilReal(world, world.client.close());
  await world.clock.advance(100);
  t.is(world.clock.timers, 0);
});

test('closing a reader rejects a pending poll', async (t) => {
  const world = await connected();
  fill(world, 1, 0);
  const reader = world.client.reader({ topic: 't' });
  await world.clock.until(reader.open());
  const polling = reader.poll({ waitMs: Number.POSITIVE_INFINITY });
  await reader.close();
  const error = await t.throwsAsync(world.clock.until(polling), { instanceOf: CallboardError });
  t.is(error?.code, 'CLOSED');
});

test('a newly added partition can be assigned immediately', async (t) => {
  const world = await connected();
  fill(world, 1, 1);
  const reader = world.client.reader({ topic: 't' });
  await world.clock.until(reader.open());
  world.node.addPartition('t');
  const another = world.client.reader({ topic: 't', partitions: [1] });
  await world.clock.until(another.open());
  world.node.addPartition('t');
  await world.clock.until(reader.assign([0, 2]));
  t.deepEqual([...reader.positions().keys()], [0, 2]);
  const error = await t.throwsAsync(world.clock.until(reader.assign([3])), { instanceOf: CallboardError });
  t.is(error?.code, 'UNKNOWN_PARTITION');
});

test('a failed assign keeps the previous partitions', async (t) => {
  const world = await connected();
  fill(world, 2, 1);
  const reader = world.client.reader({ topic: 't' });
  await world.clock.until(reader.open());
  await t.throwsAsync(world.clock.until(reader.assign([1, 9])), { instanceOf: CallboardError });
  t.deepEqual([...reader.positions().keys()], [0, 1]);
});
