/** What a node says of its shards when the disk does not say how full it is. */
import test from 'ava';
import type { NodeReply, RefusedReply } from '../../../src/protocols/request.ts';
import { ConnectionWorld } from '../connection/world.ts';

test('a shard that is not told how full the disk is runs all the same', async (t) => {
  const world = new ConnectionWorld({ spaceless: [0] });
  const client = await world.client();
  const { shards, storage } = await client.ask<NodeReply>({ call: 'node' });
  t.deepEqual(
    shards.map(({ state }) => state),
    ['running', 'running'],
  );
  t.is(storage.freeBytes, 10);
  await world.close();
});

test('where no shard is told, the node says what is wrong with the disk', async (t) => {
  const world = new ConnectionWorld({ spaceless: [0, 1] });
  const client = await world.client();
  const { fault } = await client.ask<RefusedReply>({ call: 'node' });
  t.is(fault.code, 'STORAGE_FAILED');
  t.regex(fault.message, /free space of the data folder/);
  await world.close();
});
