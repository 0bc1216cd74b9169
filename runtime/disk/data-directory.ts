/**
 * Creates, locks and validates a node's data folder. `node.json` records its cluster, node id and format version. A
 * directory that belongs to another node or application is rejected without changing its data.
 */
import * as fs from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { crc32 } from 'node:zlib';
import { checkedText, readChecked } from '../../src/base/checked-text.ts';
import { FOLDER_FORMAT, STARTED_FORMAT } from '../../src/model/features.ts';
import type { Clock, Random } from '../ports.ts';
import { isFull, isVolumeFailure } from './disk-error.ts';
import { type FolderLock, isLockName, takeLock } from './lock.ts';
import type { LockHolder } from './timed-lock.ts';
import type { WriteFence } from './write-fence.ts';

/** Present in the folder of a cluster node. */
export const CLUSTER_FILE = 'cluster.json';

/** The contents of node.json. */
export interface FolderIdentity {
  readonly format: number;
  readonly clusterId: string;
  readonly nodeId: number;
  /** ISO 8601. */
  readonly created: string;
}
export interface DataFolder {
  /** Absolute path. */
  readonly path: string;
  readonly identity: FolderIdentity;
  /** A 31-bit number that increases each time the directory is opened, even if the clock was set back. */
  readonly opening: number;
  /** Resolves if this process loses its lock on the directory. The node must then stop. */
  readonly lost: Promise<Error>;
  release(): Promise<void>;
}

export type FolderRefusal =
  | 'LOCKED'
  | 'NEWER_FORMAT'
  | 'OTHER_NODE'
  | 'OTHER_CLUSTER'
  | 'NOT_OURS'
  | 'UNREADABLE'
  | 'UNUSABLE'
  | 'UNLOCKABLE'
  | 'DISK_FULL'
  | 'VOLUME_FAILED';
/** The data folder cannot be opened. The message gives the cause and the remedy. */
export class FolderError extends Error {
  override readonly name = 'FolderError';
  readonly code: FolderRefusal;
  constructor(code: FolderRefusal, message: string) {
    super(message);
    this.code = code;
  }
}

export const volumeFailed = (folder: string, cause: Error): FolderError =>
  new FolderError(
    'VOLUME_FAILED',
    `the volume of ${folder} has failed (${cause.message}). Check its disk, mount it again for writing, and start the node.`,
  );

/** Gives the remedy for a failed or full volume, and returns any other error unchanged. */
export function explainDiskError<Thrown>(folder: string, error: Thrown): Thrown | FolderError {
  if (isVolumeFailure(error)) return volumeFailed(folder, error as Error);
  if (!isFull(error)) return error;
  return new FolderError(
    'DISK_FULL',
    `the disk of ${folder} is full (${(error as Error).message}). Free space on it; a few MiB are enough.`,
  );
}

const IDENTITY_FILE = 'node.json';
const OPENING_FILE = 'opening.json';
/** Opening numbers count seconds from this date, which fit in 31 bits until 2088. */
const OPENINGS_FROM_MS = Date.UTC(2020, 0, 1);
const OPENING_MAX = 0x7fff_ffff;
const FOLDER_MODE = 0o750;
const FILE_MODE = 0o640;

/**
 * Opens and locks the data folder, creating it if necessary.
 * @param fence permits writes for as long as this process holds the directory's timed lock.
 * @throws FolderError if the directory is in use, belongs to another node, or is not readable and writable.
 */
export async function openFolder(
  path: string,
  { nodeId }: Pick<FolderIdentity, 'nodeId'>,
  ports: { readonly clock: Clock; readonly random: Random },
  fence?: WriteFence,
): Promise<DataFolder> {
  const full = resolve(path);
  ensureAccessible(full);
  // Check before creating any file, in case the path is an unrelated directory.
  rejectUnrelatedFiles(full);
  rejectInaccessibleFiles(full);
  const lock = await lockFolder(full, ports, fence);
  try {
    const found = readIdentity(full);
    if (found !== null) checkOwner(full, found, nodeId);
    const identity = found ?? createIdentity(full, nodeId, ports);
    const opening = numberOpening(full, ports.clock);
    const lost = lock.lost.then(
      () =>
        new FolderError(
          'LOCKED',
          `lost the lease on ${full}: another node took the folder over, or its lease file was deleted`,
        ),
    );
    return { path: full, identity, opening, lost, release: () => lock.release() };
  } catch (error) {
    await lock.release();
    throw error;
  }
}

