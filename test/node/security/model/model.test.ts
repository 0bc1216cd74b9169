/**
 * Users and apps with random rights act through every protocol and the admin API, and lose rights in between. No user may
 * receive a record that it may not read, and no topic may hold one that was written there without the right.
 * `RIGHTS_SEEDS=7` or `1-1000` chooses the seeds. A seed fixes the operations, but not their timing on the real node.
 *
 * In each run, users with random rights set up queues, bindings, wills and delayed messages through every protocol, and
 * then lose rights while messages keep flowing. A checker that shares no code with the broker must then find, for every
 * record, the rights that allowed it. `RIGHTS_SEEDS=7` repeats the steps of seed 7, but not their timing.
 */

import test from 'ava';
import { sized } from '../../../support/long.ts';
import { JWT_SECRET, PASSWORD } from '../../../support/secure-node.ts';
import { runSeed } from '../../../support/security/model/scenario.ts';
import { seedOf } from '../../../support/seeds.ts';
import { startNode } from '../../../support/start.ts';

/** Seeds mostly wait, so several share the node at a time. */
const CONCURRENT_SEEDS = 4;
const SEEDS_PER_NODE = 100;
const FEATURES = [
  'app',
  'mapping',
  'binding',
  'native dead letter',
  'AMQP dead letter',
  'RocketMQ dead letter',
  'redrive',
  'will',
  'delayed message',
  'half message',
];

const [first = 1, last = first] = (process.env.RIGHTS_SEEDS ?? `${seedOf(1)}-${seedOf(sized(16, 1_000))}`)
  .split('-')
  .map(Number);

for (let from = first; from <= last; from += SEEDS_PER_NODE) {
  const to = Math.min(last, from + SEEDS_PER_NODE - 1);
  test.serial(`records stay within the rights of their users, seeds ${from} to ${to}`, async (t) => {
    const node = await startNode({
      engine: 'memory',
      'auth.enabled': true,
      'auth.jwtSecret': JWT_SECRET,
      'auth.superusers': 'admin',
      'admin.password': PASSWORD,
      'topics.partitions': 1,
      'mqtt.port': 0,
      'amqp.port': 0,
      'rocketmq.port': 0,
      'log.level': 'error',
    });
    t.teardown(() => node.stop());
    const failures: string[] = [];
    const seen = new Map<string, number>();
    let next = from;
    const lane = async (): Promise<void> => {
      for (let seed = next++; seed <= to; seed = next++) {
        const { violations, features, steps } = await runSeed(node, seed);
        if (first === last) t.log(steps.join('\n'));
        if (violations.length > 0)
          failures.push(
            `${violations[0]}; with every step: RIGHTS_SEEDS=${seed} npx ava test/node/security/model/model.test.ts`,
          );
        for (const [feature, count] of features) seen.set(feature, (seen.get(feature) ?? 0) + count);
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_SEEDS }, lane));
    t.log([...seen].map(([feature, count]) => `${feature} ${count}`).join(', '));
    t.deepEqual(failures, []);
    t.true(seen.size > 0, 'no record was seen');
    if (to - from + 1 === SEEDS_PER_NODE)
      t.deepEqual(
        FEATURES.filter((feature) => !seen.has(feature)),
        [],
        'features that moved no record',
      );
  });
}
