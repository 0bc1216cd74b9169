/** What is kept only for undo is given up before memory is full. */
import test from 'ava';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';

test('a nearly full budget gives up the oldest deleted topics, no more than it needs, and none that frees little', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings: { 'undo.keepMs': 3_600_000 } });
  function* script() {
    const client = cluster.client('operator');
    const broker = new Broker(new Run(cluster));
    const names = [...'abcdefgh'];
    for (const name of names) {
      yield* broker.publish(yield* broker.createTopic(name, {}, 16), 1);
      yield* cluster.call(client, { call: 'deleteTopic', name });
    }
    function* kept() {
      const { entries } = yield* cluster.call(client, { call: 'undo', action: 'list' });
      return entries.map(({ subject }) => subject).reverse();
    }
    t.deepEqual(yield* kept(), names);
    const [init] = cluster.nodes.flatMap(({ inits }) => inits);
    const budget = init?.heap.budgets.queues ?? t.fail();
    const bytes = 0.95 * budget.limit;
    budget.note(bytes);
    while ((yield* kept()).length === names.length) yield* cluster.sleep(100);
    budget.note(-bytes);
    yield* cluster.sleep(10_000);
    t.deepEqual(yield* kept(), names.slice(2));
    t.is(budget.refusals, 0);
    const { givenUp = [] } = yield* cluster.call(client, { call: 'undo', action: 'list' });
    t.deepEqual(
      givenUp.map(({ subject, reason }) => `${subject}: ${reason}`),
      ['b: a node was short of memory', 'a: a node was short of memory'],
    );

    const small = yield* broker.createTopic('small');
    for (const topic of [small, yield* broker.createTopic('wide', {}, 65)]) yield* broker.publish(topic, 1);
    budget.note(bytes);
    yield* cluster.sleep(20_000);
    t.deepEqual(yield* kept(), names.slice(4));
    yield* cluster.call(client, { call: 'alterTopic', name: 'small', settings: { retentionMs: 7 } });
    const [refused] = yield* cluster.pipeline(client, [{ call: 'deleteTopic', name: 'wide' }]);
    yield* cluster.sleep(20_000);
    t.deepEqual(yield* kept(), [...names.slice(4), 'small']);
    t.is(refused, null);
    const { impact } = yield* cluster.call(client, { call: 'deleteTopic', name: 'wide', final: true });
    t.like(impact, { deleted: 1, notes: ['This cannot be undone.'], undo: undefined });

    yield* cluster.sleep(3_600_000);
    t.like(yield* cluster.call(client, { call: 'undo', action: 'list' }), {
      entries: { length: 0 },
      givenUp: { length: 0 },
    });
  }
  cluster.runUntil(cluster.spawn(script()), 4_000_000, 'the script');
  t.deepEqual(cluster.violations, []);
});
