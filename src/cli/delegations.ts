/** Shows the objects for which the broker acts in a user's name. */
import type { Access, Delegations } from '../client/access.ts';
import { CallboardError } from '../client/errors.ts';
import type { CallOptions } from '../client/network/call.ts';
import { table } from './output.ts';

export function delegationTable({ items, more }: Delegations, ifEmpty: string): string {
  const rows = items.map(({ type, name, user = '-', refusal = '' }) => ({ type, name, user, refusal }));
  return rows.length === 0 ? ifEmpty : `${table(rows)}${more ? '\nThere are more.' : ''}`;
}

/**
 * The text to append after a deletion or a ban. That change has succeeded, so a failed review is no error.
 * An object is listed under its first user, who need not be the one removed last, so all stopped objects are shown.
 */
export async function stoppedObjects(access: Access, limits?: CallOptions): Promise<string> {
  try {
    const { items, more } = await access.delegations({}, limits);
    const stopped = items.filter((item) => item.refusal !== undefined && item.user !== undefined);
    if (stopped.length === 0) return more ? '\nSee "callboard acl delegations" for objects that have stopped.' : '';
    const rows = delegationTable({ items: stopped, more }, '');
    return `\nThese objects have stopped:\n${rows}\nGive each another user with "callboard acl assign USER NAME --type TYPE".`;
  } catch (error) {
    if (!(error instanceof CallboardError)) throw error;
    // Authentication is off, or a node runs a release that records no users.
    if (error.code === 'INVALID_REQUEST' || error.code === 'UNKNOWN_CALL') return '';
    return `\nFailed to list the objects that have stopped: ${error.message}. Run "callboard acl delegations".`;
  }
}
