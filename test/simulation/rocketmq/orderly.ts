/**
 * Orderly consumers take turns at one queue. Checks that each confirmed message is stored once at its reported offset,
 * that the queue's lock has one holder, and that the next holder finds the offset that the previous one committed.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, follow, STATUS } from './client.ts';

const topic = 'orderly';
const consumerGroup = 'orderly';
const QUEUE = { topic, queueId: 0 };
/** How long RocketMQ's clients trust a lock. */
const TRUST_MS = 30_000;

/** Creates the topic, and returns the task that sends, consumes and checks. */
export function* orderly(run: Run): Task<Task> {
  yield* run.createTopic(topic);
  return new Orderly(run).runAndCheck();
}

class Orderly {
  readonly #run: Run;
  /** What producers and consumers were told about each offset. */
  readonly #bodies = new Map<number, string>();
  readonly #confirmed: string[] = [];
  #holder: { readonly clientId: string; readonly until: number } | null = null;
  /** -1 for none. */
  #committed = -1;
  /** Commits without a response, which may take effect at any later time. */
  readonly #doubtful = new Set<number>();

  constructor(run: Run) {
    this.#run = run;
  }

  *runAndCheck(): Task {
    const run = this.#run;
    yield* run.all([this.#send(), ...[1, 2, 3].map((number) => this.#consume(`consumer-${number}`))]);
    const stored = new Tally();
    follow(run, topic, ({ offset, body }) => {
      this.#observe(offset, body);
      run.check(stored.add(body) === 1, `${body} is stored twice`);
    });
    yield* run.expectAll('confirmed messages that are lost', () => stored.lacking(this.#confirmed));
    run.mark('rocketmq: confirmed message', this.#confirmed.length);
    const client = new Client(run, 'last consumer');
    yield* run.retry(() => this.#queryOffset(client));
  }

  #observe(offset: number, body: string): void {
    const known = this.#bodies.get(offset) ?? body;
    this.#run.check(known === body, `offset ${offset} held ${known}, and now holds ${body}`);
    this.#bodies.set(offset, body);
  }

  *#send(): Task {
    const client = new Client(this.#run, 'producer');
    for (let number = 1; !this.#run.stopping; number++) {
      const body = `order-${number}`;
      const response = yield* client.send(topic, body);
      if (response !== null) {
        this.#observe(response.fields.count('queueOffset'), body);
        this.#confirmed.push(body);
      }
      yield* this.#run.cluster.sleep(0, 300);
    }
  }

  /** Each turn has its own client id, so that a delayed unlock cannot end a later one. */
  *#consume(name: string): Task {
    const run = this.#run;
    const client = new Client(run, name);
    for (let turn = 1; !run.stopping; turn++) {
      const clientId = `${name}@${turn}`;
      const lock = { consumerGroup, clientId, mqSet: [QUEUE] };
      const until = run.now + TRUST_MS;
      const response = yield* run.retry(() => client.attempt('lock', {}, lock));
      if (JSON.parse(String(response.body)).lockOKMQSet.length > 0) {
        run.check((this.#holder?.until ?? 0) <= run.now, `${clientId} got the lock of ${this.#holder?.clientId}`);
        this.#holder = { clientId, until };
        run.mark('rocketmq: queue lock');
        yield* this.#process(client);
        if (this.#holder?.clientId === clientId) this.#holder = null;
        yield* run.retry(() => client.attempt('unlock', {}, lock));
      }
      yield* run.cluster.sleep(0, 400);
    }
  }

  *#process(client: Client): Task {
    const committed = yield* this.#queryOffset(client);
    const pulled = committed === null ? null : yield* client.pull(topic, Math.max(0, committed));
    if (pulled === null) return;
    for (const { offset, body } of pulled.messages) this.#observe(offset, body);
    yield* this.#run.cluster.sleep(0, 1_000);
    if (yield* client.attempt('commitOffset', { consumerGroup, ...QUEUE, commitOffset: pulled.next })) {
      this.#committed = pulled.next;
      this.#run.mark('rocketmq: committed offset');
    } else this.#doubtful.add(pulled.next);
  }

  *#queryOffset(client: Client): Task<number | null> {
    const response = yield* client.request('queryOffset', { consumerGroup, ...QUEUE, setZeroIfNotFound: false });
    if (response === null || (response.code !== STATUS.ok && response.code !== STATUS.notFound)) return null;
    const offset = response.code === STATUS.ok ? response.fields.count('offset') : -1;
    this.#run.check(
      offset === this.#committed || this.#doubtful.has(offset),
      `the group's offset is ${offset} after a commit of ${this.#committed}`,
    );
    return offset;
  }
}
