/** With many producers, flushes leave the producer snapshot behind, and recovery makes up for it from the segments. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { producersPath } from '../../../../../src/core/log/format/paths.ts';
import { readSlots } from '../../../../../src/core/log/format/slots.ts';
import { id } from '../../../../../src/model/ids.ts';
import { batch, StorageWorld } from '../../../../support/storage-world.ts';

const [MANY, FILLER] = [64, 65];
const PRODUCERS = 100;

const batchOf = (producer: number, sequence: number): Uint8Array =>
  batch([`${producer}.${sequence}`], 1_000, {
    producer: { producerId: id(producer + 1), producerEpoch: id(0), baseSequence: sequence },
  });

function snapshotEnd(world: StorageWorld): number {
  const file = world.disk.peek(producersPath(id(MANY)));
  return (readSlots(file, id(MANY), crc32c).state as { upTo: number }).upTo;
}

for (const [ending, tail] of [
  ['a power failure', 0],
  ['a power failure with newer batches in the journal', 1],
  ['a crash of the partition', 1],
] as const)
  test(`retries are recognized after ${ending}`, (t) => {
    const world = new StorageWorld();
    const round = (sequence: number): unknown[] => {
      const requests = Array.from({ length: PRODUCERS }, (_, producer) =>
        world.append(MANY, batchOf(producer, sequence)),
      );
      world.until(() => requests.every((request) => world.answer(request) !== undefined));
      return requests.map((request) => world.outcome(request));
    };
    round(0);
    world.fillJournalFile(FILLER);
    let last = round(1);
    // Enough for the journal to reuse every file that had these batches.
    for (let files = 0; files < 4; files++) world.fillJournalFile(FILLER);
    t.is(snapshotEnd(world), PRODUCERS);
    if (tail > 0) last = round(2);

    if (ending.includes('partition')) world.crashActor(`partition/${MANY}`);
    else world.restart('power');
    world.run(500);
    t.deepEqual(round(1 + tail), last);
    t.is(round(2 + tail)[0], (2 + tail) * PRODUCERS);
    t.deepEqual(world.stop(), []);
    world.start();
    t.is(snapshotEnd(world), (3 + tail) * PRODUCERS);
  });
