/** Deletes the retained MQTT messages that a filter matches, which takes the broker several requests. */
import { type Impact, NO_IMPACT } from '../model/operations/impact.ts';
import type { Client } from './client.ts';
import type { DestructiveOptions } from './operation.ts';

export async function deleteRetained(client: Client, filter: string, options: DestructiveOptions): Promise<Impact> {
  for (let [deleted, { seen }] = [0, options]; ; seen = undefined) {
    const step = await client.operate({ call: 'deleteMqttRetained', filter }, { ...options, seen });
    deleted += step.deleted;
    if (!step.more) return { ...NO_IMPACT, deleted };
  }
}
