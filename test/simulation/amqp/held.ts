/**
 * Checks the messages that the primary holds back. Each expires at once into two queues: an at-least-once dead letter for
 * a target that is mostly full or unbound, and a dead letter for a delayed exchange. Both arrive, and none arrives early.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { table } from '../../support/amqp-wire.ts';
import { RECOVERY_MS_MAX, type Run } from '../cluster/run.ts';
import { Channel, contentsOf } from './client.ts';

const DELAY_MS = 3_000;
const BINDING = { queue: 'narrow', exchange: 'to-narrow' };
const EXCHANGES = {
  held: ['fanout', {}],
  'to-narrow': ['fanout', {}],
  'to-late': ['x-delayed-message', { 'x-delayed-type': 'fanout' }],
} as const;
const QUEUES = {
  keeping: {
    'x-queue-type': 'quorum',
    'x-message-ttl': 0,
    'x-dead-letter-exchange': 'to-narrow',
    'x-dead-letter-strategy': 'at-least-once',
  },
  delaying: { 'x-message-ttl': 0, 'x-dead-letter-exchange': 'to-late' },
  narrow: { 'x-max-length': 2, 'x-overflow': 'reject-publish' },
  late: {},
};

/** Declares the topology, and returns the task that publishes, consumes and checks. */
export function* heldMessages(run: Run): Task<Task> {
  const channel = yield* Channel.open(run, 'admin');
  for (const [exchange, [type, args]] of Object.entries(EXCHANGES))
    yield* channel.call('exchange.declare', { exchange, type, durable: true, args: table(args) });
  for (const [queue, args] of Object.entries(QUEUES))
    yield* channel.call('queue.declare', { queue, durable: true, args: table(args) });
  for (const queue of ['keeping', 'delaying']) yield* channel.call('queue.bind', { queue, exchange: 'held' });
  yield* channel.call('queue.bind', { queue: 'late', exchange: 'to-late' });
  run.check((yield* channel.call('connection.close')) !== null, 'the topology could not be declared');
  return runAndCheck(run);
}

function* runAndCheck(run: Run): Task {
  const confirmed: string[] = [];
  const taken = new Set<string>();
  const sentAt = new Map<string, number>();

  function* publish(): Task {
    while (!run.stopping) {
      const channel = yield* Channel.open(run, 'publisher of held messages', 'confirm.select');
      while (channel.open && !run.stopping) {
        const body = `held-${sentAt.size}`;
        sentAt.set(body, run.now);
        channel.publish('held', '', body, { 'x-delay': DELAY_MS });
        confirmed.push(...(yield* channel.confirms()));
        yield* run.cluster.sleep(0, 1_200);
      }
      yield* channel.call('connection.close');
    }
  }

  function* take(isLast: boolean): Task {
    const channel = yield* Channel.open(run, 'taker of dead letters');
    yield* channel.call(isLast || run.random.chance(0.6) ? 'queue.bind' : 'queue.unbind', BINDING);
    for (const queue of ['narrow', 'late']) yield* channel.call('basic.consume', { queue });
    for (const { body, exchange, deliveryTag } of yield* channel.receive()) {
      if (exchange === 'to-late') run.check(run.now >= Number(sentAt.get(body)) + DELAY_MS / 2, `${body} is early`);
      else {
        taken.add(body);
        channel.send('basic.ack', { deliveryTag });
      }
    }
    yield* channel.call('connection.close');
    yield* run.cluster.sleep(0, isLast ? 100 : 3_000);
  }

  function* takeSlowly(): Task {
    while (!run.stopping) yield* take(false);
  }

  yield* run.all([publish(), takeSlowly()]);
  const missing = (): string[] => confirmed.filter((body) => !taken.has(body));
  for (const deadline = run.now + RECOVERY_MS_MAX; missing().length > 0 && run.now < deadline; ) yield* take(true);
  run.check(missing().length === 0, `the at-least-once dead letters ${missing()} are lost`);
  let late: string[] = [];
  const waiting = (): string[] => confirmed.filter((body) => !late.includes(body));
  for (const deadline = run.now + RECOVERY_MS_MAX; waiting().length > 0 && run.now < deadline; ) {
    yield* run.cluster.sleep(DELAY_MS);
    late = yield* contentsOf(run, 'late');
  }
  run.check(waiting().length === 0, `the delayed dead letters ${waiting()} are lost`);
  run.mark('amqp: held message', confirmed.length);
}
