/**
 * The data folder lock. The holder listens on a Unix socket in the directory and identifies itself to any process
 * that connects. The OS closes the socket when the holder dies, so a restart is immediate. A socket cannot be reached
 * through another mount or host; the timed lock in timed-lock.ts covers those cases.
 *
 * Locks are numbered `lock.1`, `lock.2`, … and the highest is current. If its holder is dead, a contender creates a
 * timed lock and hard-links its listening socket to the next number, which only one contender can do. It holds the lock
 * unless a higher number has appeared. The highest lock file is never removed, so numbers are never reused.
 */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { connect, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isTimedLockName, type LockHolder, remoteHolder, TimedLock } from './timed-lock.ts';
import { deadlineAfter, WriteFence } from './write-fence.ts';

export interface FolderLock {
  /** Resolves if the timed lock is revoked while the lock is held. */
  readonly lost: Promise<void>;
  release(): Promise<void>;
}
export type LockResult = { readonly lock: FolderLock } | { readonly heldBy: LockHolder | null };

/** Timeout for the holder's response. An unresponsive holder, such as a paused process, still holds the lock. */
const RESPONSE_TIMEOUT_MS = 5_000;
/** A contender's socket file is only cleaned up when it is older than this. */
const STARTING_MS_MAX = 60_000;
/** Maximum Unix socket path length. macOS has the shortest `sun_path`. */
const SOCKET_PATH_BYTES_MAX = 103;
const LOCK_NAME = /^lock\.(\d{1,15})$/;
const STARTER_NAME = /^starting\.[0-9a-f]+$/;

/**
 * Locks `folder`, which must exist, or returns its current holder (null if unidentified).
 * @param token a hex string that is unique to this attempt.
 * @param fence kept valid for as long as the lock is held.
 */
export function takeLock(
  folder: string,
  self: LockHolder,
  token: string,
  fence = new WriteFence(),
): Promise<LockResult> {
  return process.platform === 'win32' ? takePipe(folder, self, fence) : takeSocket(folder, self, token, fence);
}

/** Returns the lock's holder without locking: `dead` if there is none, null if it cannot be identified. */
export async function lockHolder(folder: string): Promise<LockHolder | null | 'dead'> {
  if (process.platform === 'win32') return querySocket(pipeOf(folder));
  return findHolder(folder, highestLock(folder));
}

async function findHolder(folder: string, highest: number): Promise<LockHolder | null | 'dead'> {
  const local = highest === 0 ? 'dead' : await withSocketPath(folder, `lock.${highest}`, querySocket);
  return local === 'dead' ? remoteHolder(folder) : local;
}

async function takeSocket(folder: string, self: LockHolder, token: string, fence: WriteFence): Promise<LockResult> {
  const server = createHolderServer(self);
  const starter = `starting.${token}`;
  try {
    await withSocketPath(folder, starter, (path) => listen(server, path));
    const result = await acquire(folder, starter, () => new TimedLock(folder, self, token, fence));
    if ('heldBy' in result) {
      await close(server);
      return result;
    }
    const release = (): Promise<void> => {
      fence.revoke();
      result.release();
      return close(server);
    };
    return { lock: { lost: result.lost, release } };
  } catch (error) {
    await close(server);
    throw error;
  } finally {
    fs.rmSync(join(folder, starter), { force: true });
  }
}

/** Links `starter` to the next lock number, retrying lost races. Returns the new timed lock or the current holder. */
async function acquire(
  folder: string,
  starter: string,
  createTimedLock: () => TimedLock,
): Promise<TimedLock | { readonly heldBy: LockHolder | null }> {
  for (;;) {
    const highest = highestLock(folder);
    const heldBy = await findHolder(folder, highest);
    if (heldBy !== 'dead') return { heldBy };
    const timedLock = createTimedLock();
    try {
      if (claimNumber(folder, starter, highest + 1)) {
        await timedLock.activate();
        await removeStaleSockets(folder, highest + 1);
        return timedLock;
      }
    } catch (error) {
      timedLock.release();
      throw error;
    }
    timedLock.release();
  }
}

/** Returns false if another contender took this lock number or a higher one. */
function claimNumber(folder: string, starter: string, number: number): boolean {
  const name = `lock.${number}`;
  if (!tryLink(join(folder, starter), join(folder, name))) return false;
  const won = highestLock(folder) === number;
  fs.rmSync(join(folder, won ? starter : name), { force: true });
  return won;
}

/** Removes the lock and contender sockets of dead processes. */
async function removeStaleSockets(folder: string, mine: number): Promise<void> {
  const now = fs.statSync(join(folder, `lock.${mine}`)).ctimeMs;
  for (const name of fs.readdirSync(folder)) {
    const number = LOCK_NAME.exec(name)?.[1];
    const left = number === undefined ? isOldStarter(folder, name, now) : Number(number) < mine;
    if (left && (await withSocketPath(folder, name, querySocket)) === 'dead')
      fs.rmSync(join(folder, name), { force: true });
  }
}

