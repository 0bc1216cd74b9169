/** Background flushes to segments are throttled to leave disk bandwidth for producers, except during shutdown. */
import test from 'ava';
import { KIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
/** About 80 of these fill a journal file. */
const SMALL = batch(['x'.repeat(50 * KIB)]);

/** @returns a live list of the times of segment writes, in ms. */
function watchPieces(world: StorageWorld): number[] {
  const times: number[] = [];
  const path = (name: string): boolean => {
    if (name.endsWith('.log')) times.push(world.world.clock.monotonic());
    return false;
  };
  world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'slow', ms: 0 } });
  return times;
}

const gaps = (times: readonly number[]): readonly number[] => times.slice(1).map((time, at) => time - (times[at] ?? 0));

function fill(world: StorageWorld, count: number): void {
  for (let each = 0; each < count; each++) {
    world.appended(P, SMALL);
    world.run(20);
  }
}

test('background segment writes are separated by pauses', (t) => {
  const world = new StorageWorld();
  fill(world, 100);
  const times = watchPieces(world);
  fill(world, 100);
  t.true(times.length > 7, `${times.length} pieces`);
  const shortest = Math.min(...gaps(times));
  t.true(shortest >= 25, `${shortest} ms from one to the next`);
});

test('flushes are not throttled during shutdown', (t) => {
  const world = new StorageWorld();
  fill(world, 150);
  const times = watchPieces(world);
  t.deepEqual(world.stop(), []);
  t.true(times.length > 5, `${times.length} pieces`);
  const longest = Math.max(...gaps(times));
  t.true(longest < 20, `${longest} ms from one to the next`);
});
