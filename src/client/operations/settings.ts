/** The changes of settings that may shorten a retention. */

import type { SettingChange } from '../../model/metadata/live-settings.ts';
import type { Impact } from '../../model/operations/impact.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import type { Client } from '../client.ts';
import type { Run } from './operation.ts';
import { withUndo } from './undo.ts';

/** @param impact the result of the change's preview. */
export function alterTopic(
  client: Pick<Client, 'call'>,
  name: string,
  { partitions, settings }: { readonly partitions?: number | undefined; readonly settings: Partial<TopicSettings> },
  impact: Impact,
  run: Run,
): Promise<{ topic: Topic; impact: Impact }> {
  return withUndo(client, run, async (undo) => {
    const count = partitions === undefined ? {} : { partitions };
    const { topic } = await client.call({ call: 'alterTopic', name, settings, ...count, ...undo }, run.limits);
    return { topic, impact };
  });
}

/** @param impact the result of the change's preview. */
export function alterSettings(
  client: Pick<Client, 'call'>,
  changes: readonly SettingChange[],
  impact: Impact,
  run: Run,
): Promise<Impact> {
  return withUndo(client, run, async (undo) => {
    await client.call({ call: 'alterSettings', changes, validateOnly: run.dryRun === true, ...undo }, run.limits);
    return impact;
  });
}
