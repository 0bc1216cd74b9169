/**
 * Lets a deletion be recorded on a disk that has no space at all. Such a write deletes a reserve file when it fails, and is
 * repeated at once, before another program or a flush takes the space. src/node/reserves.ts writes the files.
 */
import type { Context } from '../runtime/actor.ts';
import type { DiskError } from '../runtime/ports.ts';
import { DELETION_RESERVES, RESERVES_FOLDER } from '../src/core/log/format/paths.ts';
import { type Continuation, resume } from './messaging/continuation.ts';

type OnDisk = (error: DiskError | null) => void;

/** Which reserves a write may delete. A flush can need any amount, so it leaves some for the deletion of a topic. */
export type ReserveShare = keyof typeof COUNT_BY_SHARE;
const COUNT_BY_SHARE = { none: 0, flush: DELETION_RESERVES.length - 4, all: DELETION_RESERVES.length };

/**
 * Runs `write`, and repeats it while it fails for lack of space and a reserve of its share is left.
 * Do not pass an fsync: after a failed one, a second can succeed without the data.
 */
export function withReserves(
  { disk }: Pick<Context<Continuation>, 'disk'>,
  write: (done: OnDisk) => void,
  done: OnDisk,
  share = (): ReserveShare => 'all',
): void {
  const attempt = (next: number): void =>
    write((error) => (error?.code === 'ENOSPC' ? release(next, error) : done(error)));
  const release = (index: number, error: DiskError): void => {
    const path = DELETION_RESERVES[index];
    if (path === undefined || index >= COUNT_BY_SHARE[share()]) done(error);
    else
      disk.remove(path, (failure) =>
        resume(() => {
          if (failure !== null) release(index + 1, error);
          // The blocks are free only once the deletion is durable.
          else disk.syncFolder(RESERVES_FOLDER, () => resume(() => attempt(index + 1)));
        }),
      );
  };
  attempt(0);
}