/** Creates the directory if it is missing, and checks its permissions. */
function ensureAccessible(folder: string): void {
  try {
    makeFolder(folder);
    // Without this check, a permission problem would be reported as a file system that does not support locking.
    fs.accessSync(folder, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK);
  } catch (error) {
    // A new folder on a read-only file system is a wrong path, and no failure.
    const isMisplaced =
      (error as NodeJS.ErrnoException).code === 'EROFS' && !fs.existsSync(join(folder, IDENTITY_FILE));
    if (isFull(error) || (isVolumeFailure(error) && !isMisplaced)) throw explainDiskError(folder, error);
    throw new FolderError(
      'UNUSABLE',
      `${folder} cannot be used (${(error as Error).message}). Choose a folder that the broker's user may read and write.`,
    );
  }
}

/** Also creates the parents. Node's recursive mkdir loops forever on paths such as those under /proc. */
function makeFolder(folder: string): void {
  if (!fs.existsSync(dirname(folder))) makeFolder(dirname(folder));
  try {
    fs.mkdirSync(folder, { mode: FOLDER_MODE });
  } catch (error) {
    if (!fs.statSync(folder, { throwIfNoEntry: false })?.isDirectory()) throw error;
  }
}

function rejectUnrelatedFiles(folder: string): void {
  const names = fs.readdirSync(folder);
  if (names.includes(IDENTITY_FILE)) return;
  const unrelated = names.find((name) => !isLockName(name) && name !== `${IDENTITY_FILE}.new` && name !== 'lost+found');
  if (unrelated === undefined) return;
  throw new FolderError(
    'NOT_OURS',
    `${folder} is not a data folder: it contains ${JSON.stringify(unrelated)} but no ${IDENTITY_FILE}. Choose an empty or new folder.`,
  );
}

/**
 * Detects files left by another user, typically after a run or a restore as root. An inaccessible lock socket would
 * otherwise be mistaken for a running node.
 */
function rejectInaccessibleFiles(folder: string): void {
  for (const name of fs.readdirSync(folder)) {
    if (name !== IDENTITY_FILE && !isLockName(name)) continue;
    try {
      fs.accessSync(join(folder, name), fs.constants.R_OK | fs.constants.W_OK);
    } catch (error) {
      // Another starting node has just removed the file.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') continue;
      if (isVolumeFailure(error)) throw volumeFailed(folder, error as Error);
      const user = process.getuid?.() ?? 'USER';
      throw new FolderError(
        'UNUSABLE',
        `${join(folder, name)} belongs to another user, who started a node or restored a backup here. Stop that node if it is running, then change the owner: chown -R ${user} ${folder}`,
      );
    }
  }
}

async function lockFolder(
  folder: string,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  fence?: WriteFence,
): Promise<FolderLock> {
  const self: LockHolder = { pid: process.pid, startedAt: new Date(clock.now()).toISOString() };
  const token = Buffer.from(random.bytes(8)).toString('hex');
  const result = await takeLock(folder, self, token, fence).catch((error: Error) => {
    if (isFull(error) || isVolumeFailure(error)) throw explainDiskError(folder, error);
    throw new FolderError(
      'UNLOCKABLE',
      `${folder} cannot be locked (${error.message}). It needs a file system with local sockets and hard links.`,
    );
  });
  if ('lock' in result) return result.lock;
  const { heldBy } = result;
  const host = heldBy?.host === undefined ? '' : ` on ${heldBy.host}`;
  const holder =
    heldBy === null ? 'an unidentified process' : `process ${heldBy.pid}${host}, started ${heldBy.startedAt}`;
  throw new FolderError('LOCKED', `${folder} is in use by ${holder}. Stop that node, or choose another data folder.`);
}