/** A recent contender may be about to listen. Both times come from the file system, so clock skew does not matter. */
function isOldStarter(folder: string, name: string, nowMs: number): boolean {
  if (!STARTER_NAME.test(name)) return false;
  const stats = fs.statSync(join(folder, name), { throwIfNoEntry: false });
  return stats !== undefined && stats.ctimeMs < nowMs - STARTING_MS_MAX;
}

function highestLock(folder: string): number {
  let highest = 0;
  for (const name of fs.readdirSync(folder)) highest = Math.max(highest, Number(LOCK_NAME.exec(name)?.[1] ?? 0));
  return highest;
}

/** Returns false if another contender created `to` first. */
function tryLink(from: string, to: string): boolean {
  try {
    fs.linkSync(from, to);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

/** True for the files that locking creates in the data folder. */
export function isLockName(name: string): boolean {
  return LOCK_NAME.test(name) || STARTER_NAME.test(name) || isTimedLockName(name);
}

const fitsSocket = (path: string): boolean => Buffer.byteLength(path) <= SOCKET_PATH_BYTES_MAX;

/**
 * Calls `use` with a path to the socket `name` in `folder` that is short enough to bind or connect. A long path is
 * replaced with one through /proc/self/fd on Linux, and through a symbolic link elsewhere. The link is in a new folder
 * that other users cannot change. It exists only during the call, so a node that is killed later leaves nothing behind.
 */
async function withSocketPath<T>(folder: string, name: string, use: (path: string) => Promise<T>): Promise<T> {
  if (fitsSocket(join(folder, name))) return use(join(folder, name));
  if (process.platform === 'linux') {
    const descriptor = fs.openSync(folder, fs.constants.O_DIRECTORY);
    return use(`/proc/self/fd/${descriptor}/${name}`).finally(() => fs.closeSync(descriptor));
  }
  const temporary = fitsSocket(join(tmpdir(), 'callboard-XXXXXX', 'data', name)) ? tmpdir() : '/tmp';
  const parent = fs.mkdtempSync(join(temporary, 'callboard-'));
  const link = join(parent, 'data');
  try {
    fs.symlinkSync(fs.realpathSync(folder), link);
    return await use(join(link, name)).finally(() => fs.unlinkSync(link));
  } finally {
    fs.rmdirSync(parent);
  }
}

/** On Windows the lock is a named pipe, which only one process per host can create. It disappears with that process. */
async function takePipe(folder: string, self: LockHolder, fence: WriteFence): Promise<LockResult> {
  const path = pipeOf(folder);
  const server = createHolderServer(self);
  try {
    await listen(server, path);
    fence.extend(deadlineAfter(Number.POSITIVE_INFINITY));
    return { lock: { lost: new Promise(() => {}), release: () => close(server) } };
  } catch (error) {
    const held = await querySocket(path);
    if (held === 'dead') throw error;
    return { heldBy: held };
  }
}

function pipeOf(folder: string): string {
  const digest = createHash('sha256').update(fs.realpathSync.native(folder).toLowerCase()).digest('hex');
  return `\\\\.\\pipe\\callboard-${digest.slice(0, 32)}`;
}

function createHolderServer(self: LockHolder): Server {
  const text = JSON.stringify(self);
  const server = createServer((socket) => {
    // The client may disconnect before reading the response.
    socket.on('error', () => socket.destroy());
    socket.end(text, () => socket.destroy());
  });
  return server.unref();
}

function listen(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, () => {
      server.off('error', reject);
      // Accept fails when the process runs out of file descriptors, but the lock is still held.
      server.on('error', () => {});
      resolve();
    });
  });
}

function close(server: Server): Promise<void> {
  // The callback gets an error if the server never listened, which can be ignored.
  return new Promise((resolve) => server.close(() => resolve()));
}

/** Queries a lock socket. Returns `dead` if nothing listens, or null if the listener does not identify itself. */
function querySocket(path: string): Promise<LockHolder | null | 'dead'> {
  return new Promise((resolve) => {
    const socket = connect(path);
    let text = '';
    socket.setEncoding('utf8');
    socket.setTimeout(RESPONSE_TIMEOUT_MS, () => socket.destroy());
    socket.on('data', (piece: string) => {
      text = (text + piece).slice(0, 4_096);
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      // Other errors, such as a full backlog, do not prove that the holder is dead.
      if (error.code === 'ECONNREFUSED' || error.code === 'ENOENT') resolve('dead');
    });
    socket.on('close', () => resolve(parseHolder(text)));
  });
}

function parseHolder(text: string): LockHolder | null {
  const fields = /"pid":(\d+),"startedAt":"([0-9TZ:.-]+)"/.exec(text);
  return fields === null ? null : { pid: Number(fields[1]), startedAt: fields[2] as string };
}
