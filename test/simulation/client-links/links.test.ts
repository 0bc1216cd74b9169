/** The JavaScript client on thin, silent and long links, in simulated time. */
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { ignore } from '../../../src/client/wait.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { Programs } from '../jobs/programs.ts';
import { SlowLink } from './slow-link.ts';

interface Scene {
  readonly near: Client;
  /** The client behind the link. */
  readonly far: Client;
  readonly link: SlowLink;
  readonly warnings: readonly string[];
  now(): number;
  sleep(ms: number): Promise<void>;
}

const topic = 't';
const ROUND_TRIP_MS = 200;
const thin = () => new SlowLink(16_000, 60);
const long = () => new SlowLink(1e9, ROUND_TRIP_MS);

function across(link: SlowLink, title: string, steps: (t: ExecutionContext, scene: Scene) => Promise<void>, nodes = 1) {
  test.serial(title, async (t) => {
    const cluster = new SimulatedCluster({ seed: 1, nodes, standalone: nodes === 1, shards: () => 1 });
    const programs = new Programs(cluster);
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the start');
    const warnings: string[] = [];
    const warn = (text: string) => void warnings.push(text);
    const logger = { info: ignore, warn, error: warn };
    const run = async () => {
      const { client: near, sleep } = await programs.start();
      await near.admin().createTopic(topic, { partitions: 4 });
      const { client: far } = await programs.start((inner, clock) => ({ transport: link.carry(inner, clock), logger }));
      await steps(t, { near, far, link, warnings, sleep, now: () => cluster.world.clock.monotonic() });
    };
    await programs.run(run(), 600_000);
  });
}

/** Takes the thin link longer than every default timeout of a request, a session or a lease. */
const BYTES = 1_000_000;
const large = { topic, key: 'k', value: 'x'.repeat(BYTES) };
const times = <T>(length: number, make: (index: number) => T): T[] => Array.from({ length }, (_, index) => make(index));
const many = (count: number, bytes = BYTES / count) =>
  times(count, (index) => ({ topic, key: `${index}`, value: 'x'.repeat(bytes) }));
const storeLarge = ({ near }: Scene) => near.producer().send(large);
const storeMany = ({ near }: Scene) => near.producer().sendBatch(many(1_000));
const addLarge = ({ near }: Scene) => near.jobs('j').add('job', large.value, { id: 'a' });
const queue = { queue: 'q', topics: topic };

async function take<T>(count: number, messages: AsyncIterable<T>): Promise<void> {
  const iterator = messages[Symbol.asyncIterator]();
  for (let left = count; left > 0; left--) if ((await iterator.next()).done) throw new Error(`${left} are missing`);
}

async function work({ near, far, sleep }: Scene, count: number, handler: () => unknown): Promise<void> {
  let runs = 0;
  far
    .jobs('j')
    .work(() => ++runs && handler(), { concurrency: 20 })
    .catch(ignore);
  while ((await near.jobs('j').counts()).completed < count) await sleep(5_000);
  if (runs !== count) throw new Error(`${count} jobs ran ${runs} times`);
}

const addJobs = ({ near }: Scene, count: number, data = '') =>
  near.jobs('j').addBulk(times(count, () => ({ name: 'job', data })));

interface Row {
  prepare?(scene: Scene): Promise<unknown>;
  /** Moves {@link BYTES} over the link. */
  move(scene: Scene): Promise<unknown>;
  /** How long the request lets the node wait, which adds to the time until silence is noticed. */
  readonly waitMs?: number;
}

