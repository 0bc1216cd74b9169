/** Replaces the references to secrets in a configuration by the secrets, which it reads on this machine. */

import { resolve } from 'node:path';
import { SECRET_REFERENCES } from '../model/operations/configuration.ts';
import { readSecret, trimSecret } from './credentials.ts';
import type { Console } from './dependencies.ts';

/** Its messages do not repeat an invalid reference, which may be a password in the wrong field. */
function secretAt(field: string, reference: unknown, folder: string, environment: Console['environment']): string {
  if (field.endsWith('File')) {
    if (typeof reference !== 'string' || reference === '') throw new Error('must be the path of a file');
    return readSecret(resolve(folder, reference));
  }
  if (typeof reference !== 'string' || !/^[A-Za-z_]\w*$/.test(reference))
    throw new Error('must be the name of an environment variable, without $ or braces');
  const value = Object.hasOwn(environment, reference) ? environment[reference] : undefined;
  if (value === undefined) throw new Error(`the environment variable ${reference} is not set`);
  return trimSecret(value);
}

/**
 * Changes the entries of `users` in place, and returns the problems.
 * @param folder the base of relative paths.
 */
export function resolveSecrets(users: unknown, folder: string, environment: Console['environment']) {
  const problems: { path: (string | number)[]; message: string }[] = [];
  for (const [index, user] of Array.isArray(users) ? users.entries() : [])
    for (const field of SECRET_REFERENCES.filter((name) => Object.hasOwn(Object(user), name))) {
      const target = field.replace(/(Env|File)$/, '');
      try {
        if (Object.hasOwn(user, target)) throw new Error(`cannot be combined with another source of the ${target}`);
        user[target] = secretAt(field, user[field], folder, environment);
        delete user[field];
      } catch (error) {
        problems.push({ path: ['users', index, field], message: (error as Error).message });
      }
    }
  return problems;
}
