/**
 * The data folder of a node: created on first use, locked, and told by `node.json` whose it is and in which format. Refuses
 * what is not this node's to open, by name, and touches nothing of it. What else lies inside is not its affair.
 */
import * as fs from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { crc32 } from 'node:zlib';
import { checkedText, readChecked } from '../../src/model/checked-text.ts';
import type { Clock, Random } from '../ports.ts';
import { type FolderLock, isLockName, type LockHolder, takeLock } from './lock.ts';

/** Rises when an older node could not read the folder any more. */
export const FOLDER_FORMAT = 1;

/** What node.json holds. */
export interface FolderIdentity {
  readonly format: number;
  readonly clusterId: string;
  readonly nodeId: number;
  /** ISO 8601. */
  readonly created: string;
}
export interface DataFolder {
  /** Absolute. */
  readonly path: string;
  readonly identity: FolderIdentity;
  /** Created by this call. */
  readonly fresh: boolean;
  /** Rises with every opening, whatever the clock says; fits into 31 bits. */
  readonly opening: number;
  release(): Promise<void>;
}
/** Whose folder is expected. Without `clusterId` any cluster's is right, and a new folder gets a new one. */
export interface FolderOwner {
  readonly nodeId: number;
  readonly clusterId?: string;
}

export type FolderRefusal =
  | 'LOCKED'
  | 'NEWER_FORMAT'
  | 'OTHER_NODE'
  | 'OTHER_CLUSTER'
  | 'NOT_OURS'
  | 'UNREADABLE'
  | 'UNUSABLE'
  | 'UNLOCKABLE';
/** Why a folder cannot be opened; the message says it whole, with what to do. */
export class FolderError extends Error {
  override readonly name = 'FolderError';
  readonly code: FolderRefusal;
  constructor(code: FolderRefusal, message: string) {
    super(message);
    this.code = code;
  }
}

const IDENTITY_FILE = 'node.json';
const OPENING_FILE = 'opening.json';
/** Openings are numbered by the seconds since then, which fit until 2088. */
const OPENINGS_FROM_MS = Date.UTC(2020, 0, 1);
const OPENING_MAX = 0x7fff_ffff;
const FOLDER_MODE = 0o750;
const FILE_MODE = 0o640;

/** @throws FolderError when the folder is in use, not this node's, or not to be read and written. */
export async function openFolder(
  path: string,
  owner: FolderOwner,
  world: { readonly clock: Clock; readonly random: Random },
): Promise<DataFolder> {
  const full = resolve(path);
  reachFolder(full);
  // Before anything is put there: the folder may be somebody's home.
  refuseStrange(full);
  refuseForeign(full);
  const lock = await lockFolder(full, world);
  try {
    const found = readIdentity(full);
    if (found !== null) checkIdentity(full, found, owner);
    const identity = found ?? createIdentity(full, owner, world);
    const opening = numberOpening(full, world.clock);
    return { path: full, identity, fresh: found === null, opening, release: () => lock.release() };
  } catch (error) {
    await lock.release();
    throw error;
  }
}

/** Makes the folder where there is none. */
function reachFolder(folder: string): void {
  try {
    makeFolder(folder);
    // Asked before the lock is taken, which would blame the file system: a volume that belongs to root is more likely.
    fs.accessSync(folder, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK);
  } catch (error) {
    throw new FolderError(
      'UNUSABLE',
      `${folder} cannot be used (${(error as Error).message}). Name a folder that the user of this process may read and write.`,
    );
  }
}

/** With its parents. Node's own way of that never ends where nothing can be made, as in /proc. */
function makeFolder(folder: string): void {
  if (!fs.existsSync(dirname(folder))) makeFolder(dirname(folder));
  try {
    fs.mkdirSync(folder, { mode: FOLDER_MODE });
  } catch (error) {
    if (!fs.statSync(folder, { throwIfNoEntry: false })?.isDirectory()) throw error;
  }
}

function refuseStrange(folder: string): void {
  const names = fs.readdirSync(folder);
  if (names.includes(IDENTITY_FILE)) return;
  const strange = names.find((name) => !isLockName(name) && name !== `${IDENTITY_FILE}.new` && name !== 'lost+found');
  if (strange === undefined) return;
  throw new FolderError(
    'NOT_OURS',
    `${folder} holds ${JSON.stringify(strange)} but no ${IDENTITY_FILE}: it is no data folder. Name an empty or new folder.`,
  );
}

/**
 * A node that somebody ran here as another user, root above all, leaves a lock that this one may not ask: that is no sign
 * of a node that runs. A backup that another user restored is found out here as well.
 */
