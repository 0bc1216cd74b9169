/** Shows dependents in the `describe` commands, and gets the impact for the commands that change topics. */

import { printable } from '../base/printable.ts';
import type { Admin } from '../client/admin.ts';
import { CallboardError } from '../client/errors.ts';
import { type Dependents, impactUnknown, OPTIONAL_PREVIEW_MS } from '../model/operations/dependents.ts';
import type { Impact } from '../model/operations/impact.ts';
import { consumerText } from '../model/operations/impact-text.ts';
import type { RequestLimits } from './client.ts';
import { table } from './output.ts';

function optional<T>(
  limits: RequestLimits,
  ask: (limits: RequestLimits) => Promise<T>,
  otherwise: (error: Error) => T,
) {
  const timeoutMs = Math.min(limits.timeoutMs || OPTIONAL_PREVIEW_MS, OPTIONAL_PREVIEW_MS);
  return ask({ ...limits, timeoutMs }).catch((error) => {
    if (limits.signal.aborted || !(error instanceof CallboardError)) throw error;
    return otherwise(error);
  });
}

/** A dry run fails with its preview. A real run goes on, and says that it has no counts. */
export const impactFor = (
  isDryRun: boolean | undefined,
  limits: RequestLimits,
  preview: (limits: RequestLimits) => Promise<Impact>,
): Promise<Impact> => (isDryRun ? preview(limits) : optional(limits, preview, impactUnknown));

/** The fields that a description gains. It is still shown if the cluster cannot list dependents. */
export async function dependentsOf(admin: Admin, of: 'topic' | 'queue' | 'group', name: string, limits: RequestLimits) {
  const { dependents, notes } = await optional<Dependents>(
    limits,
    (brief) => admin.dependents(of, name, brief),
    ({ message }) => ({ dependents: [], notes: [`The dependents could not be listed: ${message}.`] }),
  );
  return { dependents, dependentsNotes: notes };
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
