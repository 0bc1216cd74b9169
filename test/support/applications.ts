/** Keeps every feature of the TypeScript client busy, and collects whatever an application would notice. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CallboardError, Client } from '../../src/client/index.ts';

interface Application {
  readonly client: Client;
  /** Also the name of its group or queue. */
  readonly topic: string;
  onError(error: CallboardError): void;
  onMessage(message: { text(): string | null }): void;
}

type Send = (value: string) => Promise<unknown>;

/** Shorter than a lease, so that a message whose lease went astray counts as missing. */
const ARRIVAL_MS_MAX = 20_000;
/** The first message also creates topics and starts coordinators. */
const START_MS_MAX = 120_000;

function producing({ client, topic, onError }: Application): Send {
  const producer = client.producer({ onError });
  return (value) => producer.send({ topic, key: value, value });
}

function read({ client, topic, onError, onMessage }: Application): void {
  (async () => {
    for await (const message of client.reader({ topic, from: 'begin', onError })) onMessage(message);
  })().catch(onError);
}

/** Each starts its receiving side, and returns its sending side. */
const FEATURES: Record<string, (application: Application) => Send | Promise<Send>> = {
  consumer(application) {
    const { client, topic, onError, onMessage } = application;
    const options = { group: topic, topics: topic, from: 'begin', autoCommitMs: 100, onError } as const;
    client.consumer(options).run(onMessage).catch(onError);
    return producing(application);
  },
  worker(application) {
    const { client, topic, onError, onMessage } = application;
    client.queue({ queue: topic, topics: topic, onError }).run(onMessage, { concurrency: 10 }).catch(onError);
    return producing(application);
  },
  async enqueue({ client, topic, onError, onMessage }) {
    const worker = client.queue({ queue: topic, topics: topic, settings: { lengthMax: 100_000 }, onError });
    await worker.receive({ waitMs: 0 });
    worker.run(onMessage, { concurrency: 10 }).catch(onError);
    return (value) => client.enqueue(topic, { topic, value });
  },
  jobs({ client, topic, onError, onMessage }) {
    const jobs = client.jobs(topic, { onError });
    jobs.work(({ data }) => onMessage({ text: () => String(data) }), { concurrency: 10 }).catch(onError);
    return async (value) => (await jobs.add('job', value)).result();
  },
  async table(application) {
    const { client, topic, onError, onMessage } = application;
    (await client.table(topic, { onError })).watch((value) => onMessage({ text: () => String(value) }));
    return producing(application);
  },
  request({ client, topic, onError, onMessage }) {
    client
      .respond({ queue: topic, topics: topic, concurrency: 100, onError }, (request) => {
        onMessage(request);
        return 'reply';
      })
      .catch(onError);
    return (value) => client.request({ topic, value });
  },
  transaction(application) {
    const { client, topic, onError } = application;
    const producer = client.transactionalProducer({ transactionalId: topic, onError });
    read(application);
    return (value) => producer.transaction((transaction) => transaction.send({ topic, key: value, value }));
  },
  schedule(application) {
    const { client, topic } = application;
    read(application);
    return (value) => client.schedule({ topic, key: value, value }, { delayMs: 10 });
  },
  halfMessage(application) {
    const { client, topic, onError } = application;
    const producer = client.halfMessages({ group: topic, check: () => 'commit', onError });
    read(application);
    return async (value) => (await producer.prepare({ topic, key: value, value })).commit();
  },
};

export class Applications {
  /** Errors, and messages that arrived twice or not at all. */
  readonly problems: string[] = [];
  /** By feature, the longest time until a message had been both acknowledged and received. */
  readonly pausesMs: Record<string, number> = {};
  readonly #loops: Promise<void>[] = [];
  #isRunning = true;

  /** Resolves once a message has passed through each feature. Each then has one message on its way at a time. */
  async start(client: Client, intervalMs: number): Promise<void> {
    await Promise.all(
      Object.entries(FEATURES).map(async ([name, start]) => {
        const topic = `application-${name}`;
        const awaited = new Map<string | null, () => void>();
        const report = (text: string): void => void this.problems.push(`${new Date().toISOString()} ${name}: ${text}`);
        const onError = ({ code, message }: CallboardError): void => report(`${code}: ${message}`);
        const settings = name === 'table' ? ({ cleanup: 'compact' } as const) : {};
        if (name !== 'jobs') await client.admin().createTopic(topic, { partitions: 3, settings });
        const send = await start({
          client,
          topic,
          onError,
          onMessage(message) {
            awaited.get(message.text())?.();
            if (!awaited.delete(message.text())) report(`message ${message.text()} arrived again`);
          },
        });
        const pass = async (value: string, limitMs = ARRIVAL_MS_MAX): Promise<void> => {
          const { promise: arrived, resolve } = Promise.withResolvers<void>();
          const timer = setTimeout(() => resolve(report(`message ${value} is overdue`)), limitMs);
          awaited.set(value, resolve);
          await Promise.all([send(value), arrived]).catch(onError);
          clearTimeout(timer);
        };
        await pass('first', START_MS_MAX);
        this.#loops.push(this.#repeat(name, pass, intervalMs));
      }),
    );
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  async #repeat(name: string, pass: (value: string) => Promise<void>, intervalMs: number): Promise<void> {
    for (let sequence = 0; this.#isRunning; sequence++) {
      const startedAt = performance.now();
      await pass(String(sequence));
      this.pausesMs[name] = Math.max(this.pausesMs[name] ?? 0, Math.round(performance.now() - startedAt));
      await sleep(intervalMs);
    }
  }
}
