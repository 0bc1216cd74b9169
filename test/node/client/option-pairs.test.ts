/** Combines every two options of sending and consuming. Both must take effect, unless the pair is listed as refused. */
import test, { type ExecutionContext } from 'ava';
import type {
  JobInfo,
  JobOptions,
  JobsOptions,
  OutgoingMessage,
  ProducerOptions,
  ReceivedMessage,
  WorkOptions,
} from '../../../src/client/index.ts';
import { embedded, first, numbers, recordingLogger } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const { client, stop } = await embedded({ 'topics.partitions': 3 }, { logger: recordingLogger() });
const admin = client.admin();
test.after.always(stop);

const pairsOf = <T>(options: Record<string, T>) =>
  Object.entries(options).flatMap(([one, a], index, all) =>
    all.slice(index + 1).map(([other, b]) => ({ title: `${one} and ${other}`, both: [a, b] })),
  );
let names = 0;
const HOUR_AGO = Date.now() - 3_600_000;

interface SendOption {
  readonly message?: (id: string) => Partial<OutgoingMessage>;
  readonly producer?: ProducerOptions;
  /** Fields of the stored message. */
  readonly stored?: Partial<ReceivedMessage>;
  readonly header?: string;
}

const MEMBERS: Record<string, SendOption> = {
  key: { message: () => ({ key: 'k' }), stored: { key: Buffer.from('k') } },
  headers: { message: () => ({ headers: { own: 1 } }), header: 'own' },
  partition: { message: () => ({ partition: 1 }), stored: { partition: 1 } },
  timestamp: { message: () => ({ timestamp: HOUR_AGO }), stored: { timestamp: HOUR_AGO } },
  deduplication: { message: (id) => ({ deduplication: { id } }), header: 'message-id' },
};
const PRODUCER: Record<string, SendOption> = {
  partitioner: { producer: { partitioner: () => 1 }, stored: { partition: 1 } },
  selector: { producer: { selector: { weights: [0, 1] } }, stored: { partition: 1 } },
  interceptors: {
    producer: {
      interceptors: [{ beforeSend: (one) => ({ ...one, headers: { ...one.headers, added: '1' } as never }) }],
    },
    header: 'added',
  },
  compression: { producer: { compression: 'gzip' } },
  lingerMs: { producer: { lingerMs: 0 } },
};

type Send = (message: OutgoingMessage, options: ProducerOptions) => Promise<unknown>;
const halves = client.halfMessages({ group: 'pairs', check: () => 'unknown' });
const WAYS: Record<string, [options: Record<string, SendOption>, send: Send, refused?: string]> = {
  send: [
    { ...MEMBERS, ...PRODUCER, acks: { producer: { acks: 'none' } } },
    async (message, options) => {
      await using producer = client.producer(options);
      await producer.send(message);
    },
  ],
  transaction: [
    { ...MEMBERS, ...PRODUCER },
    async (message, options) => {
      await using producer = client.transactionalProducer({ ...options, transactionalId: 'pairs' });
      await producer.transaction((tx) => tx.send(message));
    },
    'deduplication',
  ],
  delayMs: [MEMBERS, (message) => client.schedule(message, { delayMs: 1 })],
  at: [MEMBERS, (message) => client.schedule(message, { at: HOUR_AGO })],
  everyMs: [MEMBERS, (message) => client.schedule(message, { name: 'one', everyMs: 100 }), 'deduplication|timestamp'],
  enqueue: [MEMBERS, (message) => client.enqueue('enqueue', message), 'deduplication'],
  prepare: [MEMBERS, async (message) => (await halves.prepare(message)).commit(), 'deduplication'],
};

for (const [topic, [options, send, refused]] of Object.entries(WAYS))
  test(`every two options take effect with ${topic}`, async (t) => {
    const reader = client.reader({ topic, wait: true });
    // A selector is for messages without a key.
    for (const { title, both } of pairsOf(options).filter(({ title }) => title !== 'key and selector')) {
      const message = Object.assign({ topic, value: title }, ...both.map((one) => one.message?.(title)));
      const sending = send(message, Object.assign({}, ...both.map((one) => one.producer)));
      if (refused !== undefined && title.match(refused)) {
        await t.throwsAsync(sending, { code: 'INVALID_OPTION' }, title);
        continue;
      }
      await sending;
      const found = await until(async () => (await reader.poll()).find((one) => one.text() === title));
      t.like(found, Object.assign({ topic }, ...both.map((one) => one.stored)), title);
      const headers = found.headers.map(({ key }) => key).filter((key) => !key.startsWith('repeat.'));
      t.deepEqual(headers.sort(), both.flatMap((one) => one.header ?? []).sort(), title);
    }
  });

