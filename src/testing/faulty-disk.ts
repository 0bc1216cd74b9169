/** Makes a real disk slow, hung or full. */
import type { Disk, DiskError, Done } from '../../runtime/ports.ts';
import { MIB } from '../model/limits.ts';
import type { InjectedFaults } from './injected-faults.ts';

const HUNG_POLL_MS = 20;
const NEARLY_FULL_BYTES = 64 * MIB;
const NO_SPACE: DiskError = { code: 'ENOSPC', message: 'no space left on device' };

/** Changes the disk in place. Every operation reads the current faults. */
export function injectInto(disk: Disk, faults: () => InjectedFaults): Disk {
  const { write, sync, replace, space } = disk;
  const run = (start: (done: Done) => void, done: Done): void =>
    start((error) => {
      const complete = (): void => (faults().diskHung ? void setTimeout(complete, HUNG_POLL_MS) : done(error));
      if (faults().diskDelayMs === 0) complete();
      else setTimeout(complete, faults().diskDelayMs);
    });
  const grow = (start: (done: Done) => void, done: Done): void =>
    run(faults().diskFull ? (fail) => setImmediate(fail, NO_SPACE) : start, done);

  disk.write = (file, views, position, done) => grow((next) => write.call(disk, file, views, position, next), done);
  disk.replace = (path, bytes, done) => grow((next) => replace.call(disk, path, bytes, next), done);
  disk.sync = (file, done) => run((next) => sync.call(disk, file, next), done);
  disk.space = (done) =>
    space.call(disk, (error, found) => {
      const { diskFull, diskNearlyFull } = faults();
      const isLow = found !== undefined && (diskFull || diskNearlyFull);
      done(error, isLow ? { ...found, freeBytes: diskFull ? 0 : NEARLY_FULL_BYTES } : found);
    });
  return disk;
}
