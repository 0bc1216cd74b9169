/** Records a load before the tests of the importing file, and checks the folders that power cuts would leave. */

import { copyFileSync, mkdtempSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { collector, limitYoungGeneration } from '../../../runtime/threads/collector.ts';
import { startOn } from '../in-process-node.ts';
import { MEMORY_BYTES, Resident } from '../resident.ts';
import { checkRecovery, type Verdict } from './checker.ts';
import { DiskModel, type DiskModelOptions } from './disk-model.ts';
import { History } from './history.ts';
import { Load } from './load.ts';
import { plugged } from './recorded-shard.ts';
import { RecordingDisk } from './recording-disk.ts';
import { StallDetector } from './stall-detector.ts';
import { Trace } from './trace.ts';

/** Seeds the load and the surviving sectors. The order of disk events still depends on real timing. */
export const SEED = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));

/** Limit on retries of a check after the machine stalled. */
const STALLS_MAX = 5;

const collectGarbage = collector();
// A node in a process of its own sets this limit itself. Without it, the checker's garbage would count as the node's memory.
limitYoungGeneration(MEMORY_BYTES / 15);

interface Recording {
  readonly trace: Trace;
  readonly history: History;
  /** Parent of the recorded folder and the rebuilt ones. */
  readonly folder: string;
}

export let recording: Recording;
export let resident: Resident;
let diskModel: DiskModel | null = null;

test.before('a load is recorded', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'callboard-powercut-'));
  const [trace, history] = [new Trace(), new History()];
  resident = new Resident(() => trace.bytes + (diskModel?.held ?? 0));
  recording = { trace, history, folder };
  plugged.disk = (disk) => new RecordingDisk(disk, trace);
  const { link, end } = await startOn(join(folder, 'recorded'), 1);
  plugged.disk = (disk) => disk;
  await new Load(link, trace, history, new SeededRandom(SEED)).run();
  await end();
});

test.after.always('folders are removed', () => {
  resident.end();
  return rm(recording.folder, { recursive: true, force: true });
});

/** Builds the folder left by a power cut and returns its path. Every call gives the same content. */
type Build = () => string;

/** Calls back for each cut point, in trace order. */
export async function cutAt(
  moments: readonly number[],
  options: DiskModelOptions,
  look: (build: Build, moment: number, index: number) => Promise<void>,
): Promise<void> {
  const { trace, folder } = recording;
  const following = new DiskModel(options);
  diskModel = following;
  let followed = 0;
  for (const [index, moment] of moments.toSorted((one, other) => one - other).entries()) {
    for (const event of trace.events.slice(followed, moment)) following.follow(event);
    followed = moment;
    const folders: string[] = [];
    const build = (): string => {
      const built = mkdtempSync(join(folder, `cut-${moment}-`));
      folders.push(built);
      // node.json is written durably before the recorded disk is in use.
      copyFileSync(join(folder, 'recorded', 'node.json'), join(built, 'node.json'));
      following.build(built, new SeededRandom(SEED + 1 + index));
      return built;
    };
    await look(build, moment, index);
    for (const built of folders) await rm(built, { recursive: true });
    // The memory of a stopped node must not count against the next one.
    if (folders.length > 0) collectGarbage();
  }
}

/** Repeats a failed check if the machine stalled during it, since a stall causes false timeouts. */
export async function checkWithRetries(build: Build, moment: number, shards: number): Promise<Verdict> {
  for (let left = STALLS_MAX; ; left--) {
    const stallDetector = new StallDetector();
    const verdict = await checkRecovery(build(), recording.history, moment, shards);
    const stood = stallDetector.end();
    if (verdict.wrong.length === 0 || !stood || left === 0) return verdict;
  }
}

export function momentsOf(count: number): number[] {
  const random = new SeededRandom(SEED + 2);
  return Array.from({ length: count }, () => random.below(recording.trace.now + 1));
}

/** Several cuts are needed because early ones may lose nothing. */
const SKIPPED_SYNC_CUTS = 20;
type Forgets = NonNullable<DiskModelOptions['forgets']>;

/** Disabling each kind of sync separately shows that each is necessary. */
export function testSkippedSyncs(what: string, forgets: Forgets): void {
  test.serial(`the check fails if syncs of ${what} are skipped`, async (t) => {
    const found: string[] = [];
    await cutAt(momentsOf(SKIPPED_SYNC_CUTS), { forgets }, async (build, moment) => {
      if (found.length === 0) found.push(...(await checkWithRetries(build, moment, 1)).wrong);
    });
    t.true(found.length > 0);
    t.log(found[0]);
  });
}
