/** A group's offset in a topic that does not fsync is rewound after a loss of records, and only then. */
import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { losslessSince } from '../../../src/model/metadata/cluster.ts';
import { Scenario } from '../../support/replication/scenario.ts';

function groupIn(scenario: Scenario) {
  const { cluster } = scenario;
  const response = scenario.catalog({ type: 'create', name: 'subject', settings: {}, onDemand: true });
  if (response.type !== 'changed') throw new Error(response.type);
  const place = { topic: response.topic.id, partition: id<never>(0) };
  const [client, group] = [cluster.client('reader'), 'billing'];
  let fetched: number | undefined;
  function* fetchOffset() {
    fetched = (yield* cluster.call(client, { call: 'committed', group, places: [place] })).parts[0]?.offset;
  }
  return {
    commit(offset: number) {
      const offsets = [{ ...place, offset: id<never>(offset) }];
      scenario.until(cluster.spawn(cluster.call(client, { call: 'commit', group, member: '', epoch: -1, offsets })));
    },
    offset() {
      scenario.until(cluster.spawn(fetchOffset()));
      return fetched;
    },
  };
}

function restart(scenario: Scenario, ...nodes: number[]): void {
  for (const node of nodes) scenario.node(node).crash('process');
  scenario.heal();
}

for (const settings of [{ durability: 'interval' }, { engine: 'memory' }] as const)
  test(`an offset beyond the end of its epoch outlasts a failover and a move: ${JSON.stringify(settings)}`, (t) => {
    const scenario = new Scenario(settings);
    const group = groupIn(scenario);
    scenario.append(['a']);
    // A coordinator that learns late of the failover stores the same pair of offset and epoch.
    group.commit(3);
    restart(scenario, 1);
    scenario.append(['b', 'c']);
    t.is(group.offset(), 3);
    scenario.move(3, 2);
    t.is(group.offset(), 3);
  });

test('an offset is rewound after a loss, although its partition has moved since', (t) => {
  const scenario = new Scenario({ engine: 'memory' });
  const group = groupIn(scenario);
  scenario.append(['a', 'b']);
  group.commit(2);
  restart(scenario, 1, 2, 3);
  scenario.append(['c', 'd', 'e']);
  scenario.move(3, 2);
  t.is(group.offset(), 0);
});

test('a change by a controller of an earlier release may have lost records', (t) => {
  const { group } = new Scenario({ engine: 'memory' }).placement;
  t.true(losslessSince(group) <= group.epoch);
  t.is(losslessSince({ ...group, version: group.version + 1 }), Number.POSITIVE_INFINITY);
});
