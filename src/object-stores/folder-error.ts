/** Finds out why a folder could not be created. */
import { access, constants } from 'node:fs/promises';
import { dirname } from 'node:path';

/** Node's recursive mkdir reports ENOENT on a read-only file system. Returns the real error then, and otherwise the given one. */
export async function realCause(error: NodeJS.ErrnoException): Promise<NodeJS.ErrnoException> {
  if (error.syscall !== 'mkdir') return error;
  let cause: NodeJS.ErrnoException | null = error;
  for (let path = error.path ?? '.'; cause?.code === 'ENOENT' && dirname(path) !== path; path = dirname(path))
    cause = await access(dirname(path), constants.W_OK).then(
      () => null,
      (found) => found,
    );
  return cause ?? error;
}
