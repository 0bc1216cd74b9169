/** For tests whose subject is that files go. */
import type { Client } from '../../src/client/index.ts';

/** Makes all earlier actions final. */
export async function forgetUndo(client: Client): Promise<void> {
  const { undo } = client.admin();
  for (const { id } of await undo.list()) await undo.forget(id);
}
