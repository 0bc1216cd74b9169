/** Makes and applies undo entries with a client of any release that has them. */
import type { Client } from '../../../src/client/index.ts';
import { until } from '../until.ts';

/** Deletes a queue as the CLI does. An application's `queues.delete()` would be final. */
export async function deleteQueueUndoably(client: Client, name: string): Promise<void> {
  const { offered } = await client.call({ call: 'undo', action: 'offer' });
  await client.call({ call: 'dropQueue', name, undo: offered as string });
}

export async function undo(client: Client, action: string, subject: string): Promise<void> {
  const admin = client.admin().undo;
  const find = async () => (await admin.list()).find((entry) => entry.action === action && entry.subject === subject);
  await admin.apply((await until(`the undo entry of ${subject}`, find)).id);
}
