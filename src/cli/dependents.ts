/** Shows dependents in the `describe` commands. */

import { printable } from '../base/printable.ts';
import type { Admin } from '../client/admin.ts';
import { CallboardError } from '../client/errors.ts';
import { tryRead } from '../client/operation.ts';
import { consumerText } from '../model/operations/impact-text.ts';
import type { RequestLimits } from './client.ts';
import { table } from './output.ts';

/** The fields that a description gains. It is still shown if the cluster cannot list dependents. */
export async function dependentsOf(admin: Admin, of: 'topic' | 'queue' | 'group', name: string, limits: RequestLimits) {
  const found = await tryRead(limits, (brief) => admin.dependents(of, name, brief));
  return found instanceof CallboardError
    ? { dependents: [], dependentsNotes: [`The dependents could not be listed: ${found.message}.`] }
    : { dependents: found.dependents, dependentsNotes: found.notes };
}

export type WithDependents = Awaited<ReturnType<typeof dependentsOf>>;

/** A paragraph that follows a description, or nothing. */
export function dependentsText({ dependents, dependentsNotes }: WithDependents): string {
  const rows = dependents.map((one) => ({ dependent: consumerText(one), unconsumed: one.unconsumed }));
  const lines = [...(rows.length > 0 ? [table(rows)] : []), ...dependentsNotes.map(printable)];
  return lines.length === 0 ? '' : `\n\n${lines.join('\n')}`;
}

/** Indented lines under the first line of a command's output. */
export const indented = (lines: readonly string[]): string => lines.map((line) => `\n  ${printable(line)}`).join('');
