/**
 * A consumer fails at every message and sends it back. Checks that each accepted send-back gives exactly one copy: first
 * in the retry topic, not before its delay, and after the last retry in the dead-letter topic.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, follow, type Message } from './client.ts';

const topic = 'failing';
const group = 'failing';
const RETRIES_MAX = 2;
const DELAY = { level: 1, ms: 1_000 };

/** Creates the topic, and returns the task that sends, consumes and checks. */
export function* retries(run: Run): Task<Task> {
  yield* run.createTopic(topic);
  const client = new Client(run, 'failing consumer');
  /** By the name of the copy that a send-back asks for. */
  const requestedAt = new Map<string, number>();
  const accepted: string[] = [];
  const copies = new Tally();
  const nameOf = (body: string, reconsumeTimes: number): string => `retry ${reconsumeTimes} of ${body}`;

  function* sendBack({ body, physical, reconsumeTimes }: Message): Task {
    const name = nameOf(body, reconsumeTimes + 1);
    requestedAt.set(name, run.now);
    const request = { group, offset: physical, delayLevel: DELAY.level, maxReconsumeTimes: RETRIES_MAX };
    if (yield* client.attempt('sendBack', request)) accepted.push(name);
  }

  function checkCopy({ body, reconsumeTimes }: Message, isDead: boolean): void {
    const name = nameOf(body, reconsumeTimes);
    const dueAt = (requestedAt.get(name) ?? Number.POSITIVE_INFINITY) + (isDead ? 0 : DELAY.ms);
    run.check(copies.add(name) === 1, `${name} arrived twice`);
    run.check(run.now >= dueAt, `${name} arrived early, or was never requested`);
    run.check(isDead === reconsumeTimes > RETRIES_MAX, `${name} is in the wrong topic`);
    run.mark(isDead ? 'rocketmq: dead letter' : 'rocketmq: retry');
  }

  function* runAndCheck(): Task {
    follow(run, topic, (message) => run.cluster.spawn(sendBack(message)));
    follow(run, `%DLQ%${group}`, (message) => checkCopy(message, true));
    follow(run, `%RETRY%${group}`, (message) => {
      checkCopy(message, false);
      run.cluster.spawn(sendBack(message));
    });
    for (let number = 1; !run.stopping; number++) {
      yield* client.send(topic, `job-${number}`);
      yield* run.cluster.sleep(0, 800);
    }
    yield* run.expectAll('accepted send-backs that never arrived', () => copies.lacking(accepted));
  }
  return runAndCheck();
}
