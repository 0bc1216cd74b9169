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
