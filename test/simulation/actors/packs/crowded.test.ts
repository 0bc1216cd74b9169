/** A journal of 0.2.0 with batches of more partitions than the arena has chunks for. */
import { dirname } from 'node:path';
import test from 'ava';
import { FIRST, PackWorld } from '../../../support/actors/packs/world.ts';
import { CROWD, CROWDED_OPTIONS, LARGE, SMALL } from '../../../support/compatibility/crowded-journal.ts';
import { readArchive } from '../../../support/compatibility/fixtures.ts';
import { batch } from '../../../support/storage-world.ts';

const ENDS = CROWD.map(() => 2);

class CrowdedWorld extends PackWorld {
  constructor() {
    super(CROWDED_OPTIONS);
    this.stop();
    this.#await((done) => this.disk.remove('journal', done));
    for (const [path, size, bytes] of readArchive('crowded-journal')) {
      this.#await((done) => this.disk.makeFolder(dirname(path), done));
      this.#await((done) => this.disk.replace(path, Buffer.concat([bytes], size), done));
    }
    for (const partition of CROWD) this.expected.set(partition, [...[LARGE, SMALL].entries()]);
    this.start();
  }

  #await(operation: (done: (error: unknown) => void) => void): void {
    let outcome: unknown;
    operation((error) => {
      outcome = error;
    });
    if (!this.until(() => outcome === null))
      throw new Error(`the fixture was not unpacked: ${JSON.stringify(outcome)}`);
  }

  /** Asks all partitions at once for their end offsets, the last one first. */
  ends() {
    const requests = CROWD.toReversed().map((partition) => this.send(partition, { type: 'find', at: 'end' }));
    this.until(() => requests.every((request) => this.answer(request) !== undefined), 30_000);
    return requests.map((request) => this.answer(request)).map((answer) => answer?.type === 'found' && answer.offset);
  }
}

test('all partitions start without a merge, and can be read and written', (t) => {
  const world = new CrowdedWorld();
  t.deepEqual(world.ends(), ENDS);
  t.deepEqual(world.segments(), []);
  t.deepEqual(world.wrong(CROWD), []);
  t.is(world.appended(FIRST, batch(['last'])), 2);
});

test('all partitions start while packs cannot be written', (t) => {
  const world = new CrowdedWorld();
  const path = (name: string): boolean => name.endsWith('.pack.new');
  world.disk.faults.add({ operations: ['open'], path, effect: { kind: 'error', code: 'EIO' } });
  t.deepEqual(world.ends(), ENDS);
});

test('the node stops cleanly afterwards', (t) => {
  const world = new CrowdedWorld();
  world.ends();
  t.deepEqual(world.stop(), []);
  world.start();
  t.deepEqual(world.ends(), ENDS);
});
