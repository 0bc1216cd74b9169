/** An acks=0 producer gets TCP back-pressure when the target shard is down. */
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { fieldsCodec } from '../../../../runtime/transport/envelope.ts';
import { id } from '../../../../src/model/ids.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { encodeRequest } from '../../../../src/protocols/native/codec.ts';
import { batchOf, type Client, ConnectionWorld } from '../../../support/actors/connection/world.ts';
import { until } from '../../../support/until.ts';

// Partition 1 of the topic lives on shard 1.
const parts = [{ topic: id<never>(1), partition: id<never>(1), batch: batchOf(1, 3_000) }];
const request = { call: 'produce', acks: 'none', timeoutMs: 1_000, parts } as const;

/** Connects to shard 0, produces to shard 1, then kills shard 1. */
async function withDeadShard(): Promise<{ readonly world: ConnectionWorld; readonly client: Client }> {
  const world = new ConnectionWorld();
  const client = await world.client(0);
  client.send(request);
  await until(() => world.logOf(65).committed !== 0);
  // Stop the shard first, because an in-process kill would leave its listener open.
  await new Promise<void>((resolve) => world.shards.shard(1).stop(1_000, () => resolve()));
  await new Promise<void>((resolve) => world.shards.kill(1, resolve));
  return { world, client };
}

test('acks=0 requests stay in the socket until the target shard is back', async (t) => {
  const { world, client } = await withDeadShard();

  const frame = Buffer.concat(encodeRequest(fieldsCodec, 5, request));
  const many = Buffer.concat(Array.from({ length: 100 }, () => frame));
  const write = (): Promise<boolean> => new Promise((done) => client.socket.write(many, () => done(true)));
  let taken = 0;
  let last = write();
  while (taken < 64 * MIB && (await Promise.race([last, pause(1_000, false)]))) {
    taken += many.length;
    last = write();
  }
  t.true(taken < 64 * MIB, `${Math.round(taken / MIB)} MiB were taken`);
  world.shards.replace(1);
  t.true(await last);
  await world.close();
});

test('a stop gives up on a shard that will not come back', async (t) => {
  const { world, client } = await withDeadShard();
  client.send(request);
  const [name = ''] = world.connectionNames();
  await until(() => (world.inspect(name) as { readonly inFlight: number }).inFlight !== 0);
  const left = await new Promise((resolve) => world.shards.shard(0).drain(1, 10_000, resolve));
  t.deepEqual(left, []);
  world.shards.replace(1);
  await world.close();
});

test('a stop lets a parked acks=0 request reach its partition first', async (t) => {
  const world = new ConnectionWorld();
  t.teardown(() => world.close());
  const client = await world.client(0);
  world.metadata.topic = () => undefined;
  world.lookupMs = 200;
  client.send(request);
  await until(() => world.inspect('produce/0') !== undefined);
  await new Promise((resolve) => world.shards.shard(0).drain(1, 10_000, resolve));
  t.is(world.logOf(65).committed, 1);
});