const CALLS: Record<string, Row> = {
  'send of many messages': { waitMs: 30_000, move: ({ far }) => far.producer().sendBatch(many(1_000)) },
  'send of a large message': { waitMs: 30_000, move: ({ far }) => far.producer().send(large) },
  'send with deduplication': { move: ({ far }) => far.producer().send({ ...large, deduplication: { id: 'a' } }) },
  'a call behind sends without acks': {
    move: ({ far }) =>
      far
        .producer({ acks: 'none' })
        .sendBatch(many(1_000))
        .then(() => far.admin().listTopics()),
  },
  transaction: {
    waitMs: 30_000,
    move: ({ far }) =>
      far
        .transactionalProducer({ transactionalId: 'x', transactionTimeoutMs: 120_000 })
        .transaction((open) => open.send(large)),
  },
  schedule: { move: ({ far }) => Promise.all(many(1_000).map((message) => far.schedule(message, { delayMs: '1h' }))) },
  'half message': { move: ({ far }) => far.halfMessages({ group: 'h', check: () => 'commit' }).prepare(large) },
  enqueue: {
    prepare: ({ near }) => near.admin().queues.declare('q', { topics: topic, settings: { lengthMax: 10 } }),
    move: ({ far }) => far.enqueue('q', large),
  },
  request: {
    waitMs: 30_000,
    prepare: async ({ near }) => void near.respond(queue, () => 'ok'),
    move: ({ far }) => far.request(large, { timeoutMs: '2m' }),
  },
  reader: { prepare: storeLarge, move: ({ far }) => take(1, far.reader({ topic, from: 'begin' })) },
  consumer: {
    prepare: storeMany,
    move: ({ far }) => take(1_000, far.consumer({ group: 'g', topics: topic, from: 'begin' })),
  },
  table: {
    prepare: (scene) =>
      scene.near
        .admin()
        .alterTopic(topic, { settings: { cleanup: 'compact' } })
        .then(() => storeMany(scene)),
    move: ({ far }) => far.table(topic),
  },
  find: { prepare: storeLarge, move: ({ far }) => take(1, far.find({ topic, key: 'k' })) },
  'receive and ack': {
    waitMs: 25_000,
    prepare: storeLarge,
    move: async ({ far }) => (await far.queue(queue).receive())[0]?.ack(),
  },
  'receive with a large prefetch': {
    waitMs: 25_000,
    prepare: storeMany,
    async move({ far }) {
      const worker = far.queue({ ...queue, prefetch: 1_000 });
      for (let left = 1_000; left > 0; )
        left -= (await Promise.all((await worker.receive()).map((message) => message.ack()))).length;
    },
  },
  'list of dead letters': {
    async prepare(scene) {
      await storeLarge(scene);
      await (await scene.near.queue(queue).receive())[0]?.reject();
      await scene.sleep(2_000);
    },
    move: ({ far }) => far.admin().deadLetters.list('q'),
  },
  'add of a job': { waitMs: 30_000, move: (scene) => addLarge({ ...scene, near: scene.far }) },
  'get of a job': { prepare: addLarge, move: ({ far }) => far.jobs('j').get('a') },
  'a running job beside the download of another': {
    waitMs: 25_000,
    prepare: (scene) => addJobs(scene, 1).then(() => addLarge(scene)),
    move: (scene) => work(scene, 2, () => scene.sleep(60_000)),
  },
  'results of jobs': {
    prepare: (scene) => addJobs(scene, 20),
    move: (scene) => work(scene, 20, () => 'x'.repeat(BYTES / 20)),
  },
};

for (const [name, { prepare, move, waitMs = 500 }] of Object.entries(CALLS)) {
  across(thin(), `${name}: the data crosses 128 kbit/s once, without a warning`, async (t, scene) => {
    await prepare?.(scene);
    await move(scene);
    t.deepEqual(scene.warnings, []);
    t.true(scene.link.bytes > BYTES && scene.link.bytes < 1.3 * BYTES, `${scene.link.bytes} bytes`);
  });

  across(thin(), `${name}: a link that goes silent is noticed in time, and reported`, async (t, scene) => {
    const { link, sleep, warnings } = scene;
    await prepare?.(scene);
    move(scene).catch(ignore);
    await sleep(3_000);
    Object.assign(link, { isSilent: true, closes: 0 });
    await sleep(31_100 + waitMs);
    t.true(link.closes > 0);
    await sleep(12_000);
    t.regex(warnings.join('\n'), /keeps timing out/);
  });
}

across(thin(), "a caller's deadline stays absolute while bytes move", async (t, scene) => {
  const { far, now } = scene;
  await storeLarge(scene);
  for (const call of [
    () => take(1, far.find({ topic, key: 'k', timeoutMs: 40_000 })),
    () => far.producer({ deliveryTimeoutMs: 40_000 }).send(large),
  ]) {
    const startedAt = now();
    await t.throwsAsync(call, { code: 'TIMED_OUT' });
    t.is(Math.round((now() - startedAt) / 1_000), 40);
  }
});

across(
  thin(),
  'a burst that outlasts the delivery timeout wastes little of the link',
  async (t, { far, link, sleep }) => {
    const producer = far.producer();
    const outcomes = await Promise.allSettled(many(600, 10_000).map((message) => producer.send(message)));
    await sleep(60_000);
    const delivered = 10_000 * outcomes.filter(({ status }) => status === 'fulfilled').length;
    t.true(link.bytes < 1.3 * delivered, `${link.bytes} bytes for ${delivered}`);
  },
);

