/** Applies a cluster's configuration file to the nodes of a chaos run, with logins if the file has accounts. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parse } from 'yaml';
import { decodeText } from '../../base/text-file.ts';
import { connect } from '../../client/index.ts';
import type { TestCluster } from '../cluster.ts';

const ROOT = import.meta.url.endsWith('.ts') ? '../../..' : '../../../..';
export const CALLBOARD = [process.execPath, fileURLToPath(new URL(`${ROOT}/bin/callboard.js`, import.meta.url))];
/** The run has an administrator of its own, because the file may give `admin` another password. */
const USER = 'chaos-harness';

type Login = Readonly<Record<'user' | 'password', string>>;

export const newPassword = (): string => randomBytes(16).toString('hex');

/** @throws RangeError if the file cannot be read. */
export function hasAccounts(file: string): boolean {
  try {
    const sections = parse(decodeText(readFileSync(file)));
    return ['users', 'apps', 'rules'].some((name) => sections?.[name]?.length > 0);
  } catch (error) {
    throw new RangeError(`cannot read ${file}: ${(error as Error).message}`);
  }
}

/** Undefined if the nodes need no login. */
export async function createLogin(cluster: TestCluster): Promise<Login | undefined> {
  const { 'auth.enabled': isNeeded, 'admin.password': password = '' } = cluster.node(1).settings;
  if (!isNeeded) return undefined;
  await using client = await connect({ servers: cluster.servers, user: 'admin', password });
  const login = { user: USER, password: newPassword() };
  await client.access().addUser(USER, { password: login.password, admin: true });
  return login;
}

/** Sends a GET request to a node's admin server. */
export type AdminApi = (path: string, signal: AbortSignal) => Promise<Response>;

export function adminApisOf(cluster: TestCluster, login: Login | undefined) {
  const headers = login ? { authorization: `Basic ${btoa(`${login.user}:${login.password}`)}` } : {};
  const apis = cluster.nodes.map(
    ({ adminUrl }): AdminApi =>
      (path, signal) =>
        fetch(adminUrl + path, { headers, signal }),
  );
  return apis as [AdminApi, ...AdminApi[]];
}
