/**
 * Rewrites a file range and fsyncs it during recovery. After a failed fsync, data can be readable from the page cache
 * without being on disk, and another fsync would still succeed; only writing it again makes it durable. Throws on
 * errors so that the supervisor retries.
 *
 * A file system that copies on write needs space even for that. When it has none, a read past the cache has to prove
 * that the disk already has the data.
 */
import type { ArenaRef, Context } from '../runtime/actor.ts';
import type { DiskError, DiskFile } from '../runtime/ports.ts';
import { ceilBlock, floorBlock } from '../src/core/log/partition/chunk.ts';
import { MIB } from '../src/model/limits.ts';
import { type Continuation, resume } from './messaging/continuation.ts';

const PIECE_BYTES = MIB;

export interface FilePart {
  readonly path: string;
  readonly direct: boolean;
  readonly from: number;
  /** Exclusive; `Infinity` means the end of the file. */
  readonly to: number;
  /** Patches the bytes read from position `at` before they are written back. */
  readonly amend?: (bytes: Uint8Array, at: number) => void;
}

export function rewrite(context: Context<Continuation>, part: FilePart, done: () => void): void {
  const { disk } = context;
  disk.open(part.path, { mode: 'write', direct: part.direct }, (error, file) =>
    resume(() => {
      if (file === undefined) throw failure(part.path, error);
      const finish = (): void =>
        disk.sync(file, (problem) =>
          resume(() => {
            if (problem !== null) throw failure(part.path, problem);
            disk.close(file, () => resume(done));
          }),
        );
      if (part.from >= part.to) finish();
      else
        withArenaRef(context, (arenaRef) =>
          pieces({ context, file, arenaRef, part }, floorBlock(part.from), part.to, finish),
        );
    }),
  );
}

function withArenaRef(context: Context<Continuation>, run: (arenaRef: ArenaRef) => void): void {
  const arenaRef = context.allocate(PIECE_BYTES);
  if (arenaRef !== null) run(arenaRef);
  else context.whenAllocatable(resume(() => withArenaRef(context, run)));
}

interface Rewriting {
  readonly context: Context<Continuation>;
  readonly file: DiskFile;
  readonly arenaRef: ArenaRef;
  readonly part: FilePart;
}

function pieces(rewriting: Rewriting, at: number, to: number, done: () => void): void {
  const { context, file, arenaRef, part } = rewriting;
  const wanted = Math.min(PIECE_BYTES, ceilBlock(Math.min(to - at, PIECE_BYTES)));
  const end = (): void => {
    arenaRef.release();
    done();
  };
  if (wanted <= 0) {
    end();
    return;
  }
  context.disk.read(file, arenaRef.bytes.subarray(0, wanted), at, (error, count) =>
    resume(() => {
      if (error !== null || count === undefined) throw failure(file.path, error);
      const length = file.direct ? floorBlock(count) : count;
      if (length === 0) {
        end();
        return;
      }
      const bytes = arenaRef.bytes.subarray(0, length);
      part.amend?.(bytes, at);
      const next = (): void => pieces(rewriting, at + length, length < wanted ? at + length : to, done);
      context.disk.write(file, [bytes], at, (problem) =>
        resume(() => {
          if (problem === null) next();
          else if (problem.code === 'ENOSPC')
            verify(rewriting, bytes.slice(0, Math.min(length, to - at)), at, problem, next);
          else throw failure(file.path, problem);
        }),
      );
    }),
  );
}

/** Throws `refusal` unless a direct read finds the bytes on the disk. */
function verify(
  { context, arenaRef, part }: Rewriting,
  expected: Uint8Array,
  at: number,
  refusal: DiskError,
  done: () => void,
): void {
  const { disk } = context;
  disk.open(part.path, { mode: 'read', direct: true }, (error, file) =>
    resume(() => {
      if (file === undefined) throw failure(part.path, error);
      disk.read(file, arenaRef.bytes.subarray(0, ceilBlock(expected.length)), at, (_problem, count = 0) =>
        resume(() => {
          const isStored = count >= expected.length && expected.every((byte, index) => byte === arenaRef.bytes[index]);
          if (!isStored) throw failure(part.path, refusal);
          disk.close(file, () => resume(done));
        }),
      );
    }),
  );
}

function failure(path: string, error: DiskError | null): Error {
  return new Error(`failed to rewrite ${path}: ${error?.message ?? 'no result'}`);
}
