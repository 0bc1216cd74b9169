/** Prunes and backups share a store whose requests are interleaved, and are killed, as a seed decides. */
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Manifest } from '../../../src/backup/manifest.ts';
import { type PruneOptions, pruneBackups } from '../../../src/backup/prune.ts';
import { RunProgress } from '../../../src/backup/run.ts';
import { Target } from '../../../src/backup/target.ts';
import { Uploads } from '../../../src/backup/uploads.ts';
import { type ObjectStore, StoreError } from '../../../src/object-stores/store.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';

type Objects = Map<string, Buffer>;

/** A write is torn until it ends. `step` precedes every effect. */
function targetOn(objects: Objects, step = async (): Promise<void> => undefined): Target {
  const store: ObjectStore = {
    async put(key, bytes) {
      for (const length of objects.has(key) ? [bytes.length] : [bytes.length >> 1, bytes.length]) {
        await step();
        if (length === bytes.length || !objects.has(key)) objects.set(key, Buffer.from(bytes.subarray(0, length)));
      }
    },
    get: (key) => step().then(() => objects.get(key) ?? Promise.reject(new StoreError('missing', key))),
    async entries(folder) {
      await step();
      const found = [...objects].filter(([key]) => key.startsWith(folder));
      return found.map(([key, { length }]) => ({ name: key.slice(folder.length + 1), bytes: length, modifiedAt: 0 }));
    },
    list: async (folder) => (await store.entries(folder)).map(({ name }) => name),
    delete: (key) => step().then(() => void objects.delete(key)),
  };
  return new Target(store);
}

async function backUp(target: Target, id: string, content = id, more: Partial<Manifest> = {}): Promise<void> {
  const uploads = new Uploads(target);
  await uploads.start(id);
  const metadata = await uploads.write(Buffer.from(`content ${content}`));
  await target.finish({
    format: 2,
    id,
    createdAt: 0,
    cluster: 'a',
    featureLevel: 7,
    topics: 0,
    metadata,
    logs: [],
    ...more,
  });
}

const prune = (target: Target, options: PruneOptions) =>
  pruneBackups(target, { progress: new RunProgress(), signal: new AbortController().signal }, options);

const dataIn = (objects: Objects): string[] => [...objects.keys()].filter((key) => key.startsWith('data/'));

test('no interleaving or kill of prunes and backups damages a backup that has succeeded', async (t) => {
  for (const seed of seedsUpTo(sized(500, 20_000))) {
    const random = new SeededRandom(seed);
    const objects: Objects = new Map();
    const target = targetOn(objects);
    const succeeded = ['1', '2', '3'];
    for (const id of succeeded) await backUp(target, id);
    const run = (work: (target: Target) => Promise<unknown>, delay: number): Promise<unknown> => {
      let life = random.below(3) === 0 ? random.below(60) : Number.POSITIVE_INFINITY;
      const step = async (): Promise<void> => {
        for (delay += random.below(random.below(10) === 0 ? 60 : 2); delay > 0; delay--) await turn();
        if (life-- <= 0) throw new Error('killed');
      };
      return work(targetOn(objects, step)).catch(({ message }) =>
        t.regex(message, /^killed|while it ran|^backups|^data/),
      );
    };
    await Promise.all([
      ...[0, 1].map(() => run((own) => prune(own, { keep: 1 }), random.below(100))),
      ...['4', '5'].map((id) =>
        run((own) => backUp(own, id, `${1 + random.below(3)}`).then(() => succeeded.push(id)), random.below(250)),
      ),
    ]);
    const newest = await target.newest(({ state }) => state !== 'unfinished');
    t.true(newest?.state === 'complete' && succeeded.every((id) => id <= newest.id), `seed ${seed}`);
    for (const id of [...succeeded, String(newest?.id)]) {
      const backup = await target.describe(id);
      if (backup.state === 'complete') await t.notThrowsAsync(target.read(backup.manifest.metadata), `seed ${seed}`);
    }
    await backUp(target, '6', '1');
    t.like(await prune(target, { keep: 1 }), { kept: ['6'], notes: [] }, `seed ${seed}`);
    t.is(dataIn(objects).length, 1, `seed ${seed}`);
  }
});

test('the backups of a cluster are displaced only by whole ones, of itself or of its successor', async (t) => {
  const objects: Objects = new Map([['data/notes.txt', Buffer.from('no object')]]);
  const target = targetOn(objects);
  for (const id of ['1', '2', '3']) await backUp(target, id);
  objects.delete(dataIn(objects).at(-1) as string);
  await backUp(target, '4', '4', { cluster: 'empty' });
  const planned = await prune(target, { keep: 1, dryRun: true });
  t.deepEqual([planned.removed, planned.freedBytes], [['1'], 9]);
  t.deepEqual(await prune(target, { keep: 1 }), planned);
  await backUp(target, '5', '5', { cluster: 'b', restoredFrom: '3' });
  t.deepEqual((await prune(target, { keep: 1 })).kept, ['4', '5']);
  await target.start('6');
  t.like(await prune(target, { keep: 0, cluster: 'empty' }), { kept: ['5', '6'], freedBytes: 0 });
  t.like(await prune(target, { keep: 1, unfinished: true }), { removed: ['6'], freedBytes: 9 });
  await t.throwsAsync(prune(target, { keep: 0, cluster: 'c' }), { message: /the target has b/ });
  t.true(objects.has('data/notes.txt'));
});
