/** Helpers for the tests of settings that could lock the operator out. */
import type { ExecutionContext } from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../console.ts';
import { apiClient, basic } from '../http.ts';

export const LOGIN = { user: 'admin', password: 'admin-password' };
export const AUTH = { 'auth.enabled': true, 'admin.password': LOGIN.password };
export const apiOf = (url: string) => apiClient(url, basic(LOGIN.user, LOGIN.password));

export async function command(t: ExecutionContext, server: string, ...words: string[]): Promise<void> {
  const console = testConsole('', { CALLBOARD_USER: LOGIN.user, CALLBOARD_PASSWORD: LOGIN.password });
  t.is(await cli([...words, '--server', server], testDependencies(), console), 0, console.err());
}
