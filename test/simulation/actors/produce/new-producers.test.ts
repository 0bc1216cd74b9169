/** The `follows` flag keeps a new producer's later batches from overtaking its first one. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';
import { stampProducer } from '../../../../src/records/batch.ts';
import type { ProduceReply, ProduceRequest } from '../../../../src/requests/calls/produce.ts';
import { batchOf, ConnectionWorld } from '../../../support/actors/connection/world.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const producer = (baseSequence: number, producerId = 7) =>
  ({ producerId: id<never>(producerId), producerEpoch: id<never>(0), baseSequence }) as const;

function produce(baseSequence: number, producerId?: number): ProduceRequest {
  const bytes = batchOf(1);
  stampProducer(bytes, producer(baseSequence, producerId), (part, seed) => crc32c(part as Buffer, seed));
  const part = { topic: id<never>(1), partition: id<never>(0), batch: bytes };
  return { call: 'produce', acks: 'all', timeoutMs: 60_000, parts: [part] };
}

test('batches of a new producer are flagged until its first batch is acknowledged', async (t) => {
  const world = new ConnectionWorld();
  const client = await world.client();
  const log = world.logOf(P);
  log.refuse = fault('UNAVAILABLE', 'injected failure');
  await client.ask(produce(0));
  await client.ask(produce(1));
  await client.ask(produce(5, 8));
  log.refuse = null;
  await client.ask<ProduceReply>(produce(0));
  await client.ask(produce(1));
  t.deepEqual(log.following, [false, true, false, false, false]);
  await world.close();
});

test('the second batch cannot overtake a first batch lost in a partition crash', (t) => {
  const world = new StorageWorld();
  const send = (baseSequence: number): number => {
    const bytes = batch([`s${baseSequence}`], 1_000, { producer: producer(baseSequence) });
    const follows = baseSequence === 0 ? {} : ({ follows: true } as const);
    return world.send(P, { type: 'append', acks: 'all', bytes, ...follows });
  };
  const outcomes = (...requests: readonly number[]) => {
    world.run(500);
    return requests.map((request) => world.outcome(request));
  };
  world.described(P);
  world.crashActor(`partition/${P}`);
  const first = send(0);
  world.run(1);
  t.deepEqual(outcomes(first, send(1)), ['nothing yet', 'OUT_OF_ORDER_SEQUENCE']);
  t.deepEqual(outcomes(send(0), send(1)), [0, 1]);
});