across(
  thin(),
  'a producer that keeps exceeding the link gets what fits acknowledged',
  async (t, { far, link, sleep }) => {
    const producer = far.producer();
    const outcomes: Promise<number>[] = [];
    for (const message of many(1_200, 10_000)) {
      outcomes.push(
        producer.send(message).then(
          () => 10_000,
          () => 0,
        ),
      );
      await sleep(250);
    }
    const delivered = (await Promise.all(outcomes)).reduce((sum, bytes) => sum + bytes);
    t.true(delivered > 300 * link.bytesPerS && link.bytes < 1.3 * delivered, `${link.bytes} bytes for ${delivered}`);
  },
);

across(thin(), 'fetches shrink until messages arrive every few seconds', async (t, { near, far, now }) => {
  await near.producer({ batchBytes: 8_000 }).sendBatch(many(1_000));
  const gaps: number[] = [];
  let lastAt = now();
  for await (const _ of far.reader({ topic, from: 'begin' })) {
    if (gaps.push(now() - lastAt) === 1_000) break;
    lastAt = now();
  }
  t.true(Math.max(...gaps.slice(1)) < 3_000, `${Math.max(...gaps.slice(1))} ms`);
});

across(
  thin(),
  'a consumer of a cluster downloads a backlog once, and keeps its connections',
  async (t, scene) => {
    await storeMany(scene);
    await CALLS.consumer?.move(scene);
    t.deepEqual([scene.warnings, scene.link.closes], [[], 0]);
    t.true(scene.link.bytes < 1.3 * BYTES, `${scene.link.bytes} bytes`);
  },
  3,
);

across(long(), 'a producer and a reader of one partition move 4 MB per round trip', async (t, { far, now }) => {
  const [count, bytes, warmUp] = [4_000, 10_000, 800];
  const rateOf = (at: number[]) =>
    ((count - warmUp) * bytes * ROUND_TRIP_MS) / (Number(at.at(-1)) - Number(at[warmUp]));
  const producer = far.producer();
  const [sentAt, readAt, keys]: [number[], number[], number[]] = [[], [], []];
  const sent = await Promise.all(
    many(count, bytes).map((message) => producer.send({ ...message, partition: 0 }).finally(() => sentAt.push(now()))),
  );
  for await (const { key } of far.reader({ topic, partitions: [0], from: 'begin' })) {
    keys.push(Number(key));
    if (readAt.push(now()) === count) break;
  }
  t.is(
    sent.findIndex(({ offset }, index) => offset !== index || keys[index] !== index),
    -1,
  );
  t.log(rateOf(sentAt), rateOf(readAt));
  t.true(rateOf(sentAt) >= 4e6 && rateOf(readAt) >= 4e6);
});

across(long(), 'merged batches keep their records, compression and transaction', async (t, { near, far }) => {
  const producer = far.transactionalProducer({ transactionalId: 'x', compression: 'gzip' });
  const messagesOf = (round: string) =>
    many(300, 10_000).map((message, index) => ({
      ...message,
      partition: 0,
      headers: { round },
      timestamp: 1e12 + index,
    }));
  await t.throwsAsync(
    producer.transaction((open) => open.sendBatch(messagesOf('aborted')).then(() => Promise.reject(new Error('no')))),
    { message: 'no' },
  );
  await producer.transaction((open) => open.sendBatch(messagesOf('kept')));
  const read: string[] = [];
  for await (const { key, timestamp, headers } of near.reader({ topic, from: 'begin' }))
    if (read.push(`${key} ${timestamp} ${headers[0]?.value}`) === 300) break;
  t.deepEqual(
    read,
    times(300, (index) => `${index} ${1e12 + index} kept`),
  );
});

across(long(), 'a worker with ten handlers finishes 8 jobs per round trip', async (t, scene) => {
  await addJobs(scene, 400);
  const at: number[] = [];
  void scene.far
    .jobs('j')
    .work(() => scene.sleep(ROUND_TRIP_MS).then(() => void at.push(scene.now())), { concurrency: 10 });
  while (at.length < 400) await scene.sleep(1_000);
  const rate = (390 * ROUND_TRIP_MS) / (Number(at.at(-1)) - Number(at[0]));
  t.log(rate);
  t.true(rate >= 8);
});
