/**
 * Rewrites a file range and fsyncs it during recovery. After a failed fsync, data can be readable from the page cache
 * without being on disk, and another fsync would still succeed; only writing it again makes it durable. Throws on
 * errors so that the supervisor retries.
 *
 * A file system that copies on write needs space even for that. When it has none, a read past the cache has to prove
 * that the disk already has the data.
 */
import type { Context } from '../runtime/actor.ts';
import type { DiskError, DiskFile } from '../runtime/ports.ts';
import { ceilBlock, floorBlock } from '../src/core/log/partition/chunk.ts';
import { MIB } from '../src/model/limits.ts';
import { type Continuation, resume } from './messaging/continuation.ts';
import { runTask, type Task, wait } from './messaging/task.ts';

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

export const rewrite = (context: Context<Continuation>, part: FilePart, done: () => void): void =>
  runTask(rewriteAndSync(context, part), done);

type Outcome<T> = [error: DiskError | null, value?: T];

const io = <T>(start: (done: (...outcome: Outcome<T>) => Continuation) => void): Task<Outcome<T>> =>
  wait((then) => start((...outcome) => resume(() => then(outcome))));

function* rewriteAndSync(context: Context<Continuation>, part: FilePart): Task {
  const { disk } = context;
  const [error, file] = yield* io<DiskFile>((done) =>
    disk.open(part.path, { mode: 'write', direct: part.direct }, done),
  );
  if (file === undefined) throw failure(part.path, error);
  if (part.from < part.to) {
    let arenaRef = context.allocate(PIECE_BYTES);
    for (; arenaRef === null; arenaRef = context.allocate(PIECE_BYTES))
      yield* wait((then) => context.whenAllocatable(resume(then)));
    yield* rewritePieces(context, file, part, arenaRef.bytes);
    arenaRef.release();
  }
  const [problem] = yield* io((done) => disk.sync(file, done));
  if (problem !== null) throw failure(part.path, problem);
  yield* io((done) => disk.close(file, done));
}

function* rewritePieces(context: Context<Continuation>, file: DiskFile, part: FilePart, buffer: Uint8Array): Task {
  const { disk } = context;
  for (let at = floorBlock(part.from); at < part.to; ) {
    const wanted = ceilBlock(Math.min(part.to - at, PIECE_BYTES));
    const [error, count] = yield* io<number>((done) => disk.read(file, buffer.subarray(0, wanted), at, done));
    if (error !== null || count === undefined) throw failure(file.path, error);
    const length = file.direct ? floorBlock(count) : count;
    if (length === 0) return;
    const bytes = buffer.subarray(0, length);
    part.amend?.(bytes, at);
    const [problem] = yield* io((done) => disk.write(file, [bytes], at, done));
    if (problem?.code === 'ENOSPC') {
      const expected = bytes.slice(0, Math.min(length, part.to - at));
      if (!(yield* isOnDisk(context, part.path, expected, at, buffer))) throw failure(part.path, problem);
    } else if (problem !== null) throw failure(file.path, problem);
    if (length < wanted) return;
    at += length;
  }
}

/** Whether a direct read finds the bytes. */
function* isOnDisk({ disk }: Context<Continuation>, path: string, bytes: Uint8Array, at: number, buffer: Uint8Array) {
  const [error, file] = yield* io<DiskFile>((done) => disk.open(path, { mode: 'read', direct: true }, done));
  if (file === undefined) throw failure(path, error);
  const into = buffer.subarray(0, ceilBlock(bytes.length));
  const [, count = 0] = yield* io<number>((done) => disk.read(file, into, at, done));
  const isStored = count >= bytes.length && bytes.every((byte, index) => byte === into[index]);
  yield* io((done) => disk.close(file, done));
  return isStored;
}

function failure(path: string, error: DiskError | null): Error {
  return new Error(`failed to rewrite ${path}: ${error?.message ?? 'no result'}`);
}
