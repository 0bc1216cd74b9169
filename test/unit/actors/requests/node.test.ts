/** Node status when free disk space cannot be measured. */
import test from 'ava';
import type { RefusedReply, ReplyOf } from '../../../../src/requests/request.ts';
import { ConnectionWorld } from '../../../support/actors/connection/world.ts';

test('a shard whose space query fails is still reported as running', async (t) => {
  const world = new ConnectionWorld({ spaceless: [0] });
  const client = await world.client();
  const { shards, storage } = await client.ask<ReplyOf<'node'>>({ call: 'node' });
  t.deepEqual(
    shards.map(({ state }) => state),
    ['running', 'running'],
  );
  t.is(storage.freeBytes, 10);
  await world.close();
});

test('the request fails with STORAGE_FAILED if the space query fails on every shard', async (t) => {
  const world = new ConnectionWorld({ spaceless: [0, 1] });
  const client = await world.client();
  const { fault } = await client.ask<RefusedReply>({ call: 'node' });
  t.is(fault.code, 'STORAGE_FAILED');
  t.regex(fault.message, /free space of the data folder/);
  await world.close();
});
