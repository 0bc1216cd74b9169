/** Looks a program up on the PATH. Scripts that run without AVA use this too. */
import { existsSync, readdirSync } from 'node:fs';
import { delimiter, join } from 'node:path';

export const findProgram = (name: string): string | undefined =>
  process.env.PATH?.split(delimiter)
    .map((folder) => join(folder, name))
    .find(existsSync);

/** Returns the path of `initdb`, which Debian keeps off the PATH. */
export function findPostgres(): string | undefined {
  const debian = '/usr/lib/postgresql';
  const versions = existsSync(debian) ? readdirSync(debian) : [];
  return versions.map((version) => join(debian, version, 'bin/initdb')).find(existsSync) ?? findProgram('initdb');
}
