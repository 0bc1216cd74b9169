/** The limit on stored bytes holds while partitions respond late, wrongly or not at all. */

import test from 'ava';
import { type Enforcement, measureApps } from '../../../actors/requests/app-usage.ts';
import type { Address } from '../../../runtime/actor.ts';
import { lateFault } from '../../../runtime/ask.ts';
import { appKey } from '../../../src/model/budgets/app.ts';
import type { AppUsage } from '../../../src/model/budgets/app-storage.ts';
import { TestClock } from '../../support/runtime/kernel/kernel-world.ts';

const NEVER = Number.POSITIVE_INFINITY;

/** An app with one topic, whose partitions are all on node 2. `measure` runs one round. */
function appWith(count: number, coordinator?: object) {
  const partitions = Array.from({ length: count }, () => ({ sizeBytes: 10, delayMs: 0, leads: true }));
  const topic = { id: 1, name: 'shop.a', partitions: partitions.map((_, index) => 1_000 + index) };
  const document = { json: JSON.stringify({ name: 'shop', storedBytesMax: 1e9 }) };
  const clock = new TestClock();
  const timers: { cancel(): void }[] = [];
  const alarm = (at: number, run: () => void) => timers.push(clock.after(at - clock.monotonic(), run));
  function ask({ name }: Address, _message: object, then: (response: object) => void, deadline: number) {
    const partition = partitions[Number(name) - 1_000];
    const response = partition
      ? { type: 'described', sizeBytes: partition.sizeBytes, ...(partition.leads && { replicas: [] }) }
      : { type: 'scheduled', reply: {}, ...(name.startsWith('queue-') && coordinator) };
    const at = clock.monotonic() + (partition?.delayMs ?? 0);
    const late = { type: 'refused', fault: lateFault(true, name) };
    return alarm(Math.min(at, deadline), () => then(at < deadline ? response : late));
  }
  const context = {
    actor: { ask, alarm, forget: (number: number) => timers[number - 1]?.cancel() },
    monotonic: () => clock.monotonic(),
    topics: { addressOf: (log: number) => ({ node: 2, name: String(log) }) },
    metadata: {
      node: 1,
      clustered: true,
      leaderOf: (log: number) => (log < 1_000 ? 1 : 2),
      documents: {
        list: () => (coordinator ? [{ key: 'queue-coordinator/33' }] : []),
        version: () => 1,
        get: (_: string, key: string) => (key === appKey('shop') ? document : undefined),
      },
    },
  };
  const enforcement: Enforcement = { readings: new Map(), reclaim: () => {} };
  function measure(): AppUsage | undefined {
    const results: AppUsage[] = [];
    measureApps(context as never, [topic as never], ['shop'], enforcement, (usage) => results.push(...usage));
    clock.advance(3_000);
    return results[0];
  }
  const change = (to: Partial<(typeof partitions)[number]>, start = 0, end = count): void => {
    for (const partition of partitions.slice(start, end)) Object.assign(partition, to);
  };
  return { measure, change, topic, enforcement };
}

for (const [title, trouble] of Object.entries({
  'is down': { delayMs: NEVER },
  'has become an empty follower': { leads: false, sizeBytes: 0 },
}))
  test(`a partition that ${title} counts with its last size`, (t) => {
    const { measure, change } = appWith(2);
    t.like(measure(), { storedBytes: 20, complete: true });
    change(trouble, 0, 1);
    change({ sizeBytes: 15 }, 1);
    t.like(measure(), { storedBytes: 25, complete: false });
    change({ delayMs: 0, leads: true, sizeBytes: 1 });
    t.like(measure(), { storedBytes: 2, complete: true });
  });

test('every partition of a node that always responds late is counted', (t) => {
  const { measure, change } = appWith(200);
  change({ delayMs: 4_000 });
  for (let round = 0; round < 4; round++) measure();
  t.like(measure(), { storedBytes: 2_000, complete: false });
});

test("a hung shard does not hide the partitions of its node's other shards", (t) => {
  const { measure, change } = appWith(200);
  change({ delayMs: NEVER }, 100);
  measure();
  t.like(measure(), { storedBytes: 1_000, complete: false });
});

for (const [title, response, usage] of [
  [
    'counts its copies',
    {
      type: 'queueReply',
      reply: {
        result: [
          [1, 5],
          [2, 7],
        ],
      },
    },
    { storedBytes: 15, complete: true },
  ],
  ['that fails leaves the sum incomplete', { type: 'refused', fault: { code: 'UNAVAILABLE' } }, { complete: false }],
] as const)
  test(`a queue coordinator ${title}`, (t) => void t.like(appWith(1, response).measure(), usage));

test('a late response does not replace a newer one', (t) => {
  const { measure, change } = appWith(1);
  change({ delayMs: 5_000 });
  measure();
  change({ delayMs: 0, sizeBytes: 30 });
  measure();
  change({ delayMs: NEVER });
  t.like(measure(), { storedBytes: 30 });
});

test('the size of a deleted partition is forgotten', (t) => {
  const { measure, topic, enforcement } = appWith(2);
  measure();
  const { size } = enforcement.readings;
  topic.partitions.pop();
  t.like(measure(), { storedBytes: 10, complete: true });
  t.is(enforcement.readings.size, size - 1);
});
