/** Nodes with several shards, in simulated time: the spread of the leaders, and the links between the shards. */
import test from 'ava';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import type { ReplyOf, Request } from '../../../src/requests/request.ts';
import { Scenario } from '../../support/replication/scenario.ts';
import { batchOf } from '../workload.ts';

const SHARDS = 6;

function start() {
  const scenario = new Scenario({}, 1, { shards: () => SHARDS });
  const { cluster } = scenario;
  const call = <R extends Request>(request: R) => {
    const replies: ReplyOf<R['call']>[] = [];
    function* ask() {
      const client = cluster.client('operator');
      replies.push(yield* cluster.call(client, request));
      client.leave(false);
    }
    scenario.until(cluster.spawn(ask()));
    return replies[0] as ReplyOf<R['call']>;
  };
  const shardsLeading = (partitions: readonly PartitionId[]): number =>
    new Set(partitions.map((partition) => `${cluster.state.groupOf(partition)?.leader}.${partition % SHARDS}`)).size;
  return {
    scenario,
    cluster,
    call,
    shardsLeading,
    isUnbalanced: () => call({ call: 'describeCluster' }).quorum?.unbalanced,
  };
}

test('a wide topic uses every shard, and the status asks for a rebalance until a skewed one does too', (t) => {
  const { scenario, call, shardsLeading, isUnbalanced } = start();
  const { topic } = call({ call: 'createTopic', name: 'wide', partitions: 18, settings: {} });
  t.is(shardsLeading(topic.partitions), 18);
  t.is(isUnbalanced(), undefined);
  const inTurn = Array.from({ length: 18 }, (_, index) => [0, 1, 2].map((rank) => 1 + ((index + rank) % 3)));
  const skewed = scenario.createTopic('skewed', inTurn);
  t.is(shardsLeading(skewed), 6);
  t.true(isUnbalanced());
  call({ call: 'changeCluster', change: { kind: 'rebalance', dryRun: false } });
  scenario.heal();
  t.is(shardsLeading(skewed), 18);
  t.is(isUnbalanced(), undefined);
});

test('an idle cluster uses only its standing links, and still notices a hung shard within the timeout', (t) => {
  const { scenario, cluster, call } = start();
  const { topic } = call({ call: 'createTopic', name: 'wide', partitions: 18, settings: {} });
  const batch = batchOf(['forwarded ~0'], cluster.world.clock.now());
  const parts = topic.partitions.map((_, index) => ({ topic: topic.id, partition: id<PartitionIndex>(index), batch }));
  for (let round = 0; round < 18; round++)
    t.true(call({ call: 'produce', acks: 'all', timeoutMs: 2_500, parts }).parts.every((part) => 'baseOffset' in part));
  call({ call: 'clusterTree' });
  scenario.wait(5_000);
  const links = new Set<string>();
  cluster.network.observe = (from, shard, to) => links.add(`${from}.${shard}>${to.name}.${to.shard} ${to.channel}`);
  scenario.wait(5_000);
  for (const [node, { length }] of Map.groupBy(links, (link) => link.split('.')[0]))
    t.true(length <= 3 * 2 * SHARDS, `${node} uses ${length} links`);
  const victim = cluster.nodes.find((node) => node.id !== cluster.state.info.controller) ?? scenario.node(1);
  cluster.network.silence(victim.name, SHARDS - 1);
  scenario.wait(1_300);
  t.false(cluster.state.nodes.get(victim.id)?.alive);
  scenario.heal();
});
