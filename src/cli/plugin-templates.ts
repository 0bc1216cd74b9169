/** The files that `callboard plugin new` writes. A plugin's name needs no escaping. */

const pluginOf = (name: string): string => `\
/** Gives each key of the topic "${name}.in" an actor, which counts the key's messages and reports once they pause. */
import { defineActors } from 'callboard/plugin';

interface State {
  count: number;
}

export default defineActors({
  name: '${name}',
  from: { topics: '${name}.in' },
  initial: (): State => ({ count: 0 }),
  receive(_message, self) {
    self.state.count++;
    self.setAlarm('5s');
  },
  alarm(self) {
    self.publish({ topic: '${name}.out', key: self.key, value: JSON.stringify(self.state) });
    self.delete();
  },
});
`;

const testOf = (name: string): string => `\
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testPlugin } from 'callboard/testing';
import definition from './${name}.ts';

test('a key is reported five seconds after its last message', async (t) => {
  const plugin = await testPlugin(definition);
  t.after(() => plugin.stop());

  await plugin.consume({ topic: '${name}.in', key: 'ada', value: 'hello' });
  await plugin.advance(4_000);
  await plugin.consume({ topic: '${name}.in', key: 'ada', value: 'hello again' });
  await plugin.advance(4_000);
  assert.equal(plugin.published.length, 0);

  await plugin.advance(1_000);
  assert.deepEqual(plugin.published.map((message) => message.json()), [{ count: 2 }]);
});
`;

/** By file name. */
export const templatesOf = (name: string): Record<string, string> => ({
  [`${name}.ts`]: pluginOf(name),
  [`${name}.test.ts`]: testOf(name),
});
