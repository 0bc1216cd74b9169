/**
 * Folders of partitions that the catalog does not know, though it gives numbers out in order: its last records were damaged, or the
 * data folder was put together from copies of different times. They are set aside, and not taken for those of deleted topics,
 * which are removed, nor for those of the next topic that is created.
 */
import type { Context } from '../../runtime/actor.ts';
import {
  PARTITIONS_FOLDER,
  parseOrphanName,
  parsePartitionName,
  partitionFolder,
  strayFolder,
} from '../../src/log/format/paths.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { type Continuation, resume } from '../continuation.ts';

/** Named in the log; the others are counted. */
const NAMED_MAX = 10;

/** @param done gets the partitions that are set aside, ascending, those of earlier starts too; most often none. */
export function setOrphansAside(
  { disk, log }: Context<Continuation>,
  nextPartition: number,
  done: (strays: readonly PartitionId[]) => void,
): void {
  disk.list(PARTITIONS_FOLDER, (_missing, entries = []) =>
    resume(() => {
      const beyond = (parse: (name: string) => PartitionId | null): PartitionId[] =>
        entries
          .map(({ name }) => parse(name))
          .filter((each) => each !== null && each >= nextPartition) as PartitionId[];
      const found = beyond(parsePartitionName);
      const strays = [...found, ...beyond(parseOrphanName)].sort((one, other) => one - other);
      if (found.length === 0) {
        done(strays);
        return;
      }
      log.error(
        { count: found.length, partitions: found.slice(0, NAMED_MAX), renamed: strayFolder('N') },
        'the catalog has lost its last records: partitions that it does not know were set aside, and are not served',
      );
      let left = found.length + 1;
      const renamed = (): Continuation =>
        resume(() => {
          left--;
          if (left === 1) disk.syncFolder(PARTITIONS_FOLDER, renamed);
          else if (left === 0) done(strays);
        });
      for (const partition of found) disk.rename(partitionFolder(partition), strayFolder(partition), renamed);
    }),
  );
}
