/**
 * Identifies the page cache that holds a folder's unsynced writes. A process that finds the id of its predecessor also
 * finds all that the predecessor wrote. The id changes with the boot, the mount of the file system, and the folder.
 *
 * Device numbers and mount ids prove nothing: a new mount reuses them, and a container gets a new mount id although the
 * cache has survived. But Linux creates a directory in /sys/fs when it reads a superblock, and removes it with the last
 * mount. The inode numbers of sysfs only count up, so that directory's number names one life of the superblock.
 */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { basename, join } from 'node:path';
import { bootId } from './boot-id.ts';

const BTRFS = 0x9123683e;
const TMPFS = 0x01021994;
/** By statfs type, the file systems whose directory in /sys/fs has the name of their block device. */
const NAMED_BY_DEVICE = new Map([
  [0xef53, 'ext4'],
  [0x58465342, 'xfs'],
  [0xf2f52010, 'f2fs'],
]);
const ID_CHARS = 12;

/** Returns null where there is no evidence: on other operating systems and file systems, and without /sys or /proc. */
export function cacheId(folders: readonly string[]): string | null {
  try {
    const evidence = [bootId(), ...folders.flatMap((folder) => [superblockOf(folder), identityOf(folder)])];
    return evidence.includes(null)
      ? null
      : createHash('sha256').update(evidence.join()).digest('hex').slice(0, ID_CHARS);
  } catch {
    return null;
  }
}

/** A copy has another inode or time of birth, and a Btrfs snapshot has another device. */
function identityOf(folder: string): string {
  const { dev, ino, birthtimeNs } = fs.statSync(folder, { bigint: true });
  return `${dev}/${ino}/${birthtimeNs}`;
}

function superblockOf(folder: string): string | null {
  // Btrfs's type has the highest bit set, which some platforms extend as a sign.
  const type = Number(BigInt.asUintN(32, fs.statfsSync(folder, { bigint: true }).type));
  // Its files exist only in the cache, so they do not outlive it.
  if (type === TMPFS) return 'tmpfs';
  const name = NAMED_BY_DEVICE.get(type);
  const directory = name
    ? join('/sys/fs', name, deviceName(folder))
    : type === BTRFS
      ? btrfsDirectory(folder)
      : undefined;
  return directory === undefined ? null : String(fs.statSync(directory, { bigint: true }).ino);
}

/** The device from which the folder's file system was mounted, such as `/dev/mapper/data`. */
function mountSource(folder: string): string {
  const descriptor = fs.openSync(folder, 'r');
  try {
    const [, id] = /^mnt_id:\s*(\d+)/m.exec(fs.readFileSync(`/proc/self/fdinfo/${descriptor}`, 'latin1')) ?? [];
    const [, source = ''] =
      new RegExp(`^${id} .*? - \\S+ (\\S+)`, 'm').exec(fs.readFileSync('/proc/self/mountinfo', 'latin1')) ?? [];
    return source;
  } finally {
    fs.closeSync(descriptor);
  }
}

/** The kernel's name of the folder's block device, such as `dm-0`. */
function deviceName(folder: string): string {
  const { dev } = fs.statSync(folder, { bigint: true });
  const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)];
  return basename(fs.readlinkSync(`/sys/dev/block/${major}:${minor}`));
}

/** Btrfs has made-up device numbers, and a directory that is named by its UUID and lists its devices. */
function btrfsDirectory(folder: string): string | undefined {
  const source = basename(mountSource(folder));
  const isSource = (device: string): boolean => {
    const alias = join(device, 'dm/name');
    return basename(device) === source || (fs.existsSync(alias) && fs.readFileSync(alias, 'utf8').trim() === source);
  };
  const entries = (path: string): string[] =>
    fs.existsSync(path) ? fs.readdirSync(path).map((name) => join(path, name)) : [];
  return entries('/sys/fs/btrfs').find((directory) => entries(join(directory, 'devices')).some(isSource));
}
