/**
 * POP consumers ack some messages and let others time out. Checks that a popped message stays invisible for its time,
 * that an accepted ack is final, that every confirmed message is delivered until it is acked, and that a consumer gets none
 * after it has unregistered.
 */
import { parseReceipt } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, messagesOf, STATUS } from './client.ts';

const topic = 'popped';
const consumerGroup = 'poppers';
const INVISIBLE_MS = 1_500;

interface Pop {
  readonly body: string;
  readonly popTime: number;
  isAcked: boolean;
}

/** Creates the topic, and returns the task that sends, consumes and checks. */
export function* pop(run: Run): Task<Task> {
  yield* run.createTopic(topic);
  const pops: Pop[] = [];
  /** The messages whose ack was accepted or may have been. */
  const finished = new Tally();

  const request = { consumerGroup, topic, queueId: -1, maxMsgNums: 3, invisibleTime: INVISIBLE_MS, pollTime: 1_000 };

  function* leaveWhilePopping(client: Client): Task {
    let hasLeft = false;
    function* poll(): Task {
      const response = yield* client.request('pop', request);
      if (response === null || !hasLeft) return;
      run.check(response.code !== STATUS.ok, 'a consumer got a message after it had unregistered');
      run.mark('rocketmq: pop of a departed consumer');
    }
    function* leave(): Task {
      // This response shows that the pop has found its topic.
      if (yield* client.attempt('queryOffset', { consumerGroup, topic, queueId: 0 }))
        hasLeft = (yield* client.attempt('unregister', { consumerGroup })) !== null;
    }
    for (; !run.stopping; yield* run.cluster.sleep(500, 2_000)) {
      hasLeft = false;
      yield* run.all([poll(), leave()]);
    }
  }

  function* consume(client: Client): Task {
    for (;;) {
      for (const { body, properties } of messagesOf(yield* run.retry(() => client.attempt('pop', request)))) {
        const extraInfo = properties.get('POP_CK') ?? '';
        const popped = { body, popTime: parseReceipt(extraInfo).leaseId, isAcked: false };
        pops.push(popped);
        if (run.random.chance(0.15)) continue;
        yield* run.cluster.sleep(0, run.random.chance(0.1) ? 2 * INVISIBLE_MS : 100);
        const response = yield* client.request('ack', { consumerGroup, topic, extraInfo });
        popped.isAcked = response?.code === STATUS.ok;
        if (response?.code !== STATUS.staleHandle) finished.add(body);
      }
    }
  }

  function* runAndCheck(): Task {
    const producer = new Client(run, 'pop producer');
    const confirmed: string[] = [];
    for (const number of [1, 2, 3]) run.cluster.spawn(consume(new Client(run, `popper-${number}`)));
    run.cluster.spawn(leaveWhilePopping(new Client(run, 'departing popper')));
    for (let number = 1; !run.stopping; number++) {
      if (yield* producer.send(topic, `task-${number}`)) confirmed.push(`task-${number}`);
      yield* run.cluster.sleep(0, 400);
    }
    yield* run.expectAll('messages that are no longer delivered', () => finished.lacking(confirmed));
    yield* run.cluster.sleep(2 * INVISIBLE_MS);
    const latest = new Map<string, Pop>();
    for (const popped of pops.toSorted((a, b) => a.popTime - b.popTime)) {
      const { body, popTime } = popped;
      const previous = latest.get(body);
      latest.set(body, popped);
      run.check(!previous?.isAcked, `${body} was popped after its ack`);
      run.check(popTime >= (previous?.popTime ?? 0) + INVISIBLE_MS, `${body} was popped while it was invisible`);
      run.mark(previous === undefined ? 'rocketmq: popped message' : 'rocketmq: message popped again');
    }
  }
  return runAndCheck();
}

const stepOf = (body: string): number => Number(body.replace('step-', ''));

/**
 * Orderly POP consumers take batches, repeat an attempt whose response they have lost, and abandon some batches. Checks that
 * no message is delivered while an earlier one has had no ack, unless that comes before it in the same batch.
 */
export function* orderlyPop(run: Run): Task<Task> {
  const topic = 'popped-in-order';
  yield* run.createTopic(topic);
  /** The confirmed steps, and those for which an ack has been sent. Offsets can have gaps after a failover. */
  const confirmed: string[] = [];
  const acked = new Set<string>();
  const finished = new Tally();

  function* consume(client: Client, name: string): Task {
    const request = { consumerGroup, topic, queueId: -1, maxMsgNums: 4, invisibleTime: INVISIBLE_MS, pollTime: 1_000 };
    for (let attempt = 1; ; attempt++) {
      const pop = () => client.attempt('pop', { ...request, order: true, attemptId: `${name} ${attempt}` });
      if (run.random.chance(0.1)) yield* pop();
      const messages = messagesOf(yield* run.retry(pop));
      const bodies = messages.map(({ body }) => body);
      for (const [index, body] of bodies.entries()) {
        const previous = confirmed.findLast((other) => stepOf(other) < stepOf(body));
        const follows = previous === undefined || acked.has(previous) || bodies.slice(0, index).includes(previous);
        run.check(follows, `${body} overtook ${previous}`);
      }
      if (messages.length > 1) run.mark('rocketmq: ordered batch');
      for (const { body, properties } of messages) {
        if (run.random.chance(0.05)) break;
        acked.add(body);
        const response = yield* client.request('ack', {
          consumerGroup,
          topic,
          extraInfo: properties.get('POP_CK') ?? '',
        });
        if (response?.code !== STATUS.staleHandle) finished.add(body);
        if (response?.code !== STATUS.ok) break;
      }
    }
  }

  function* runAndCheck(): Task {
    const producer = new Client(run, 'orderly pop producer');
    for (const name of ['orderly-popper-1', 'orderly-popper-2'])
      run.cluster.spawn(consume(new Client(run, name), name));
    for (let number = 1; !run.stopping; number++) {
      if (yield* producer.send(topic, `step-${number}`)) confirmed.push(`step-${number}`);
      yield* run.cluster.sleep(0, 600);
    }
    yield* run.expectAll('ordered messages that are no longer delivered', () => finished.lacking(confirmed));
  }
  return runAndCheck();
}
