/**
 * The part of the data folder lock that works across mounts and hosts, and expires unless it is renewed. The owner
 * creates `lease.<token>`, a name that earlier releases and the error messages share, and keeps changing its
 * modification time. A contender that sees the time change backs off. Otherwise it deletes the file, which
 * makes the owner's next renewal fail, and waits until the owner's last renewal has expired.
 *
 * Only durations are compared, so the hosts' clocks need not agree. Renewing needs no free disk space.
 */

import * as fs from 'node:fs';
import { constants, hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { tryParseJson } from '../../src/base/json.ts';
import { bootId } from './boot-id.ts';
import { fromErrno } from './disk-error.ts';
import { deadlineAfter, type WriteFence } from './write-fence.ts';

/** Identifies the process that holds a data folder. */
export interface LockHolder {
  readonly pid: number;
  /** ISO 8601. */
  readonly startedAt: string;
  /** Only set if the holder uses another mount or host. */
  readonly host?: string;
}

/** The contents of a timed lock's file. */
interface TimedLockRecord extends Required<LockHolder> {
  /** Processes with the same value can reach each other's lock sockets. */
  readonly mount: string;
  /** Processes with the same non-null value see the same process ids. */
  readonly pidNamespace: string | null;
}

const RENEW_INTERVAL_MS = 500;
/** The owner may write for this long after the start of a successful renewal. */
const VALID_MS = 3_000;
/** A timed lock that is not renewed for this long may be revoked. Allows for attribute caches and coarse timestamps. */
const ABANDONED_AFTER_MS = 5_000;
/** Wait after revoking a timed lock: its validity, plus time for writes that were already submitted. */
const REVOCATION_WAIT_MS = VALID_MS + 2_000;
const POLL_INTERVAL_MS = 100;
const RECORD_BYTES_MAX = 4_096;
/** Linux statfs types that only one kernel can mount at a time: ext2/3/4, XFS, Btrfs, ZFS, F2FS and tmpfs. */
const LOCAL_FILE_SYSTEMS = new Set([0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0xf2f52010, 0x01021994]);

export const isTimedLockName = (name: string): boolean => /^lease\.[0-9a-f]+$/.test(name);

export class TimedLock {
  /** Resolves if the timed lock's file disappears. The fence has been revoked by then. */
  readonly lost: Promise<void>;
  readonly #folder: string;
  readonly #name: string;
  readonly #fence: WriteFence;
  #onLost: () => void = () => {};
  #timer: NodeJS.Timeout | undefined;
  #released = false;

  /** Creates the timed lock's file. It must exist before the lock is taken, so that a lock is never seen without it. */
  constructor(folder: string, self: LockHolder, token: string, fence: WriteFence) {
    this.#folder = folder;
    this.#name = `lease.${token}`;
    this.#fence = fence;
    this.lost = new Promise((resolve) => {
      this.#onLost = resolve;
    });
    const record: TimedLockRecord = { ...self, host: hostname(), mount: mountId(folder), pidNamespace: pidNamespace() };
    try {
      fs.writeFileSync(this.#path, JSON.stringify(record), { flag: 'wx', mode: 0o640 });
    } catch (error) {
      // A node must start on a full disk. An empty timed lock still excludes others, but always has to time out.
      if (fromErrno(error as Error).code !== 'ENOSPC' || !fs.existsSync(this.#path)) throw error;
    }
  }

  /** Called after winning the lock. Revokes all other timed locks and resolves when their owners can no longer write. */
  async activate(): Promise<void> {
    const others = timedLockNames(this.#folder).filter((name) => name !== this.#name);
    const mustWait = remoteTimedLocks(this.#folder, others).length > 0;
    // Throws if this process was overtaken, or if the file system cannot set times.
    this.#renewNow();
    for (const name of others) fs.rmSync(join(this.#folder, name), { force: true });
    this.#scheduleRenewal();
    if (!mustWait) return;
    await sleep(REVOCATION_WAIT_MS);
    this.#renewNow();
  }

  release(): void {
    this.#released = true;
    clearTimeout(this.#timer);
    try {
      fs.unlinkSync(this.#path);
    } catch {
      // The timed lock was revoked or the volume is unavailable. A leftover file expires by itself.
      return;
    }
  }

  get #path(): string {
    return join(this.#folder, this.#name);
  }

  #renewNow(): void {
    const deadline = deadlineAfter(VALID_MS);
    fs.utimesSync(this.#path, new Date(), new Date());
    this.#fence.extend(deadline);
  }

  #scheduleRenewal(): void {
    this.#timer = setTimeout(() => this.#renew(), RENEW_INTERVAL_MS).unref();
  }

  #renew(): void {
    const deadline = deadlineAfter(VALID_MS);
    fs.utimes(this.#path, new Date(), new Date(), (error) => {
      if (this.#released) return;
      if (error !== null && isMissing(error)) {
        this.#fence.revoke();
        this.#onLost();
        return;
      }
      // Other errors may be temporary. Writes pause if no retry succeeds before the deadline.
      if (error === null) this.#fence.extend(deadline);
      else this.#fence.reportFailure();
      this.#scheduleRenewal();
    });
  }
}

/**
 * Looks for an owner on another mount or host, watching its timed lock for up to {@link ABANDONED_AFTER_MS}.
 * @returns `dead` if no such timed lock is being renewed, or null if its owner cannot be identified.
 */
export async function remoteHolder(folder: string): Promise<LockHolder | null | 'dead'> {
  const initial = new Map(remoteTimedLocks(folder, timedLockNames(folder)).map(({ name, mtimeMs }) => [name, mtimeMs]));
  if (initial.size === 0) return 'dead';
  for (let waitedMs = 0; waitedMs < ABANDONED_AFTER_MS; waitedMs += POLL_INTERVAL_MS) {
    await sleep(POLL_INTERVAL_MS);
    const timedLocks = remoteTimedLocks(folder, [...initial.keys()]);
    if (timedLocks.length === 0) break;
    const record = timedLocks.find(({ name, mtimeMs }) => mtimeMs !== initial.get(name))?.record;
    if (record !== undefined) return record && { pid: record.pid, startedAt: record.startedAt, host: record.host };
  }
  return 'dead';
}

interface TimedLockFile {
  readonly name: string;
  readonly mtimeMs: number;
  /** Null if the file is empty or corrupt. */
  readonly record: TimedLockRecord | null;
}

const timedLockNames = (folder: string): string[] => fs.readdirSync(folder).filter(isTimedLockName);

/** Returns the timed locks whose owner may be alive even though its lock socket cannot be reached. */
function remoteTimedLocks(folder: string, names: readonly string[]): TimedLockFile[] {
  return names
    .flatMap((name) => readTimedLock(folder, name) ?? [])
    .filter(({ record }) => record === null || (record.mount !== mountId(folder) && !hasExited(record)));
}

function readTimedLock(folder: string, name: string): TimedLockFile | null {
  let descriptor: number | undefined;
  try {
    // Opening the file makes NFS refresh its cached attributes; a plain stat would not.
    descriptor = fs.openSync(join(folder, name), 'r');
    const buffer = Buffer.alloc(RECORD_BYTES_MAX);
    const record = parseRecord(buffer.toString('utf8', 0, fs.readSync(descriptor, buffer)));
    return { name, mtimeMs: fs.fstatSync(descriptor).mtimeMs, record };
  } catch (error) {
    if (isMissing(error as Error)) return null;
    throw error;
  } finally {
    if (descriptor !== undefined) fs.closeSync(descriptor);
  }
}

function parseRecord(text: string): TimedLockRecord | null {
  const record = tryParseJson(text) as TimedLockRecord | null | undefined;
  if (!record) return null;
  const hasStrings = [record.startedAt, record.host, record.mount].every((value) => typeof value === 'string');
  return hasStrings && Number.isInteger(record.pid) && record.pid > 0 ? record : null;
}

/** NFS reports a file that another host deleted as ESTALE, for which libuv has no name. */
const isMissing = ({ code, errno }: NodeJS.ErrnoException): boolean =>
  code === 'ENOENT' || errno === -constants.errno.ESTALE;

/** All local file systems share one id, so that a reboot, a moved volume or a copied directory causes no wait. */
function mountId(folder: string): string {
  if (process.platform === 'linux' && LOCAL_FILE_SYSTEMS.has(fs.statfsSync(folder).type)) return 'local';
  return `${bootId() ?? hostname()}/${fs.statSync(folder).dev}`;
}

function pidNamespace(): string | null {
  const boot = bootId();
  const path = '/proc/self/ns/pid';
  return boot !== null && fs.existsSync(path) ? `${boot}/${fs.readlinkSync(path)}` : null;
}

function hasExited(record: TimedLockRecord): boolean {
  if (record.pidNamespace === null || record.pidNamespace !== pidNamespace()) return false;
  try {
    // Signal 0 only tests whether the process exists.
    process.kill(record.pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}
