/** Shows the objects for which the broker acts in a user's name. */
import type { Access, Delegations } from '../client/access.ts';
import { CallboardError } from '../client/errors.ts';
import type { CallOptions } from '../client/network/call.ts';
import type { DelegationReport } from '../model/access/delegations.ts';
import { table } from './output.ts';

export function delegationTable({ items, more }: Delegations, ifEmpty: string): string {
  const rows = items.map(({ type, name, user = '-', refusal = '' }) => ({ type, name, user, refusal }));
  return rows.length === 0 ? ifEmpty : `${table(rows)}${more ? '\nThere are more.' : ''}`;
}

/** The review before a ban must not hold it up for long. */
const FIRST_REVIEW_MS = 2_000;

const isStopped = ({ refusal, user }: DelegationReport): boolean => refusal !== undefined && user !== undefined;
const keyOf = ({ type, name, user }: DelegationReport): string => JSON.stringify([type, name, user]);

function review(access: Access, limits: CallOptions | undefined): Promise<Delegations | CallboardError> {
  return access
    .delegations({}, limits)
    .catch((error) => (error instanceof CallboardError ? error : Promise.reject(error)));
}

/**
 * Call before a deletion or a ban. The returned function gives the text to append afterwards, when a failed review is no
 * error. An object is listed under its first user, who need not be the one removed last, so only a comparison tells which
 * objects the change has stopped.
 */
export async function watchStoppedObjects(access: Access, limits?: CallOptions): Promise<() => Promise<string>> {
  const before = await review(access, { ...limits, timeoutMs: FIRST_REVIEW_MS });
  const earlier = new Set('items' in before ? before.items.filter(isStopped).map(keyOf) : []);
  const isCertain = 'items' in before && !before.more;
  return async () => {
    const after = await review(access, limits);
    if (after instanceof CallboardError) {
      // Authentication is off.
      if (after.code === 'INVALID_REQUEST') return '';
      return `\nFailed to list the objects that have stopped: ${after.message}. Run "callboard acl delegations".`;
    }
    const { items, more } = after;
    const stopped = items.filter((item) => isStopped(item) && !earlier.has(keyOf(item)));
    if (stopped.length === 0) return more ? '\nSee "callboard acl delegations" for objects that have stopped.' : '';
    const heading = isCertain ? 'These objects have stopped:' : 'These objects have stopped, now or earlier:';
    const rows = delegationTable({ items: stopped, more }, '');
    return `\n${heading}\n${rows}\nGive each another user with "callboard acl assign USER NAME --type TYPE".`;
  };
}
