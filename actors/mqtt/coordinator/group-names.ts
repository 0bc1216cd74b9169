/**
 * The members of a shared subscription divide its messages, so a client that joined the group of an app could take half of
 * them with a right to read. A guest therefore gets a group of its own, whose name has a suffix. A guest is an app outside
 * its own names, or a user who may only read the names of an app.
 */
import type { Principal } from '../../../src/model/access/access.ts';
import { findApp } from '../../../src/model/budgets/app.ts';
import { type ParsedFilter, parseFilter } from '../../../src/model/mqtt/topics.ts';
import type { Environment } from './environment.ts';
import type { Session } from './session.ts';

const READERS = 'readers';
const SUFFIX = / \((readers|app [a-z0-9-]+)\)\/$/;

function withSuffix({ prefix, filter }: ParsedFilter, guest: string): string {
  return `$share/${prefix.split('/').at(-2)} (${guest})/${filter}`;
}

/** The name under which the session has this subscription, if it has. Its rights may have changed since it subscribed. */
export function existingName(session: Session, user: string | undefined, text: string): string | undefined {
  const parsed = parseFilter(text);
  const guests = parsed?.kind === 'shared' ? [`app ${user}`, READERS].map((guest) => withSuffix(parsed, guest)) : [];
  return [text, ...guests].find((name) => session.groups?.has(name));
}

/** The name of a new subscription. Null refuses an exclusive one of a guest, which would keep the app from its own. */
export function newName({ metadata, security }: Environment, principal: Principal, text: string): string | null {
  const parsed = parseFilter(text);
  if (parsed === null || parsed.kind === 'plain' || !security.enabled) return text;
  if (SUFFIX.test(parsed.prefix)) return null;
  const { user } = principal;
  const owner = findApp(metadata.documents, parsed.filter.split('/', 1)[0] as string);
  const isApp = findApp(metadata.documents, user) !== undefined;
  const mayWrite = (): boolean =>
    security.authorize(principal, 'write', { type: 'mqtt', name: parsed.filter }) === null;
  if (owner?.name === user || (!isApp && (owner === undefined || mayWrite()))) return text;
  if (parsed.kind === 'exclusive') return owner === undefined ? text : null;
  return withSuffix(parsed, isApp ? `app ${user}` : READERS);
}
