/**
 * Half messages and timed messages, which the broker holds back. Checks that each is published exactly once, and only
 * after its commit or due time, and that one that was rolled back or recalled never is.
 */
import type { Command } from '../../../src/protocols/rocketmq/frame.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';
import { Client, follow, messagesOf, REQUEST } from './client.ts';

const DECISION = { commit: 8, rollback: 12 } as const;

/** Creates the topic, and returns the task that sends and checks. Some decisions are left to the broker's check-back. */
export function* halfMessages(run: Run): Task<Task> {
  const topic = 'transactional';
  yield* run.createTopic(topic);
  const client = new Client(run, 'transactional producer');
  /** The outcome of each local transaction, once it has one. */
  const outcomes = new Map<string, keyof typeof DECISION>();
  const published = new Tally();

  function* end(body: string, commitLogOffset: string, tranStateTableOffset: string): Task {
    const outcome = outcomes.get(body);
    if (outcome === undefined) return;
    const place = { producerGroup: topic, commitLogOffset, tranStateTableOffset };
    yield* client.request('endTransaction', { ...place, commitOrRollback: DECISION[outcome] });
  }

  client.onRequest = (request: Command) => {
    if (request.code !== REQUEST.checkTransaction) return;
    const { fields } = request;
    run.mark('rocketmq: check-back');
    for (const { body } of messagesOf(request))
      run.cluster.spawn(end(body, fields.text('commitLogOffset'), fields.text('tranStateTableOffset')));
  };

  function* sendHeartbeats(): Task {
    for (; ; yield* run.cluster.sleep(1_000))
      yield* client.request('heartbeat', {}, { clientID: 'producer', producerDataSet: [{ groupName: topic }] });
  }

  function* runAndCheck(): Task {
    run.cluster.spawn(sendHeartbeats());
    follow(run, topic, ({ body }) => {
      run.check(outcomes.get(body) === 'commit', `${body} was published, but its outcome is ${outcomes.get(body)}`);
      run.check(published.add(body) === 1, `${body} was published twice`);
    });
    for (let number = 1; !run.stopping; number++) {
      const body = `half-${number}`;
      const response = yield* client.send(topic, body, { TRAN_MSG: 'true' });
      yield* run.cluster.sleep(0, 400);
      outcomes.set(body, response !== null && run.random.chance(0.7) ? 'commit' : 'rollback');
      if (response === null || run.random.chance(0.3)) continue;
      // An offset message id ends with the commit log offset.
      const commitLogOffset = BigInt(`0x${response.fields.text('msgId').slice(-16)}`);
      yield* end(body, String(commitLogOffset), response.fields.text('queueOffset'));
    }
    const committed = [...outcomes.keys()].filter((body) => outcomes.get(body) === 'commit');
    yield* run.expectAll('committed half messages that were never published', () => published.lacking(committed));
    run.mark('rocketmq: committed half message', committed.length);
  }
  return runAndCheck();
}

/** Creates the topic, and returns the task that sends, recalls and checks. */
export function* timedMessages(run: Run): Task<Task> {
  const topic = 'timed';
  const delayMsMax = 3_000;
  yield* run.createTopic(topic);
  const client = new Client(run, 'timer');
  const published = new Tally();

  function* runAndCheck(): Task {
    const due: string[] = [];
    const recalled: string[] = [];
    follow(run, topic, ({ body }) => {
      run.check(run.now >= Number(body.split('@')[1]), `${body} arrived early, by ${run.now}`);
      run.check(published.add(body) === 1, `${body} was published twice`);
    });
    for (let number = 1; !run.stopping; number++) {
      const deliverAt = Math.ceil(run.now + run.random.between(200, delayMsMax));
      const body = `timer-${number}@${deliverAt}`;
      const response = yield* client.send(topic, body, { TIMER_DELIVER_MS: String(deliverAt) });
      const recallHandle = response?.fields.text('recallHandle', '');
      yield* run.cluster.sleep(0, 600);
      if (response === null) continue;
      if (!recallHandle || run.random.chance(0.6)) due.push(body);
      else if (yield* client.attempt('recall', { topic, recallHandle })) recalled.push(body);
    }
    yield* run.cluster.sleep(delayMsMax);
    yield* run.expectAll('timed messages that were never published', () => published.lacking(due));
    for (const body of recalled) run.check(published.count(body) === 0, `${body} was published after its recall`);
    run.mark('rocketmq: timed message', due.length);
    run.mark('rocketmq: recalled message', recalled.length);
  }
  return runAndCheck();
}
