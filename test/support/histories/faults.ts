/** Faults for storage histories: a slow, full or failing disk, and several kinds of restart. */
import type { DiskEffect, DiskOperation } from '../../../runtime/simulated/faults.ts';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Durability } from '../../../src/model/topics/topic.ts';
import type { StorageWorld } from '../storage-world.ts';
import { oneOf } from './conditions.ts';

/** `write` is listed twice so that it fails most often. */
const OPERATIONS: readonly DiskOperation[] = ['write', 'write', 'sync', 'open', 'rename', 'syncFolder', 'truncate'];
const FOLDERS = ['partitions/', 'journal/'];
const SLOW_MS_MAX = 3_000;
const CALLS_MAX = 3;
/** Maximum number of calls that succeed before the fault begins. */
const PASS_MAX = 4;

/** Injects a fault into a few calls of one operation in one folder. Returns a description. */
export function injectDiskFault({ disk }: StorageWorld, random: SeededRandom, durability: Durability): string {
  const operation = oneOf(random, OPERATIONS);
  const folder = oneOf(random, FOLDERS);
  const effect = drawEffect(random, durability);
  const skip = random.chance(0.7) ? 0 : random.below(PASS_MAX + 1);
  const times = 1 + random.below(CALLS_MAX);
  disk.faults.add({ operations: [operation], path: (path) => path.startsWith(folder), effect, skip, times });
  const what = effect.kind === 'slow' ? `${effect.ms} ms late` : effect.code;
  return `${operation} in ${folder}: ${what} for ${times} calls, after ${skip} successful ones`;
}

/** EIO may legitimately lose unsynced `interval` records, so those topics only get ENOSPC. */
function drawEffect(random: SeededRandom, durability: Durability): DiskEffect & { readonly kind: 'slow' | 'error' } {
  if (random.chance(0.4)) return { kind: 'slow', ms: random.below(SLOW_MS_MAX) };
  return { kind: 'error', code: durability === 'interval' || random.chance(0.6) ? 'ENOSPC' : 'EIO' };
}

/** Kinds of restart: process crash, power loss, crash of one actor, or clean stop. */
const ENDS = ['process', 'process', 'power', 'power', 'partition', 'journal', 'clean'] as const;
export type RestartKind = (typeof ENDS)[number];

export const randomRestart = (random: SeededRandom): RestartKind => oneOf(random, ENDS);

/** Performs one restart of the given kind. */
export function restart(world: StorageWorld, how: RestartKind, partition: number): void {
  if (how === 'partition') world.crashActor(`partition/${partition}`);
  else if (how === 'journal') world.crashActor('journal/0');
  else if (how === 'clean') {
    world.stop();
    world.start();
  } else world.restart(how);
}
