/** Lets an operator's action be taken back. */
import type { Impact } from '../../model/impact.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import { type Run, tryRead } from './operation.ts';

/** Spread it into the action's requests. It is empty if the cluster keeps nothing, because a node of an earlier release would refuse the field. */
export type UndoField = { readonly undo?: string };

/** Picks the field from the options of a method. */
export const undoing = (options: UndoField | undefined): UndoField => (options?.undo ? { undo: options.undo } : {});

const NO_OFFER = 'No undo is offered. An administrator can check with "callboard undo list" whether anything was kept.';

/** Runs an action, and adds to its impact how it is taken back. */
export async function withUndo<T extends Impact | { readonly impact: Impact }>(
  client: Pick<Client, 'call'>,
  run: Run,
  action: (field: UndoField) => Promise<T>,
): Promise<T> {
  const id = await offeredId(client, run);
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

/** Any other failure stops the action, which would otherwise be final without notice. */
async function offeredId(client: Pick<Client, 'call'>, { limits }: Run): Promise<string | undefined> {
  try {
    return (await client.call({ call: 'undo', action: 'offer' }, limits)).offered;
  } catch (error) {
    if (error instanceof CallboardError && error.code === 'UNKNOWN_CALL') return undefined;
    throw error;
  }
}