function readIdentity(folder: string): FolderIdentity | null {
  const path = join(folder, IDENTITY_FILE);
  if (!fs.existsSync(path)) return null;
  const text = fs.readFileSync(path, 'utf8');
  const { value, wrong } = readChecked(text, crc32);
  const { format, clusterId, nodeId, created } = value as Partial<Record<keyof FolderIdentity, unknown>>;
  if (typeof format === 'number' && format > FOLDER_FORMAT) throw newerFormat(folder, format);
  if (wrong !== null) throw new FolderError('UNREADABLE', `${path}: ${wrong}. Restore it from a backup.`);
  const valid =
    typeof format === 'number' &&
    Number.isInteger(format) &&
    format >= 1 &&
    typeof clusterId === 'string' &&
    clusterId !== '' &&
    Number.isSafeInteger(nodeId) &&
    typeof created === 'string';
  if (!valid) throw new FolderError('UNREADABLE', `${path} has a missing or invalid field. Restore it from a backup.`);
  return { format, clusterId, nodeId: nodeId as number, created };
}

function newerFormat(folder: string, format: number): FolderError {
  return new FolderError(
    'NEWER_FORMAT',
    `${folder} is in format ${format}; this version reads formats up to ${FOLDER_FORMAT}. Start a newer version.`,
  );
}

function checkOwner(folder: string, found: FolderIdentity, nodeId: number): void {
  if (found.nodeId !== nodeId)
    throw new FolderError(
      'OTHER_NODE',
      `${folder} belongs to node ${found.nodeId}, but this is node ${nodeId}. Use this node's own folder.`,
    );
}

/** Writes node.json durably, before any data is stored under this identity. */
function createIdentity(
  folder: string,
  nodeId: number,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): FolderIdentity {
  const identity: FolderIdentity = {
    format: STARTED_FORMAT,
    clusterId: Buffer.from(random.bytes(16)).toString('base64url'),
    nodeId,
    created: new Date(clock.now()).toISOString(),
  };
  replaceFileDurably(folder, IDENTITY_FILE, checkedText({ ...identity }, crc32));
  return identity;
}

/** Makes the releases that lack this format refuse the folder. Call it before writing any data. */
export function raiseFormat({ path, identity }: DataFolder): void {
  if (identity.format < STARTED_FORMAT)
    replaceFileDurably(path, IDENTITY_FILE, checkedText({ ...identity, format: STARTED_FORMAT }, crc32));
}

/** The identity file in the highest format, which a shard writes when the data needs it. Undefined if the folder has it. */
export function raisedIdentity({ identity }: DataFolder): { path: string; text: string } | undefined {
  const text = checkedText({ ...identity, format: FOLDER_FORMAT }, crc32);
  return identity.format < FOLDER_FORMAT ? { path: IDENTITY_FILE, text } : undefined;
}

export function replaceFileDurably(folder: string, name: string, content: string | Uint8Array): void {
  const path = join(folder, name);
  fs.writeFileSync(`${path}.new`, content, { mode: FILE_MODE, flush: true });
  fs.renameSync(`${path}.new`, path);
  syncFolder(folder);
}

/**
 * Returns the greater of the current time in seconds and the previous number plus one. The file is not synced: if a
 * power loss or a full disk loses it, the next start relies on the clock alone.
 */
function numberOpening(folder: string, clock: Clock): number {
  const path = join(folder, OPENING_FILE);
  const seconds = Math.floor((clock.now() - OPENINGS_FROM_MS) / 1_000);
  const opening = Math.min(Math.max(seconds, lastOpening(path) + 1), OPENING_MAX);
  try {
    fs.writeFileSync(`${path}.new`, checkedText({ opening }, crc32), { mode: FILE_MODE });
    fs.renameSync(`${path}.new`, path);
  } catch {
    // A full disk must not prevent startup.
    fs.rmSync(`${path}.new`, { force: true });
  }
  return opening;
}

function lastOpening(path: string): number {
  try {
    const { value, wrong } = readChecked(fs.readFileSync(path, 'utf8'), crc32);
    return wrong === null && typeof value.opening === 'number' ? value.opening : 0;
  } catch {
    return 0;
  }
}

export function syncFolder(folder: string): void {
  if (process.platform === 'win32') return;
  const descriptor = fs.openSync(folder, fs.constants.O_RDONLY);
  fs.fsyncSync(descriptor);
  fs.closeSync(descriptor);
}
