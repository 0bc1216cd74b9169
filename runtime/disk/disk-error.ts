/** Converts system errors to `DiskError`, keeping the original message. */
import type { DiskError } from '../ports.ts';

type DiskErrorCode = DiskError['code'];

/** Groups the errno codes that the broker handles alike. */
const CODE_BY_ERRNO: Readonly<Record<string, DiskErrorCode>> = {
  EIO: 'EIO',
  ENOSPC: 'ENOSPC',
  EDQUOT: 'ENOSPC',
  EFBIG: 'ENOSPC',
  ENOENT: 'ENOENT',
  EEXIST: 'EEXIST',
  ENOTEMPTY: 'EEXIST',
  EMFILE: 'EMFILE',
  ENFILE: 'EMFILE',
  EACCES: 'EACCES',
  EPERM: 'EACCES',
  EROFS: 'EACCES',
  EINVAL: 'EINVAL',
};

export function diskError(code: DiskErrorCode, message: string): DiskError {
  return { code, message };
}

export function fromErrno(error: NodeJS.ErrnoException): DiskError {
  const code = error.code === undefined ? undefined : CODE_BY_ERRNO[error.code];
  return { code: code ?? 'OTHER', message: error.message };
}

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException | null)?.code ?? '';

export const isFull = (error: unknown): boolean => CODE_BY_ERRNO[codeOf(error)] === 'ENOSPC';

/** Linux's EUCLEAN, for which libuv has no name. ext4 and XFS report corruption with it. */
const CORRUPT_ERRNO = -117;
const VOLUME_FAILURES = new Set(['EIO', 'EROFS', 'ENODEV', 'ENXIO', 'ENOTCONN', 'ESHUTDOWN', 'EREMOTEIO']);

/** The error comes from the device or the file system, and not from a lack of space, permissions or descriptors. */
export const isVolumeFailure = (error: unknown): boolean =>
  VOLUME_FAILURES.has(codeOf(error)) || (error as NodeJS.ErrnoException | null)?.errno === CORRUPT_ERRNO;
