/**
 * An operator turns a length limit on and off, which moves the messages of live queues to a dead-letter queue. Whichever policy
 * a message meets, it must end in exactly one of them, and the last policy must hold on every coordinator.
 */
import type { AmqpChange } from '../../../src/model/amqp/management.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Channel, contentsOf, lengthOf } from './client.ts';
import { declare } from './spread.ts';

const QUEUES = ['governed-1', 'governed-2'];
const DEAD = 'trimmed';
const LENGTH_MAX = 2;

const policy = (isLimited: boolean): AmqpChange => ({
  change: 'policy',
  name: 'trim',
  operator: false,
  pattern: '^governed',
  applyTo: 'queues',
  priority: 0,
  definition: {
    'dead-letter-exchange': '',
    'dead-letter-routing-key': DEAD,
    ...(isLimited && { 'max-length': LENGTH_MAX }),
  },
});

function* set(run: Run, isLimited: boolean): Task<boolean | null> {
  const client = run.cluster.client('policy maker');
  const json = JSON.stringify({ changes: [policy(isLimited)] });
  const reply = yield* run.cluster.call(client, { call: 'amqp', action: 'change', name: '/', json });
  client.leave(false);
  return reply?.call === 'amqp' && reply.json.startsWith('[{"existed"') ? true : null;
}

export function* policies(run: Run): Task<Task> {
  const admin = yield* declare(run, Object.fromEntries([...QUEUES, DEAD].map((queue) => [queue, {}])));
  yield* admin.call('connection.close');
  function* work(): Task {
    const confirmed: string[] = [];
    for (let round = 0; !run.stopping; round++) {
      const channel = yield* Channel.open(run, 'governed publisher', 'confirm.select');
      for (const queue of QUEUES) for (const part of 'ab') channel.publish('', queue, `${queue}/${round}${part}`);
      yield* set(run, run.random.chance(1 / 2));
      confirmed.push(...(yield* channel.confirms()));
      channel.close();
      yield* run.cluster.sleep(0, 1_500);
    }
    yield* run.retry(() => set(run, true));
    for (const queue of QUEUES)
      yield* run.retry(function* () {
        const channel = yield* Channel.open(run, 'policy checker');
        const length = yield* lengthOf(channel, queue);
        channel.close();
        return length !== null && length <= LENGTH_MAX ? true : null;
      });
    yield* run.retry(function* () {
      const found: string[] = [];
      for (const queue of [...QUEUES, DEAD]) found.push(...(yield* contentsOf(run, queue)));
      run.check(new Set(found).size === found.length, `a message is in two of the governed queues: ${found}`);
      return confirmed.every((body) => found.includes(body)) ? true : null;
    });
    run.mark('amqp: message under a policy', confirmed.length);
  }
  return work();
}
