/** Tells the backups of different clusters in one target apart, so that neither is taken for the other's newest. */
import { groupBy } from '../base/collections.ts';
import type { Manifest } from './manifest.ts';

export type Origin = Pick<Manifest, 'id' | 'cluster' | 'restoredFrom' | 'topics'>;

/** Without the logs, which are too large to keep for every backup. */
export const originOf = ({ logs: _, ...origin }: Manifest): Origin => origin;

/**
 * Groups backups by cluster, and keeps their order. A cluster that was restored from another's last backup continues
 * that one's series.
 * @param backups oldest first.
 */
export function seriesOf<T extends Origin>(backups: readonly T[]): T[][] {
  const newest = new Map(backups.map((backup) => [backup.cluster, backup]));
  const heirs = new Map([...newest.values()].map((backup) => [backup.restoredFrom, backup]));
  const lastOf = (backup: T): T => {
    const heir = heirs.get(backup.id);
    return heir !== undefined && heir.id > backup.id ? lastOf(heir) : backup;
  };
  const series = groupBy(backups, (backup) => lastOf(newest.get(backup.cluster) as T));
  return [...series.values()];
}
