/** Reads journal files one window at a time, both at startup and to replay them to a restarted partition. */
import type { ArenaRef, Context } from '../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../runtime/ports.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import { JOURNAL_FOLDER } from '../../src/core/log/format/paths.ts';
import {
  type FileReport,
  FileScan,
  type FoundGroup,
  type GroupReport,
  reportGroup,
  WINDOW_BYTES,
  WINDOW_BYTES_MIN,
} from '../../src/core/log/journal/scan.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

/** Receives the write groups of one window. Calling `next` releases the window; `next(false)` also ends the scan. */
type TakeWindow = (groups: readonly FoundGroup[], arenaRef: ArenaRef, next: (proceed?: boolean) => void) => void;

export class JournalScanner {
  readonly #context: Context<Continuation>;
  readonly #crc32c: Crc32c;

  constructor(context: Context<Continuation>, crc32c: Crc32c) {
    this.#context = context;
    this.#crc32c = crc32c;
  }

  /** Summarizes the write groups of a file. Stops early if `skip` returns true for the first group. */
  report(
    name: string,
    sequence: number,
    skip: (first: GroupReport & { readonly shard: number; readonly shards: number }) => boolean,
    done: (report: FileReport) => void,
  ): void {
    const groups: GroupReport[] = [];
    let shard = 0;
    let shards = 0;
    let skipped = false;
    const take: TakeWindow = (found, _arenaRef, next) => {
      for (const group of found) {
        const report = reportGroup(group);
        shard = group.header.shard;
        shards = group.header.shards;
        skipped ||= groups.length === 0 && skip({ ...report, shard, shards });
        groups.push(report);
      }
      next(!skipped);
    };
    const scan = new FileScan(sequence, this.#crc32c);
    const report = (): void => done({ name, sequence, shard, shards, groups, unfinished: scan.unfinished });
    // A missing file was deleted by a shard that started earlier. That is safe: files that this shard needs are kept
    // until it releases them.
    this.scan(name, scan, take, report, report);
  }

  /**
   * Scans a whole file. Throws on disk errors so that the supervisor retries.
   * @param onMissing called if the file is missing; without it, a missing file is an error.
   * @param direct false for a file whose fsync has failed, because only the page cache may have its groups.
   */
  scan(
    name: string,
    scan: FileScan,
    take: TakeWindow,
    done: () => void,
    onMissing: (() => void) | null = null,
    direct = true,
  ): void {
    const path = `${JOURNAL_FOLDER}/${name}`;
    this.#context.disk.open(path, { mode: 'read', direct }, (error, file) =>
      resume(() => {
        if (error?.code === 'ENOENT' && onMissing !== null) onMissing();
        else this.#scanAndClose(expect(error, file, path), scan, take, done);
      }),
    );
  }

  #scanAndClose(file: DiskFile, scan: FileScan, take: TakeWindow, done: () => void): void {
    const { disk } = this.#context;
    const close = (): void => disk.close(file, () => resume(done));
    disk.size(file, (error, size) =>
      resume(() => this.#windows(file, expect(error, size, file.path), scan, 0, take, close)),
    );
  }

  #windows(file: DiskFile, size: number, scan: FileScan, position: number, take: TakeWindow, done: () => void): void {
    // The partitions need memory for what is in the window before it can be released.
    const arenaRef = this.#context.allocate(WINDOW_BYTES, 2 * WINDOW_BYTES) ?? this.#context.allocate(WINDOW_BYTES_MIN);
    if (arenaRef === null) {
      this.#context.whenAllocatable(resume(() => this.#windows(file, size, scan, position, take, done)));
      return;
    }
    this.#context.disk.read(file, arenaRef.bytes, position, (error, count) =>
      resume(() => {
        const length = expect(error, count, file.path);
        const window = arenaRef.bytes.subarray(0, length);
        // Another shard may have truncated the file's torn tail after we read its size.
        const whole = position + length >= size || length < arenaRef.bytes.length;
        const found = scan.scan(window, position, whole);
        take(found.groups, arenaRef, (proceed = true) => {
          arenaRef.release();
          if (found.ended || !proceed) done();
          else this.#windows(file, size, scan, found.next, take, done);
        });
      }),
    );
  }
}

function expect<T>(error: DiskError | null, value: T | undefined, path: string): T {
  if (error !== null || value === undefined) throw new Error(`${path}: ${error?.message ?? 'no result'}`);
  return value;
}
