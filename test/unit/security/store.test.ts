/** When a login may use the main thread's copy of the policy without asking for a newer one. */
import test from 'ava';
import type { System } from '../../../runtime/threads/system.ts';
import { id } from '../../../src/model/ids.ts';
import { PolicyStore } from '../../../src/node/security/store.ts';
import { policyOptionsOf } from '../../../src/settings/auth.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';

test('the policy is read again unless the shard has the version of the copy', async (t) => {
  let [version, reads] = [1, 0];
  const ask = async () => {
    reads++;
    return { type: 'documents', version, documents: [] };
  };
  const { settings } = resolveSettings({ flags: {}, machine: thisMachine() });
  const store = new PolicyStore({ ask } as unknown as System, id(1), policyOptionsOf(settings));
  const seenBy = async (shardVersion?: number) => ({ version: (await store.readFor(shardVersion)).version, reads });
  t.deepEqual(await seenBy(1), { version: 1, reads: 1 });
  t.deepEqual(await seenBy(1), { version: 1, reads: 1 });
  version = 2;
  t.deepEqual(await seenBy(2), { version: 2, reads: 2 });
  version = 3;
  t.deepEqual(await seenBy(1), { version: 3, reads: 3 });
  t.deepEqual(await seenBy(undefined), { version: 3, reads: 4 });
});