test("a deduplicated message obeys its topic's rules for timestamps", async (t) => {
  await admin.createTopic('recent', { settings: { timestampBeforeMsMax: 60_000 } });
  await admin.createTopic('stamped', { settings: { timestamps: 'append' } });
  const send = (topic: string) =>
    client.producer().send({ topic, value: 'x', timestamp: HOUR_AGO, deduplication: { id: 'a' } });
  await t.throwsAsync(send('recent'), { code: 'INVALID_TIMESTAMP' });
  await send('stamped');
  t.true((await first(client.reader({ topic: 'stamped' }))).timestamp > HOUR_AGO);
});

/** An option, and the offsets that it keeps from the handler. */
type ReadOption = readonly [
  options: { readonly settings?: object; readonly [name: string]: unknown },
  skipped?: number[],
];

const LAST = 5;
test.before(async () => {
  await admin.queues.declare('enqueue', { topics: 'enqueue', settings: { lengthMax: 999 } });
  await admin.createTopic('stored', { partitions: 1 });
  await client.producer().sendBatch(
    numbers(LAST + 1).map((n) => ({
      topic: 'stored',
      key: 'k',
      value: n,
      headers: { n },
      timestamp: HOUR_AGO + Number(n),
    })),
  );
});

const READING: Record<string, ReadOption> = {
  from: [{ from: { timestamp: HOUR_AGO + 1 } }, [0]],
  filter: [{ filter: "n <> '2'" }, [2]],
  interceptors: [{ interceptors: [{ beforeConsume: ({ offset }: ReceivedMessage) => offset !== 3 }] }, [3]],
};