function refuseForeign(folder: string): void {
  for (const name of fs.readdirSync(folder)) {
    if (name !== IDENTITY_FILE && !isLockName(name)) continue;
    try {
      fs.accessSync(join(folder, name), fs.constants.R_OK | fs.constants.W_OK);
    } catch (error) {
      // Another starter has tidied up meanwhile.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') continue;
      const user = process.getuid?.() ?? 'USER';
      throw new FolderError(
        'UNUSABLE',
        `${join(folder, name)} belongs to another user: a node was started here, or a backup restored, by them. Stop that node if it still runs, then hand everything over: chown -R ${user} ${folder}`,
      );
    }
  }
}

async function lockFolder(
  folder: string,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<FolderLock> {
  const self: LockHolder = { pid: process.pid, startedAt: new Date(clock.now()).toISOString() };
  const answer = await takeLock(folder, self, Buffer.from(random.bytes(8)).toString('hex')).catch((error: Error) => {
    throw new FolderError(
      'UNLOCKABLE',
      `${folder} cannot be locked (${error.message}). It needs a file system with local sockets and hard links.`,
    );
  });
  if ('lock' in answer) return answer.lock;
  const { heldBy } = answer;
  const who =
    heldBy === null ? 'a process that does not say who it is' : `process ${heldBy.pid}, started ${heldBy.startedAt}`;
  throw new FolderError('LOCKED', `${folder} is in use by ${who}. Stop that node, or name another data folder.`);
}

function readIdentity(folder: string): FolderIdentity | null {
  const path = join(folder, IDENTITY_FILE);
  if (!fs.existsSync(path)) return null;
  const text = fs.readFileSync(path, 'utf8');
  const { value, wrong } = readChecked(text, crc32);
  const { format, clusterId, nodeId, created } = value as Partial<Record<keyof FolderIdentity, unknown>>;
  if (typeof format === 'number' && format > FOLDER_FORMAT) throw newerFormat(folder, format);
  if (wrong !== null) throw new FolderError('UNREADABLE', `${path}: ${wrong}. Restore it from a backup.`);
  const sound =
    format === FOLDER_FORMAT &&
    typeof clusterId === 'string' &&
    clusterId !== '' &&
    Number.isSafeInteger(nodeId) &&
    typeof created === 'string';
  if (!sound)
    throw new FolderError('UNREADABLE', `${path} lacks a field or has a wrong one. Restore it from a backup.`);
  return { format, clusterId, nodeId: nodeId as number, created };
}

function newerFormat(folder: string, format: number): FolderError {
  return new FolderError(
    'NEWER_FORMAT',
    `${folder} is in format ${format}; this version reads formats up to ${FOLDER_FORMAT}. Start a newer version.`,
  );
}

function checkIdentity(folder: string, found: FolderIdentity, owner: FolderOwner): void {
  if (found.nodeId !== owner.nodeId)
    throw new FolderError(
      'OTHER_NODE',
      `${folder} belongs to node ${found.nodeId}, this is node ${owner.nodeId}. Name this node's own folder.`,
    );
  if (owner.clusterId !== undefined && found.clusterId !== owner.clusterId)
    throw new FolderError(
      'OTHER_CLUSTER',
      `${folder} belongs to cluster ${found.clusterId}, this node to ${owner.clusterId}. Name this node's own folder.`,
    );
}

/** Durable before it is answered: everything else in the folder is written under this identity. */
function createIdentity(
  folder: string,
  owner: FolderOwner,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): FolderIdentity {
  const identity: FolderIdentity = {
    format: FOLDER_FORMAT,
    clusterId: owner.clusterId ?? Buffer.from(random.bytes(16)).toString('base64url'),
    nodeId: owner.nodeId,
    created: new Date(clock.now()).toISOString(),
  };
  const path = join(folder, IDENTITY_FILE);
  fs.writeFileSync(`${path}.new`, checkedText({ ...identity }, crc32), { mode: FILE_MODE, flush: true });
  fs.renameSync(`${path}.new`, path);
  syncFolder(folder);
  return identity;
}

/**
 * The clock's number, or one more than the last opening had where that is no more: the clock was set back, or it is the same
 * second. Nothing is waited for: a file that a power cut has taken leaves the clock, and so does one that finds no room.
 */
function numberOpening(folder: string, clock: Clock): number {
  const path = join(folder, OPENING_FILE);
  const seconds = Math.floor((clock.now() - OPENINGS_FROM_MS) / 1_000);
  const opening = Math.min(Math.max(seconds, lastOpening(path) + 1), OPENING_MAX);
  try {
    fs.writeFileSync(`${path}.new`, checkedText({ opening }, crc32), { mode: FILE_MODE });
    fs.renameSync(`${path}.new`, path);
  } catch {
    // A full disk keeps no node from starting, and is left nothing.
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

function syncFolder(folder: string): void {
  if (process.platform === 'win32') return;
  const descriptor = fs.openSync(folder, fs.constants.O_RDONLY);
  fs.fsyncSync(descriptor);
  fs.closeSync(descriptor);
}
