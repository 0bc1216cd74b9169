/** Reads the directories of this shard's packs, and of those written with a different shard count. Disk errors throw. */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import { directoryBytes, PackDirectory } from '../../../src/core/log/format/pack.ts';
import {
  directoryCopyPath,
  JOURNAL_FOLDER,
  PACK_COPIES_FOLDER,
  parsePackName,
  parseUnfinishedPack,
} from '../../../src/core/log/format/paths.ts';
import type { Pack } from '../../../src/core/log/journal/pack-set.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

export interface PacksStart {
  readonly packs: readonly Pack[];
  readonly nextSequence: number;
}

/** @param names the files in the journal's folder. */
export function readPacks(
  context: Context<Continuation>,
  names: readonly string[],
  crc32c: Crc32c,
  done: (start: PacksStart) => void,
): void {
  context.disk.list(PACK_COPIES_FOLDER, (error, copies = []) =>
    resume(() => {
      if (error !== null && error.code !== 'ENOENT') fail(error);
      readNamed(context, [...new Set([...names, ...copies.map(({ name }) => name)])], crc32c, done);
    }),
  );
}

function readNamed(
  context: Context<Continuation>,
  names: readonly string[],
  crc32c: Crc32c,
  done: (start: PacksStart) => void,
): void {
  const { disk, shard, shards } = context;
  for (const name of names) {
    const writer = parseUnfinishedPack(name);
    if (writer !== null && writer % shards === shard) disk.remove(`${JOURNAL_FOLDER}/${name}`, IGNORE_RESULT);
  }
  const all = names.flatMap((name) => {
    const parsed = parsePackName(name);
    return parsed === null ? [] : [{ name, ...parsed }];
  });
  const nextSequence = 1 + Math.max(0, ...all.map(({ sequence }) => sequence));
  const left = all.filter((pack) => pack.shards !== shards || pack.shard === shard);
  left.sort((a, b) => a.sequence - b.sequence);
  const packs: Pack[] = [];
  const readNext = (): void => {
    const next = left.shift();
    if (next === undefined) {
      done({ packs, nextSequence });
      return;
    }
    const { name, rows } = next;
    readDirectory(context, name, rows, crc32c, (found) => {
      if (found !== null) packs.push({ name, ...found, isShared: next.shards !== shards });
      readNext();
    });
  };
  // After a crash, the name of the last pack may not be durable yet.
  if (left.length === 0) readNext();
  else disk.syncFolder(JOURNAL_FOLDER, (error) => resume(() => (error === null ? readNext() : fail(error))));
}

function readDirectory(
  { disk, log }: Context<Continuation>,
  name: string,
  rows: number,
  crc32c: Crc32c,
  done: (found: Pick<Pack, 'directory' | 'bytes'> | null) => void,
): void {
  const path = `${JOURNAL_FOLDER}/${name}`;
  const length = directoryBytes(rows);
  const readOutside = (bytes: number, problem: string, otherwise: () => void): void =>
    disk.readAll(directoryCopyPath(name), (error, copy) =>
      resume(() => {
        if (error !== null && error.code !== 'ENOENT') fail(error);
        const directory = copy === undefined ? null : PackDirectory.decode(copy.slice(), rows, crc32c);
        if (directory === null) otherwise();
        else {
          log.error({ file: path }, `${problem}; the records that it lacks are damaged`);
          done({ directory, bytes });
        }
      }),
    );
  const setAside = (): void => {
    log.error({ file: path }, 'both directories of a pack are damaged; renaming it for inspection');
    disk.rename(path, `${path}.damaged`, () => resume(() => done(null)));
  };
  const readCopy = (file: DiskFile, bytes: number, [position, ...others]: readonly number[]): void => {
    if (position === undefined || position < 0) {
      disk.close(file, () => resume(() => readOutside(bytes, 'the end of a pack is corrupt or cut off', setAside)));
      return;
    }
    const copy = new Uint8Array(length);
    disk.read(file, copy, position, (error) =>
      resume(() => {
        if (error !== null) fail(error);
        const directory = PackDirectory.decode(copy, rows, crc32c);
        if (directory === null) readCopy(file, bytes, others);
        else disk.close(file, () => resume(() => done({ directory, bytes })));
      }),
    );
  };
  const measure = (file: DiskFile): void =>
    disk.size(file, (error, bytes) =>
      resume(() => readCopy(file, bytes ?? fail(error), [(bytes ?? 0) - length, (bytes ?? 0) - 2 * length])),
    );
  // A missing pack without a copy was merged and deleted, or renamed, by a shard that started earlier.
  disk.open(path, { mode: 'read' }, (error, file) =>
    resume(() =>
      error?.code === 'ENOENT' ? readOutside(0, 'a pack is missing', () => done(null)) : measure(file ?? fail(error)),
    ),
  );
}

function fail(error: DiskError | null): never {
  throw new Error(`failed to read the packs: ${error?.message ?? 'no result'}`);
}