interface Runner {
  run(handler: (message: ReceivedMessage) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

async function checkReading(
  t: ExecutionContext,
  options: Record<string, ReadOption>,
  open: (name: string, options: object) => Runner,
  refused: readonly string[] = [],
) {
  const check = async ({ title, both }: { title: string; both: ReadOption[] }): Promise<void> => {
    const settings = both.some(([one]) => one.settings) && {
      settings: Object.assign({}, ...both.map(([one]) => one.settings)),
    };
    const runner = open(`pair-${names++}`, Object.assign({ from: 'begin' }, ...both.map(([one]) => one), settings));
    const offsets: number[] = [];
    const outcome = await runner
      .run(async ({ offset }) => {
        offsets.push(offset);
        if (offset === LAST) await runner.close();
      })
      .then(
        () => offsets,
        ({ code }) => code,
      );
    const expected = numbers(LAST + 1)
      .map(Number)
      .filter((offset) => !both.some(([, skipped]) => skipped?.includes(offset)));
    t.deepEqual(outcome, refused.includes(title) ? 'INVALID_SETTING' : expected, title);
  };
  await Promise.all(pairsOf(options).map(check));
}

test('every two options of a queue take effect', (t) =>
  checkReading(
    t,
    {
      ...READING,
      prefetch: [{ prefetch: 1_000 }],
      priorityMax: [{ settings: { priorityMax: 9 } }],
      lengthMax: [{ settings: { lengthMax: 99 } }],
      ordered: [{ settings: { ordered: 'key' } }],
    },
    (queue, options) => client.queue({ queue, topics: 'stored', ...options }),
    ['priorityMax and ordered'],
  ));

test('every two options of a consumer take effect', (t) =>
  checkReading(
    t,
    {
      ...READING,
      storedOffset: [{ storedOffset: () => 2 }, [0, 1]],
      retry: [{ retry: true }],
      autoCommitMs: [{ autoCommitMs: 0 }],
      instance: [{ instance: 'one' }],
      prefetchBytes: [{ prefetchBytes: 1 }],
    },
    (group, options) => client.consumer({ group, topics: 'stored', ...options }),
  ));

test('a queue with priorities takes the backlog unless it starts at the end, and only once', async (t) => {
  const ready = async (name: string, options: object): Promise<number> => {
    await admin.queues.declare(name, { topics: 'stored', ...options });
    return (await admin.queues.describe(name)).ready;
  };
  t.is(await ready('later', { settings: { priorityMax: 9 }, from: 'end' }), 0);
  await ready('added', { topics: 'other', settings: { priorityMax: 9 } });
  for (const _ of numbers(2)) t.is(await ready('added', {}), LAST + 1);
  t.is(await ready('later', { from: 'begin' }), 0);
});

/** An option, and what it changes in a job whose handler always throws. */
const JOB_OPTIONS: Record<string, readonly [options: (title: string) => JobOptions, seen: Partial<JobInfo>]> = {
  id: [(id) => ({ id }), {}],
  attempts: [() => ({ attempts: 3 }), { attempts: 3 }],
  backoff: [() => ({ backoff: '1h' }), {}],
  delayMs: [() => ({ delayMs: '1h' }), {}],
  priority: [() => ({ priority: 7 }), { priority: 7 }],
  key: [() => ({ key: 'k' }), { key: 'k' }],
};

// Each polls fifteen jobs, and a node runs four searches at a time. Beside the other tests, a search could time out.
for (const way of ['add', 'addBulk', 'schedule'] as const)
  test.serial(`every two options of a job take effect with ${way}`, async (t) => {
    const jobs = client.jobs(way, { settings: { deliveriesMax: 2, backoff: '0ms' } });
    const started = new Map<string, string>();
    void jobs.work(({ name, id }) => {
      if (!started.has(name)) started.set(name, id);
      throw new Error(name);
    });
    const check = async ({ title, both }: ReturnType<typeof pairsOf<(typeof JOB_OPTIONS)[string]>>[number]) => {
      const options: JobOptions = Object.assign({}, ...both.map((one) => one?.[0](title)));
      const reaches = (id: string, state: string) =>
        until(() => jobs.get(id), { accept: (job) => job?.state === state });
      let id: string;
      if (way === 'schedule') {
        const name = title.replaceAll(' ', '-');
        const scheduling = jobs.schedule(title, 0, { ...options, name, everyMs: 100 });
        if (/id|delayMs/.test(title)) return void (await t.throwsAsync(scheduling, { code: 'INVALID_OPTION' }, title));
        await scheduling;
        id = await until(() => started.get(title));
        await jobs.unschedule(name);
      } else if (way === 'add') ({ id } = await jobs.add(title, 0, options));
      else [{ id }] = await jobs.addBulk([{ name: title, data: 0, ...options }]);
      const expected = Object.assign({ attempts: 2, priority: 0, key: undefined }, ...both.map((one) => one?.[1]));
      const waits = [
        options.delayMs && 'delayed',
        ...numbers(expected.attempts - 1).map(() => options.backoff && 'retrying'),
      ];
      for (const state of waits.filter(Boolean)) {
        t.true(((await reaches(id, String(state))).dueAt ?? 0) > Date.now() + 1_800_000, title);
        t.true(await jobs.retry(id), title);
      }
      t.like(await reaches(id, 'failed'), { ...expected, id: options.id ?? id, name: title }, title);
    };
    await Promise.all(pairsOf(JOB_OPTIONS).map(check));
    await jobs.close();
  });

test('every two options of a job queue and its worker take effect', async (t) => {
  const check = async ({ title, both }: { title: string; both: string[] }): Promise<void> => {
    const name = `pair-${names++}`;
    const effects = new Set<string>();
    const given = <Options extends object>(all: Options) =>
      Object.fromEntries(Object.entries(all).filter(([option]) => both.includes(option))) as Partial<Options>;
    const jobs = client.jobs(
      name,
      given<JobsOptions>({
        settings: { deliveriesMax: 9 },
        resultsMs: '1h',
        onError: () => effects.add('onError'),
        interceptors: [{ beforeConsume: () => Boolean(effects.add('interceptors')) }],
      }),
    );
    const added = await jobs.addBulk(numbers(2).map((data) => ({ name: 'x', data, attempts: 1 })));
    const together = Promise.withResolvers<void>();
    let running = 0;
    void jobs.work(
      async ({ signal }) => {
        signal.onabort = () => signal.reason.code === 'TIMED_OUT' && effects.add('timeoutMs');
        if (++running === 2) together.resolve(void effects.add('concurrency'));
        if (both.includes('concurrency')) await together.promise;
        if (both.includes('timeoutMs')) await until(() => signal.aborted);
        running--;
        throw new Error(title);
      },
      given<WorkOptions>({ concurrency: 2, timeoutMs: 20 }),
    );
    for (const job of added) await t.throwsAsync(job.result(), { code: 'JOB_FAILED' }, title);
    await jobs.close();
    if ((await admin.queues.describe(name)).settings.deliveriesMax === 9) effects.add('settings');
    if ((await admin.describeTopic(`${name}.results`)).topic.settings.retentionMs === 3_600_000)
      effects.add('resultsMs');
    t.deepEqual([...effects].sort(), both.toSorted(), title);
  };
  const options = ['settings', 'resultsMs', 'onError', 'interceptors', 'concurrency', 'timeoutMs'];
  await Promise.all(pairsOf(Object.fromEntries(options.map((option) => [option, option]))).map(check));
});
