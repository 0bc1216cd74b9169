/** A shard opens only as many partitions as its heap can hold. */
import test from 'ava';
import { PARTITION_BYTES, PartitionMemory } from '../../../../src/core/log/partition-memory.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

function fullShard() {
  const budget = new HeapBudget(2 * PARTITION_BYTES);
  const init = { partitionMemory: new PartitionMemory(budget) };
  const world = new StorageWorld({ init });
  for (const partition of [64, 65]) world.appended(partition, batch(['a']));
  return { world, init, budget };
}

test('a partition beyond the limit is refused until another is deleted', (t) => {
  const { world, budget } = fullShard();
  for (let count = 0; count < 3; count++) t.is(world.appended(66, batch(['a'])), 'OVERLOADED');
  t.is(budget.refusals, 3);
  t.is(world.appended(64, batch(['b'])), 1);
  world.gone.add(65);
  world.crashActor('partition/65');
  world.run(1_000);
  t.is(world.appended(66, batch(['a'])), 0);
});

test('a crashed partition keeps its place', (t) => {
  const { world } = fullShard();
  world.crashActor('journal/0');
  const surplus = world.append(66, batch(['a']));
  world.run(1_000);
  t.not(world.outcome(surplus), 0);
  for (const partition of [64, 65]) t.is(world.appended(partition, batch(['b'])), 1);
});

test('partitions with records in the journal open beyond a lowered limit', (t) => {
  const { world, init } = fullShard();
  init.partitionMemory = new PartitionMemory(new HeapBudget(1 * PARTITION_BYTES));
  world.restart('process');
  world.run(1_000);
  for (const partition of [64, 65]) t.deepEqual(world.readAll(partition), [[0, 'a']]);
  t.is(world.appended(66, batch(['a'])), 'OVERLOADED');
});
