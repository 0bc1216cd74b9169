/**
 * A group switches between pulling and popping, and leaves some messages unfinished. Checks that no message is skipped,
 * and that a consumer which pulls never starts before an accepted commit.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, messagesOf } from './client.ts';

const topic = 'switched';
const place = { consumerGroup: 'switchers', topic, queueId: 0 };

/** Creates the topic, and returns the task that sends, consumes and checks. */
export function* switching(run: Run): Task<Task> {
  yield* run.createTopic(topic);
  const [puller, popper] = [new Client(run, 'switching puller'), new Client(run, 'switching popper')];
  const processed = new Tally();
  let committed = 0;

  function* pull(): Task {
    const start = (yield* run.retry(() => puller.attempt('queryOffset', place))).fields.count('offset');
    run.check(start >= committed, `the group starts at ${start} after it has committed ${committed}`);
    if (start > committed) run.mark('rocketmq: pull after a pop');
    const { messages, next } = yield* run.retry(() => puller.pull(topic, start));
    for (const { body } of messages) processed.add(body);
    yield* run.retry(() => puller.attempt('commitOffset', { ...place, commitOffset: next }));
    committed = next;
  }

  function* pop(): Task {
    const response = yield* popper.attempt('pop', { ...place, maxMsgNums: 3, invisibleTime: 1_500, pollTime: 500 });
    for (const { body, properties } of response === null ? [] : messagesOf(response)) {
      if (run.random.chance(0.2)) continue;
      processed.add(body);
      yield* popper.request('ack', { ...place, extraInfo: properties.get('POP_CK') ?? '' });
    }
  }

  function* consume(): Task {
    for (; ; yield* run.cluster.sleep(0, 1_000)) yield* run.random.chance(0.5) ? pull() : pop();
  }

  function* runAndCheck(): Task {
    const producer = new Client(run, 'switching producer');
    const confirmed: string[] = [];
    run.cluster.spawn(consume());
    for (let number = 1; !run.stopping; number++) {
      if (yield* producer.send(topic, `order-${number}`)) confirmed.push(`order-${number}`);
      yield* run.cluster.sleep(0, 800);
    }
    yield* run.expectAll('messages that a switch has skipped', () => processed.lacking(confirmed));
  }
  return runAndCheck();
}
