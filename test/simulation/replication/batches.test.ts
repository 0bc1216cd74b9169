/** The appends and acknowledgements of a shard's partitions share messages. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { groupRequests, packAppends, unpackAppends } from '../../../actors/cluster/replication-batches.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Replicate } from '../../../src/core/replication/protocol.ts';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { Scenario } from '../../support/replication/scenario.ts';
import { seedsUpTo } from '../../support/seeds.ts';
import { batchOf } from '../workload.ts';

const PARTITIONS = 120;

for (const shardCounts of [
  [1, 1, 1],
  [4, 4, 4],
  [3, 4, 2],
])
  test(`a write to ${PARTITIONS} partitions takes few messages between nodes of ${shardCounts} shards`, (t) => {
    let started = 0;
    const scenario = new Scenario({}, 1, { shards: () => shardCounts[started++ % 3] as number });
    const { cluster } = scenario;
    const assignments = new Array(PARTITIONS).fill([1, 2, 3]);
    const create = { name: 'wide', partitions: PARTITIONS, settings: {}, assignments, onDemand: false };
    const created = scenario.catalog({ type: 'create', ...create });
    assert(created.type === 'changed');
    const topic = created.topic.id;
    scenario.wait(200);
    const client = cluster.client('producer', scenario.node(1));
    const produce = (): void => {
      const batch = batchOf(['small ~0'], cluster.world.clock.now());
      const parts = Array.from({ length: PARTITIONS }, (_, at) => ({
        topic,
        partition: id<PartitionIndex>(at),
        batch,
      }));
      function* call() {
        const reply = yield* cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, parts });
        t.true(reply.parts.every((part) => 'baseOffset' in part));
      }
      scenario.until(cluster.spawn(call()));
      scenario.wait(100);
    };
    produce();
    const counts = { payloads: 0, appends: 0, acknowledgements: 0 };
    cluster.network.observe = (_from, _shard, _to, frame) => {
      const count = (text: string): number => frame.toString('latin1').split(text).length - 1;
      counts.payloads += count('small ~0');
      counts.appends += count('\xa7appends') + count('\xa9replicate');
      counts.acknowledgements += count('\xb0acknowledgements') + count('\xaareplicated');
    };
    produce();
    t.log(counts);
    t.is(counts.payloads, 2 * PARTITIONS);
    // Alone, each partition would send each follower its batch and then its high watermark.
    t.true(counts.appends >= 2 && counts.appends <= (4 * PARTITIONS) / 8);
    t.true(counts.acknowledgements >= 2 && counts.acknowledgements <= (2 * PARTITIONS) / 4);
  });

test("random requests arrive whole, at their partition's shard, and in each partition's order", (t) => {
  for (const seed of seedsUpTo(100)) {
    const random = new SeededRandom(seed);
    const shards = 1 + random.below(4);
    const requests = Array.from({ length: 1 + random.below(seed % 10 === 0 ? 3_000 : 20) }, (_, start) => {
      const size = [0, 0, 70, 70, 5_000, 8_192, 8_193][random.below(seed % 2 === 0 ? 6 : 7)] as number;
      const bytes = size === 0 ? undefined : Buffer.alloc(size, start);
      const numbers = { epoch: 1, previousEpoch: -1, logStartOffset: 2, highWatermark: 3, round: 4, batchEpoch: 5 };
      const append = { type: 'replicate', peer: 7, ...numbers, start, end: 2 ** 40 + start, bytes };
      const message = (random.below(500) === 0 ? { type: 'fence', epoch: start } : append) as unknown as Replicate;
      return { partition: id<PartitionId>(64 + random.below(12)), message };
    });
    const arrived: object[] = [];
    for (const group of groupRequests(requests, shards)) {
      if (!('appends' in group)) {
        arrived.push(group);
        continue;
      }
      const batch = packAppends(group.appends, () => null);
      t.true((batch.bytes?.length ?? 0) <= 256 * 1_024 && group.appends.length <= 1_024);
      const isFree = unpackAppends(batch, id(7), (partition, message) => {
        if (partition % shards === group.shard) arrived.push({ partition, message });
      });
      if (isFree) batch.bytes?.fill(0xff);
    }
    const byPartition = (all: readonly object[]) =>
      (all as typeof requests).toSorted((a, b) => a.partition - b.partition);
    t.true(isDeepStrictEqual(byPartition(arrived), byPartition(requests)), `seed ${seed}`);
  }
});
