/**
 * A publisher fans jobs out to three queues: one that workers consume, one whose messages expire, and one that is only
 * read at the end. Checks that confirmed messages survive once and in order, that a committed ack or reject is final,
 * that dead letters arrive exactly once, and that a transaction publishes its results if and only if it commits.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { table } from '../../support/amqp-wire.ts';
import { RECOVERY_MS_MAX, type Run, Tally } from '../cluster/run.ts';
import { Channel, contentsOf, type Delivery, lengthOf } from './client.ts';

const EXCHANGE = 'jobs';
const deadLettersTo = (queue: string) => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': queue });
const QUEUES = {
  work: deadLettersTo('rejected'),
  expiring: { ...deadLettersTo('expired'), 'x-message-ttl': 500 },
  archive: {},
  rejected: {},
  expired: {},
  results: {},
};

/** Declares the topology, and returns the task that publishes, consumes and checks. */
export function* jobs(run: Run): Task<Task> {
  const channel = yield* Channel.open(run, 'admin');
  yield* channel.call('exchange.declare', { exchange: EXCHANGE, type: 'fanout', durable: true });
  for (const [queue, args] of Object.entries(QUEUES))
    yield* channel.call('queue.declare', { queue, durable: true, args: table(args) });
  for (const queue of ['work', 'expiring', 'archive']) yield* channel.call('queue.bind', { queue, exchange: EXCHANGE });
  run.check((yield* channel.call('connection.close')) !== null, 'the topology could not be declared');
  return new Jobs(run).runAndCheck();
}

class Jobs {
  readonly #run: Run;
  readonly #confirmed: string[] = [];
  /** The jobs that were acked outside of a transaction, which a failover may undo. */
  readonly #acked = new Set<string>();
  readonly #deliveredAsNew = new Tally();
  readonly #committed = new Map<string, 'ack' | 'reject'>();
  /** Each attempt at a job publishes its own result, `<job> <attempt>`. */
  readonly #results = new Map<string, 'unsent' | 'unknown' | 'committed'>();

  constructor(run: Run) {
    this.#run = run;
  }

