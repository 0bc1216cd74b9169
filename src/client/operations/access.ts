/** The operations that remove users, rules and bans. They drop no messages. */

import { printable } from '../../base/printable.ts';
import type { AclRule, Ban } from '../../model/access/access.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import { noting, type Run, tryImpact, tryRead, validating } from './operation.ts';

const OBJECTS_NAMED_MAX = 10;

/** Names the objects for which the broker acts with the user's rights. */
async function delegationNotes(client: Client, user: string, consequence: string, run: Run): Promise<string[]> {
  const found = await tryRead(run, (limits) => client.call({ call: 'delegations', ofUser: user }, limits));
  // Authentication is off.
  if (found instanceof CallboardError && found.code === 'INVALID_REQUEST') return [];
  if (found instanceof CallboardError) return [`The objects that rely on the user are unknown: ${found.message}.`];
  const names = found.items.filter((item) => item.user === user).map(({ type, name }) => `${type} ${name}`);
  if (names.length === 0) return [];
  const more = found.more || names.length > OBJECTS_NAMED_MAX ? ', and more' : '';
  const listed = names.slice(0, OBJECTS_NAMED_MAX).join(', ');
  return [printable(`These act with the rights of ${user}, and ${consequence}: ${listed}${more}.`)];
}

export async function deleteUser(client: Client, name: string, run: Run): Promise<Impact> {
  const impact = await tryImpact(run, async (limits) => {
    const rules = (await client.access().rules(limits)).filter(({ user }) => user === name);
    // After a real deletion, a review of the delegations tells which objects have actually stopped.
    const consequence = 'stop unless another of their recorded users has the rights';
    const relying = run.dryRun ? await delegationNotes(client, name, consequence, run) : [];
    return noting(`The user's logins end, and it loses ${countText(rules.length, 'ACL rule')}.`, ...relying);
  });
  await client.call({ call: 'deleteUser', name, ...validating(run) }, run.limits);
  return impact;
}

/** `removed` is the number of the rules that exist. */
export async function removeRules(
  client: Client,
  rules: readonly AclRule[],
  run: Run,
): Promise<{ removed: number; impact: Impact }> {
  const users = new Set(rules.flatMap(({ user, effect }) => (effect === 'allow' && user !== '*' ? user : [])));
  const notes: string[] = [];
  for (const user of users)
    notes.push(...(await delegationNotes(client, user, 'can stop if they lose one that they need', run)));
  const { removed } = await client.call({ call: 'alterAcls', add: [], remove: rules, ...validating(run) }, run.limits);
  return { removed, impact: noting(...notes) };
}

export async function liftBan(client: Client, { type, name }: Ban, run: Run): Promise<Impact> {
  await client.call({ call: 'alterBan', ban: { type, name, until: 0 }, ...validating(run) }, run.limits);
  return NO_IMPACT;
}
