/** More partitions with batches in the journal than the arena has chunks for. */
import test from 'ava';
import { MIB } from '../../../src/model/limits.ts';
import { batch } from '../../support/storage-world.ts';
import { FIRST, PackWorld } from './world.ts';

const MANY = Array.from({ length: 1_600 }, (_, index) => FIRST + index);
const GROUP = 200;

class CrowdedWorld extends PackWorld {
  readonly acked = new Map(MANY.map((partition) => [partition, 0]));

  /** Packs all partitions, and then gives each a batch in the ring. */
  constructor() {
    super({ arenaBytes: 20 * MIB, init: { journalFileBytes: MIB } });
    for (let first = 0; first < MANY.length; first += GROUP) this.writeTo(MANY.slice(first, first + GROUP), 5_200);
    this.run(25_000);
    this.writeTo(MANY);
  }

  writeTo(partitions: readonly number[], bytes = 100): void {
    const sent = partitions.map((one) => [one, this.append(one, batch(['x'.repeat(bytes)]))] as const);
    if (!this.until(() => sent.every(([, request]) => this.answer(request) !== undefined))) throw new Error('stuck');
    for (const [partition, request] of sent)
      if (typeof this.outcome(request) === 'number') this.acked.set(partition, (this.acked.get(partition) ?? 0) + 1);
  }

  /** Asks all partitions at once, the last one first. Returns their end offsets, and whether some had to wait. */
  ends() {
    const requests = MANY.toReversed().map((partition) => this.send(partition, { type: 'find', at: 'end' }));
    const isAnswered = (): boolean => requests.every((request) => this.answer(request) !== undefined);
    this.run(1);
    const hadToWait = !isAnswered();
    this.until(isAnswered, 30_000);
    const answers = requests.toReversed().map((request) => this.answer(request));
    return { hadToWait, ends: answers.map((answer) => answer?.type === 'found' && answer.offset) };
  }
}

test('all of them can be read, and written afterwards', (t) => {
  const world = new CrowdedWorld();
  t.true(world.journaledFirst > 0.8 * MANY.length);
  t.deepEqual(world.ends(), { hadToWait: true, ends: [...world.acked.values()] });
  t.is(world.appended(FIRST, batch(['last'])), world.acked.get(FIRST) as number);
});

for (const packs of ['work', 'cannot be written'])
  test(`all of them start after a crash while packs ${packs}`, (t) => {
    const world = new CrowdedWorld();
    world.restart('power');
    const path = (name: string): boolean => name.endsWith('.pack.new');
    if (packs !== 'work') world.disk.faults.add({ operations: ['open'], path, effect: { kind: 'error', code: 'EIO' } });
    t.deepEqual(world.ends().ends, [...world.acked.values()]);
    if (packs === 'work') t.deepEqual(world.segments(), [], 'no partition had to merge');
  });

test('the node stops cleanly', (t) => {
  const world = new CrowdedWorld();
  t.deepEqual(world.stop(), []);
  world.start();
  t.deepEqual(world.ends().ends, [...world.acked.values()]);
});
