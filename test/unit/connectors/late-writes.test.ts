/** A former leader's late write makes its successor send the keyed records again. */
import test from 'ava';
import { LateWrites } from '../../../src/connectors/late-writes.ts';
import type { PluginState } from '../../../src/plugins/index.ts';

function sharedState(): PluginState {
  const values = new Map<string, unknown>();
  return {
    get: async (key: string) => values.get(key),
    update: async (key: string, change: (value: unknown) => unknown) =>
      values.set(key, change(values.get(key))).get(key),
  } as PluginState;
}

/** Loses the partition during its write. */
function writeLate(state: PluginState, from: number): Promise<void> {
  let leads = true;
  const confirm = async () => (leads ? undefined : Promise.reject(new Error('not the leader')));
  return new LateWrites(state, '1', 0).guard(from, confirm, () => {
    leads = false;
  });
}

test('the successor goes back to the earliest late write, also to one that comes during its repair', async (t) => {
  const state = sharedState();
  const successor = new LateWrites(state, '1', 0);
  t.is(await successor.startOffset(50), 50);
  await t.throwsAsync(writeLate(state, 20), { message: 'not the leader' });
  await t.throwsAsync(successor.checkNotes(), { message: /from offset 20/ });
  t.is(await successor.startOffset(50), 20);
  await successor.checkNotes();

  await t.throwsAsync(writeLate(state, 30));
  await successor.repaired();
  await t.throwsAsync(successor.checkNotes());
  t.is(await successor.startOffset(50), 20);
  await successor.repaired();
  t.is(await successor.startOffset(50), 50);
});

test('a node that knows that it no longer leads writes nothing, and leaves no note', async (t) => {
  const state = sharedState();
  const refuse = () => Promise.reject(new Error('not the leader'));
  await t.throwsAsync(new LateWrites(state, '1', 0).guard(5, refuse, () => t.fail('it has written')));
  t.is(await new LateWrites(state, '1', 0).startOffset(50), 50);
});
