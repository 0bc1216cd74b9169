/** Helpers for the tests that search files for secrets. */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { fixture } from '../plugins.ts';
import { until } from '../until.ts';

export const [OLD, NEW] = ['a'.repeat(32), 'b'.repeat(32)];
export const SECRET = 'plain-secret';
export const LOGIN = { user: 'admin', password: 'admin-password' };
export const PLUGINS = { 'plugin.folder': dirname(fixture('password')) };
export const AUTH = { ...PLUGINS, 'auth.enabled': true, 'admin.password': LOGIN.password };

export function filesWith(folder: string, text = SECRET): string[] {
  try {
    return readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .filter((path) => readFileSync(path).includes(text));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    // The node has just deleted a file.
    return filesWith(folder, text);
  }
}

export const erased = (folder: string, text = SECRET) =>
  until(`no file in ${folder} holds ${text}`, () => filesWith(folder, text).length === 0);

export const addPlugin = (client: Client) =>
  client.admin().addPlugin('password.ts', { password: `${SECRET}-of-plugin` });

export async function addSecrets(client: Client): Promise<void> {
  for (const name of ['app', 'deleted']) await client.access().addUser(name, { signingKey: `${SECRET}-of-${name}` });
  await client.call({ call: 'deleteUser', name: 'deleted' });
  await addPlugin(client);
}

export const hasOptions = (t: ExecutionContext, client: Client) =>
  t.throwsAsync(client.producer().send({ topic: 'guarded', value: 'x' }), { message: /has plain-secret-of-plugin/ });
