/** Lets an operator's action be taken back. */
import type { Impact } from '../../model/operations/impact.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import { type Run, tryRead, type UndoField } from './operation.ts';

const NO_OFFER = 'No undo is offered. An administrator can check with "callboard undo list" whether anything was kept.';

/** Runs an action, and adds to its impact how it is taken back. */
export async function withUndo<T extends Impact | { readonly impact: Impact }>(
  client: Pick<Client, 'call'>,
  run: Run,
  action: (field: UndoField) => Promise<T>,
): Promise<T> {
  // A failure stops the action, which would otherwise be final without notice.
  const { offered: id } = await client.call({ call: 'undo', action: 'offer' }, run.limits);
  const result = await action(id === undefined ? {} : { undo: id });
  if (id === undefined || run.dryRun) return result;
  const listed = await tryRead(run, (limits) => client.call({ call: 'undo', action: 'list', id }, limits));
  const [entry] = listed instanceof CallboardError ? [] : listed.entries;
  const amend = (impact: Impact): Impact => {
    if (entry !== undefined) return { ...impact, undo: { id, until: entry.until } };
    const hasLoss = impact.deleted > 0 || impact.effects.some(({ dropped }) => dropped > 0);
    return hasLoss ? { ...impact, notes: [...impact.notes, NO_OFFER] } : impact;
  };
  return ('impact' in result ? { ...result, impact: amend(result.impact) } : amend(result)) as T;
}
