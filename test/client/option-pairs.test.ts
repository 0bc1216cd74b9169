/** Combines every two options of sending and consuming. Both must take effect, unless the pair is listed as refused. */
import test, { type ExecutionContext } from 'ava';
import type { OutgoingMessage, ProducerOptions, ReceivedMessage } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { embedded, first, numbers } from './embedded.ts';

const { client, stop } = await embedded({ 'topics.partitions': 3 });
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

test('a queue with priorities takes the backlog only if it is asked to, and only once', async (t) => {
  const ready = async (name: string, options: object): Promise<number> => {
    await admin.queues.declare(name, { topics: 'stored', ...options });
    return (await admin.queues.describe(name)).ready;
  };
  t.is(await ready('later', { settings: { priorityMax: 9 } }), 0);
  await ready('added', { topics: 'other', settings: { priorityMax: 9 } });
  for (const _ of numbers(2)) t.is(await ready('added', { from: 'begin' }), LAST + 1);
  t.is(await ready('later', { from: 'begin' }), 0);
});
