/** An ordered topic can have a partition on every shard of every node. */
import test from 'ava';
import { decideInCluster } from '../../../actors/cluster/decisions.ts';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { type CatalogChange, decideChange } from '../../../src/core/catalog/decide.ts';
import type { Result } from '../../../src/model/faults.ts';
import { FEATURE_LEVEL } from '../../../src/model/features.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { DEFAULT_TOPIC_MARK } from '../../../src/model/mqtt/mapping.ts';
import { parallelismOf } from '../../../src/model/topics/ordered-topics.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { largeHeap } from '../../support/heap.ts';

const MEMORY = { heap: largeHeap(), roomOf: () => undefined };
const DEFAULTS = { partitions: 4, settings: TOPIC_DEFAULTS };

/** The functions return the fault's code, or null. */
function clusterOf(nodes = 0) {
  const catalog = new Catalog();
  let starts = 0;
  const commit = (decision: Result<{ readonly records: readonly Parameters<Catalog['apply']>[0][] }>) => {
    for (const record of decision.ok ? decision.value.records : []) catalog.apply(record);
    return decision.ok ? null : decision.fault.code;
  };
  const register = (number: number) => {
    const identity = { id: id<NodeId>(number), name: `n${number}`, directory: 'first', rack: '', version: '' };
    const node = { ...identity, shardTokens: [String(++starts)], featureLevel: FEATURE_LEVEL, endpoints: {} };
    const command = { kind: 'register', node, hostCrashed: false } as const;
    return commit(decideInCluster(catalog, { type: 'cluster', request: 0, command }, DEFAULTS, 1, MEMORY));
  };
  const change = (given: CatalogChange) => commit(decideChange(catalog, given, DEFAULTS, 1));
  for (let node = 1; node <= nodes; node++) register(node);
  return {
    partitions: () => catalog.topic('default')?.partitions ?? [],
    parallelism: (shards: number) => parallelismOf(catalog.shared, shards),
    create: (partitions: number, mqttPrefix = DEFAULT_TOPIC_MARK) =>
      change({
        type: 'create',
        name: mqttPrefix.replace('$', ''),
        partitions,
        settings: { mqttPrefix },
        onDemand: false,
      }),
    widen: (partitions: number) => change({ type: 'alter', name: 'default', partitions, settings: {} }),
  };
}

test('one coordinator can work on each shard of each node, up to 16', (t) => {
  t.deepEqual([1, 4].map(clusterOf().parallelism), [1, 4]);
  t.deepEqual([1, 4, 8].map(clusterOf(3).parallelism), [3, 12, 16]);
});

test('a widened topic has a partition on every shard, whatever was created in between', (t) => {
  for (const shards of [2, 3, 4, 7, 8]) {
    const { create, widen, partitions } = clusterOf();
    create(1);
    create(shards - 1, 'mapped');
    widen(shards);
    t.is(new Set(partitions().map((partition) => partition % shards)).size, shards);
  }
});
