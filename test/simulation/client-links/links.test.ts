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

const largeResult = () => 'x'.repeat(BYTES / 20);

async function rejectLarge(scene: Scene): Promise<void> {
  await storeLarge(scene);
  await (await scene.near.queue(queue).receive())[0]?.reject();
  await scene.sleep(2_000);
}

interface Row {
  /** 2 if the call downloads the data and uploads it again. */
  readonly crossings?: number;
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
    prepare: rejectLarge,
    move: ({ far }) => far.admin().deadLetters.list('q'),
  },
  'retry in a group': {
    crossings: 2,
    prepare: storeLarge,
    async move({ far }) {
      const consumer = far.consumer({ group: 'g', topics: topic, from: 'begin', retry: true });
      for await (const message of consumer) return await consumer.retry(message, { delayMs: 3_600_000 });
    },
  },
  'reply to a request': {
    waitMs: 30_000,
    move({ near, far }) {
      far.respond(queue, () => large.value).catch(ignore);
      return near.request({ topic, value: '?' }, { timeoutMs: '2m' });
    },
  },
  'repeating messages': {
    move: ({ far }) =>
      Promise.all(many(100).map((message) => far.schedule(message, { name: `r${message.key}`, cron: '0 0 1 1 *' }))),
  },
  'list of scheduled messages': {
    prepare: ({ near }) => near.schedule(large, { delayMs: '1h' }),
    move: ({ far }) => far.admin().scheduled.list({ topic }),
  },
  'redrive of dead letters': {
    prepare: rejectLarge,
    move: ({ far }) => far.admin().deadLetters.redrive('q'),
  },
  'add of many jobs': {
    waitMs: 30_000,
    move: (scene) => addJobs({ ...scene, near: scene.far }, 200, 'x'.repeat(BYTES / 200)),
  },
  'list of jobs': { prepare: addLarge, move: ({ far }) => far.jobs('j').list({ state: 'waiting' }) },
  'wait for results': {
    waitMs: 25_000,
    async move(scene) {
      const jobs = await addJobs({ ...scene, near: scene.far }, 20);
      await Promise.all([...jobs.map((job) => job.result()), work({ ...scene, far: scene.near }, 20, largeResult)]);
    },
  },
  'events of jobs': {
    waitMs: 25_000,
    prepare: (scene) => addJobs(scene, 20),
    async move(scene) {
      let events = 0;
      await scene.far.jobs('j').on('completed', () => events++);
      await work({ ...scene, far: scene.near }, 20, largeResult);
      while (events < 20) await scene.sleep(1_000);
    },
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
    move: (scene) => work(scene, 20, largeResult),
  },
};

for (const [name, { prepare, move, waitMs = 500, crossings = 1 }] of Object.entries(CALLS)) {
  across(thin(), `${name}: the data crosses 128 kbit/s once, without a warning`, async (t, scene) => {
    await prepare?.(scene);
    await move(scene);
    t.deepEqual(scene.warnings, []);
    const ratio = scene.link.bytes / BYTES / crossings;
    t.log(ratio);
    t.true(ratio > 1 && ratio < 1.3);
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

across(
  thin(),
  'a burst that is spread over three nodes stops sending what cannot arrive in time',
  async (t, { far, link }) => {
    const producer = far.producer();
    const outcomes = await Promise.all(
      many(3_000, 1_000).map((message) => producer.send(message).then(() => 'stored', String)),
    );
    const delivered = 1_000 * outcomes.filter((outcome) => outcome === 'stored').length;
    t.true(outcomes.some((outcome) => outcome.includes('too slow for the backlog')));
    t.true(link.up.bytes < 1.3 * delivered, `${link.up.bytes} bytes for ${delivered}`);
  },
  3,
);

across(
  new SlowLink(16_000, 2_000),
  'a client with three addresses connects at its first attempt over a full link',
  async (t, { link }) => {
    t.is(link.closes, 0);
  },
  3,
);

across(
  new SlowLink(16_000, 1_000),
  'short leases outlast their downloads on a full link',
  async (t, { near, far, warnings }) => {
    for (const message of many(12, 50_000)) await near.producer().send(message);
    const worker = far.queue({ ...queue, settings: { leaseMs: 5_000 } });
    const keys: string[] = [];
    await worker.run(({ key }) => void (keys.push(String(key)) === 12 && worker.close()), { concurrency: 10 });
    t.deepEqual([new Set(keys).size, warnings], [12, []]);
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

for (const [cause, settings, keyless, resetsAt] of [
  ['a record', { cleanup: 'compact' }, [100, 130, 500]],
  ['a record, after a lost response,', { cleanup: 'compact' }, [30, 130, 750], 'INVALID_RECORD'],
  ['its size', { batchBytesMax: 300_000 }, []],
] as const)
  across(
    long(),
    `a merged batch that is rejected for ${cause} fails no more sends than its parts would`,
    async (t, { near, far, link }) => {
      link.resetsAt = resetsAt;
      const messages = many(780, 10_000).map(({ key, value }, index) => ({
        topic,
        value,
        key: keyless.some((one) => one === index) ? null : key,
      }));
      const producers = [far.producer(), far.producer({ batchBytes: 256 * 1024 })];
      for (const producer of producers) await producer.send({ ...large, partition: 3 });
      await near.admin().alterTopic(topic, { settings });
      const [merged = [], single] = await Promise.all(
        producers.map((producer, partition) =>
          Promise.all(
            messages.map((message) =>
              producer.send({ ...message, partition }).then(
                ({ offset }) => offset,
                () => -1,
              ),
            ),
          ),
        ),
      );
      const offsets = merged.filter((offset) => offset >= 0);
      t.is(link.resetsAt, undefined);
      t.deepEqual(merged, single);
      t.deepEqual(
        offsets,
        times(780 - 26 * keyless.length, (index) => index),
      );
      t.like(await near.admin().offsets(topic, 'end'), [{ offset: offsets.length }]);
    },
  );

across(new SlowLink(1e6, 2), 'a pause of a fast link fails no batch early', async (t, { far, link, sleep }) => {
  const producer = far.producer({ deliveryTimeoutMs: 35_000 });
  const sent = producer.sendBatch(many(600, 10_000).map((message) => ({ ...message, partition: 0 })));
  await sleep(400);
  link.up.pauseMs = 25_000;
  t.is((await sent).length, 600);
});

across(thin(), 'a worker that closes uploads the results of its finished jobs', async (t, scene) => {
  await addJobs(scene, 20);
  const jobs = scene.far.jobs('j');
  let runs = 0;
  void jobs.work(() => ++runs && largeResult(), { concurrency: 20 });
  while (runs < 20) await scene.sleep(1_000);
  await jobs.close();
  t.like(await scene.near.jobs('j').counts(), { completed: 20 });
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
