/** The operation that deletes a topic. */
import type { Impact } from '../../model/operations/impact.ts';
import type { Client } from '../client.ts';
import type { Run } from './operation.ts';
import { withUndo } from './undo.ts';

/** @param preview what the deletion drops, as its dry run has reported. */
export const deleteTopic = (client: Client, name: string, preview: Impact, run: Pick<Run, 'limits'>): Promise<Impact> =>
  withUndo(client, run, async (undo) => {
    await client.admin().deleteTopic(name, { ...run.limits, ...undo });
    return preview;
  });
