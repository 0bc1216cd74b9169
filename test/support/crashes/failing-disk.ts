/**
 * Disk fault injection, controlled across threads through shared memory: EIO on chosen operations, or ENOSPC beyond a
 * quota. A durable (O_DSYNC) write fails like an fsync, after its bytes were written.
 */
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { diskError } from '../../../runtime/disk/disk-error.ts';
import type { Disk, Done } from '../../../runtime/ports.ts';

const WORDS = 'callboard-failing-disk';
const NO_QUOTA = 0x7fff_ffff;
const KIB = 1024;
/** Indexes into the shared control array. */
const [FAILING, QUOTA_KIB, USED_KIB, FAILED] = [0, 1, 2, 3] as const;
const OPERATIONS = { write: 1, sync: 2, read: 4 } as const;
type Operation = keyof typeof OPERATIONS;

/** The test's handle for injecting faults. */
export class DiskFaultInjector {
  readonly #words = new Int32Array(new SharedArrayBuffer(4 * 4));

  /** Must run before the node starts, so that its threads inherit the shared memory. */
  constructor() {
    this.#words[QUOTA_KIB] = NO_QUOTA;
    setEnvironmentData(WORDS, this.#words.buffer);
  }

  /** Makes these operations return EIO. Call without arguments to clear the fault. */
  fail(...operations: Operation[]): void {
    Atomics.store(
      this.#words,
      FAILING,
      operations.reduce((mask, operation) => mask | OPERATIONS[operation], 0),
    );
  }

  /** Limits further file growth to `kib`; null removes the limit. */
  allow(kib: number | null): void {
    Atomics.store(this.#words, QUOTA_KIB, kib === null ? NO_QUOTA : Atomics.load(this.#words, USED_KIB) + kib);
  }

  /** Number of injected failures. */
  get failed(): number {
    return Atomics.load(this.#words, FAILED);
  }
}

/** Patches the disk in place, so that compound operations such as `replace` see the faults too. */
export function failingDisk(disk: Disk): Disk {
  const words = new Int32Array(getEnvironmentData(WORDS) as SharedArrayBuffer);
  const write = disk.write.bind(disk);
  const sync = disk.sync.bind(disk);
  const read = disk.read.bind(disk);
  const rename = disk.rename.bind(disk);
  const sizes = new Map<string, number>();
  const fails = (operation: Operation): boolean => (Atomics.load(words, FAILING) & OPERATIONS[operation]) !== 0;
  const refuse = (done: (error: ReturnType<typeof diskError>) => void, code: 'EIO' | 'ENOSPC', what: string): void => {
    Atomics.add(words, FAILED, 1);
    setImmediate(done, diskError(code, `${code}: injected by the test, ${what}`));
  };
  const grows = (path: string, end: number): boolean => {
    const kib = Math.ceil(Math.max(0, end - (sizes.get(path) ?? 0)) / KIB);
    if (Atomics.load(words, USED_KIB) + kib > Atomics.load(words, QUOTA_KIB)) return false;
    Atomics.add(words, USED_KIB, kib);
    sizes.set(path, Math.max(end, sizes.get(path) ?? 0));
    return true;
  };
  disk.write = (file, views, position, done) => {
    const end = views.reduce((sum, view) => sum + view.length, position);
    if (fails('write')) refuse(done, 'EIO', `write ${file.path}`);
    else if (!grows(file.path, end)) refuse(done, 'ENOSPC', `write ${file.path}`);
    else if (file.durable && fails('sync'))
      write(file, views, position, () => refuse(done, 'EIO', `durable write ${file.path}`));
    else write(file, views, position, done);
  };
  disk.sync = (file, done) => {
    if (fails('sync')) refuse(done, 'EIO', `sync ${file.path}`);
    else sync(file, done);
  };
  disk.read = (file, into, position, done) => {
    if (fails('read')) refuse(done, 'EIO', `read ${file.path}`);
    else read(file, into, position, done);
  };
  disk.rename = (from, to, done: Done) => {
    sizes.set(to, sizes.get(from) ?? 0);
    sizes.delete(from);
    rename(from, to, done);
  };
  return disk;
}