  *runAndCheck(): Task {
    const run = this.#run;
    yield* run.all([
      this.#publish(),
      this.#peek(),
      this.#work('worker', false),
      ...[1, 2].map((n) => this.#work(`tx-${n}`, true)),
    ]);
    yield* this.#work('last worker', true, true);
    const archive = yield* contentsOf(run, 'archive');
    const confirmed = archive.filter((job) => this.#confirmed.includes(job));
    const wrong = this.#confirmed.find((job, index) => confirmed[index] !== job);
    run.check(wrong === undefined, `the confirmed ${wrong} is ${archive.includes(`${wrong}`) ? 'misplaced' : 'lost'}`);
    run.mark('amqp: confirmed message', confirmed.length);
    yield* this.#checkDeadLetters('expired', archive);
    const results = yield* contentsOf(run, 'results');
    for (const [result, outcome] of this.#results)
      if (outcome !== 'unknown')
        run.check(results.includes(result) === (outcome === 'committed'), `the ${outcome} result ${result} is wrong`);
    const done = new Set([...this.#acked, ...results.map((result) => result.split(' ')[0])]);
    const unfinished = archive.filter((job) => !done.has(job) || this.#committed.get(job) === 'reject');
    for (const job of yield* this.#checkDeadLetters('rejected', unfinished))
      run.check(this.#committed.get(job) !== 'ack', `${job} is a dead letter although its ack was committed`);
  }

  /** Waits until the queue has the expected jobs, and returns all that it has. */
  *#checkDeadLetters(queue: string, expected: readonly string[]): Task<string[]> {
    const run = this.#run;
    for (const deadline = run.now + RECOVERY_MS_MAX; ; yield* run.cluster.sleep(2_000)) {
      const dead = yield* contentsOf(run, queue);
      const missing = expected.filter((job) => !dead.includes(job));
      if (missing.length > 0 && run.now < deadline) continue;
      run.check(missing.length === 0, `${missing} never reached the queue ${queue}`);
      run.mark(`amqp: ${queue} message`, dead.length);
      return dead;
    }
  }

  *#publish(): Task {
    const run = this.#run;
    for (let number = 0; !run.stopping; ) {
      const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
      while (channel.open && !run.stopping) {
        for (let left = 1 + run.random.below(4); left > 0; left--) {
          channel.publish(EXCHANGE, '', `job-${++number}`);
          yield* run.cluster.sleep(0, 10);
        }
        this.#confirmed.push(...(yield* channel.confirms()));
        run.check(channel.returned.size === 0, `${[...channel.returned]} was returned although queues are bound`);
        yield* run.cluster.sleep(0, 400);
      }
      yield* channel.call('connection.close');
    }
  }

  /** Holds the oldest archived job without acking it. */
  *#peek(): Task {
    const run = this.#run;
    const seen = new Tally();
    while (!run.stopping) {
      const channel = yield* Channel.open(run, 'peeker');
      yield* channel.call('basic.qos', { prefetchCount: 1 });
      yield* channel.call('basic.consume', { queue: 'archive' });
      while (channel.open && !run.stopping)
        for (const { body, redelivered } of yield* channel.receive()) {
          run.check(seen.add(body) === 1 || redelivered, `${body} was redelivered without the flag`);
          if (redelivered) run.mark('amqp: redelivery');
        }
      yield* channel.call('connection.close');
    }
  }

  /** @param isLast works until the queue is empty, instead of until the faults end. */
  *#work(name: string, transactional: boolean, isLast = false): Task {
    const run = this.#run;
    let idleSince = run.now;
    // The unacked messages of a crashed node return once the coordinator notices the crash.
    const isDone = (): boolean => (isLast ? run.now - idleSince > 4_000 : run.stopping);
    while (!isDone()) {
      const channel = yield* Channel.open(run, name, transactional ? 'tx.select' : undefined);
      yield* channel.call('basic.qos', { prefetchCount: 3 });
      yield* channel.call('basic.consume', { queue: 'work' });
      // Connecting may have taken long, and says nothing about the queue.
      idleSince = run.now;
      const settledBefore = new Set(isLast ? this.#committed.keys() : []);
      while (channel.open && !isDone()) {
        const deliveries = yield* channel.receive();
        for (const { body } of deliveries)
          run.check(!settledBefore.has(body), `${body} is back after its ${this.#committed.get(body)} was committed`);
        for (const { body, redelivered } of deliveries)
          run.check(redelivered || this.#deliveredAsNew.add(body) === 1, `${body} was delivered as new twice`);
        if (!isLast) yield* run.cluster.sleep(0, 300);
        if (!run.stopping && run.random.chance(0.03)) channel.close();
        else if (transactional) yield* this.#transact(channel, deliveries);
        else
          for (const delivery of deliveries)
            if (this.#settle(channel, delivery) === 'ack') this.#acked.add(delivery.body);
        if (deliveries.length > 0 || (isLast && (yield* lengthOf(channel, 'work')) !== 0)) idleSince = run.now;
      }
      yield* channel.call('connection.close');
    }
  }

  #settle(channel: Channel, { deliveryTag }: Delivery): 'ack' | 'reject' | 'requeue' {
    const action = this.#run.cluster.pick(['ack', 'ack', 'reject', 'requeue'] as const);
    if (action === 'ack') channel.send('basic.ack', { deliveryTag });
    else channel.send('basic.reject', { deliveryTag, requeue: action === 'requeue' });
    return action;
  }

  *#transact(channel: Channel, deliveries: readonly Delivery[]): Task {
    const run = this.#run;
    if (deliveries.length === 0) return;
    const attempts = deliveries.map((delivery) => {
      const result = `${delivery.body} ${this.#results.size}`;
      const action = this.#settle(channel, delivery);
      this.#results.set(result, 'unsent');
      if (action === 'ack') channel.publish('', 'results', result);
      return { job: delivery.body, action, result };
    });
    if (run.random.chance(0.2)) {
      if (yield* channel.call('tx.rollback')) run.mark('amqp: rollback');
      return yield* this.#transact(channel, channel.open ? deliveries : []);
    }
    const isCommitted = (yield* channel.call('tx.commit')) !== null;
    if (isCommitted) run.mark('amqp: commit');
    for (const { job, action, result } of attempts) {
      if (action === 'ack') this.#results.set(result, isCommitted ? 'committed' : 'unknown');
      if (!isCommitted || action === 'requeue') continue;
      run.check(!this.#committed.has(job), `${job} was settled by two committed transactions`);
      this.#committed.set(job, action);
    }
  }
}
