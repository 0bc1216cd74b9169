/**
 * Removes old backups, and then the objects that no backup needs. It takes no lock: a backup announces itself before it
 * reads the lists of condemned objects, and a prune stores its list before it looks for backups, so one sees the other.
 *
 * A backup that was killed leaves its start marker behind, which would block pruning for ever. A prune therefore
 * abandons an unfinished backup if a later backup is complete, or if the operator passes `--unfinished`. The prune
 * deletes the start marker, and then checks whether the backup has finished after all, by looking for its manifest. An
 * abandoned backup may in fact still be running, so every backup checks its own start marker after it has stored its
 * manifest. If the marker is gone, a prune may have deleted the backup's objects, and the backup fails.
 *
 * A prune that was killed leaves its list of condemned objects behind. A later prune removes that list once it is 24
 * hours old. This is safe because every prune stops deleting after 12 hours.
 */

import { nameOf, objectsOf, sizeOf } from './manifest.ts';
import { inParallel, type Run } from './run.ts';
import { type Origin, originOf, seriesOf } from './series.ts';
import { isListed, type Listed, type Target } from './target.ts';

/** A prune deletes for at most this long. After twice that, another removes its list. */
const DELETING_MS_MAX = 12 * 3_600_000;

export interface PruneOptions {
  /** How many backups of each series stay. */
  readonly keep: number;
  /** Only this cluster's series. */
  readonly cluster?: string | undefined;
  /** Also removes the unfinished backups that no later one has superseded. */
  readonly unfinished?: boolean | undefined;
  readonly dryRun?: boolean | undefined;
}

export interface Pruned {
  readonly removed: readonly string[];
  readonly kept: readonly string[];
  readonly freedBytes: number;
  readonly notes: readonly string[];
}

type LocalRun = Pick<Run, 'progress' | 'signal'>;

export async function pruneBackups(target: Target, run: LocalRun, options: PruneOptions): Promise<Pruned> {
  run.progress.begin('reading the manifests');
  const { expired, abandoned, notes } = await select(target, options);
  const removed = [...expired];
  for (const id of abandoned) if (options.dryRun || (await target.abandon(id))) removed.push(id);
  if (!options.dryRun) for (const id of expired) await target.remove(id);
  const { freedBytes, obstacle } = await collect(target, run, options.dryRun ? removed : null);
  if (!options.dryRun && obstacle?.state !== 'unfinished') await target.deleteTemporaries();
  if (obstacle?.state === 'damaged')
    notes.push(`no space is freed while the damaged backup ${obstacle.id} is among the newest`);
  else if (obstacle !== undefined)
    notes.push(`no space is freed while backup ${obstacle.id} may be running; if it was interrupted, add --unfinished`);
  const kept = (await target.ids()).filter((id) => !removed.includes(id));
  return { removed: removed.sort(), kept, freedBytes, notes };
}

/** A backup with missing or archived objects does not count, so it never displaces one that can be restored. */
async function select(target: Target, { keep, cluster, unfinished }: PruneOptions) {
  const complete: (Origin & { readonly isWhole: boolean })[] = [];
  const others: Listed[] = [];
  let stored = await target.objects();
  for (const id of await target.ids()) {
    const backup = await target.describe(id);
    if (backup.state === 'archived')
      throw new Error(
        `cannot tell which objects backup ${id} needs: ${backup.problem}. To give it up, delete that file`,
      );
    if (backup.state !== 'complete') {
      others.push(backup);
      continue;
    }
    const isWhole = (): boolean => objectsOf(backup.manifest).every((one) => isListed(stored, one));
    // It may have finished after the listing.
    if (!isWhole()) stored = await target.objects();
    complete.push({ ...originOf(backup.manifest), isWhole: isWhole() });
  }
  const all = seriesOf(complete);
  const chosen = all.filter((series) => cluster === undefined || series.at(-1)?.cluster === cluster);
  const clusters = all.map((series) => series.at(-1)?.cluster).join(', ');
  if (cluster !== undefined && chosen.length === 0)
    throw new Error(`no series of backups ends with the cluster ${cluster}; the target has ${clusters || 'none'}`);
  const laterThan = (id: string, series = complete): number =>
    series.filter((one) => one.isWhole && one.id > id).length;
  const expired = [
    ...chosen.flatMap((series) => series.filter(({ id }) => laterThan(id, series) >= keep)),
    ...others.filter(({ id, state }) => state === 'damaged' && cluster === undefined && laterThan(id) >= keep),
  ].map(({ id }) => id);
  const abandoned = others.filter(({ id, state }) => state === 'unfinished' && (unfinished || laterThan(id) > 0));
  const notes = complete.flatMap(({ id, isWhole }) =>
    isWhole || expired.includes(id) ? [] : `backup ${id} lacks objects or has archived ones, so it does not count`,
  );
  if (chosen.length > 1) notes.push(`each of the clusters ${clusters} keeps its own backups`);
  return { expired, abandoned: abandoned.map(({ id }) => id), notes };
}

/** @param pretended for a dry run, the backups that count as removed. */
async function collect(target: Target, { progress, signal }: LocalRun, pretended: readonly string[] | null) {
  const garbage = await target.objects();
  const seen = new Set(pretended);
  /** Returns a backup whose needs are unknown, if there is one. */
  const spareNeeded = async (): Promise<Listed | undefined> => {
    // One listing can miss a backup whose manifest replaces its marker meanwhile.
    for (const id of [...(await target.ids()), ...(await target.ids())]) {
      if (seen.has(id)) continue;
      seen.add(id);
      const backup = await target.describe(id);
      if (backup.state !== 'complete') return backup;
      for (const object of objectsOf(backup.manifest)) garbage.delete(nameOf(object));
    }
    return undefined;
  };
  let obstacle = await spareNeeded();
  const startedAt = Date.now();
  if (pretended === null) await target.removeListsBefore(startedAt - 2 * DELETING_MS_MAX);
  if (pretended === null && obstacle === undefined && garbage.size > 0) {
    const removeList = await target.condemn([...garbage.keys()], startedAt);
    obstacle = await spareNeeded();
    progress.begin('deleting', garbage.size);
    await inParallel(obstacle === undefined ? [...garbage.keys()] : [], signal, async (name) => {
      if (Date.now() - startedAt > DELETING_MS_MAX) throw new Error('the prune took too long; repeat it');
      await target.deleteObject(name);
      progress.done++;
    });
    await removeList();
  }
  return { freedBytes: obstacle === undefined ? sizeOf([...garbage.values()]) : 0, obstacle };
}
