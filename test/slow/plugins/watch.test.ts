/** `plugin.watch`, the code that a restarted process runs, and changes that would lose a store. */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { readTexts } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-watch-'));
function save(name: string, text: string): void {
  writeFileSync(join(folder, 'saving'), text);
  renameSync(join(folder, 'saving'), join(folder, name));
}
const source = (from: string, more = '') =>
  `import word from '${from}';
  export default { name: 'say', ${more} intercept: { topics: 'say', handle: () => ({ reject: 'says ' + word }) } };`;
save('word.ts', "export default 'one';");
save('say.ts', source('./word.js'));
const node = await TestNode.start({
  flags: ['--plugins', join(folder, 'say.ts'), '--plugin-watch', '--plugin-folder', folder],
});
const client = await connect({ server: node.server });
const [admin, producer] = [client.admin(), client.producer()];
const said = () => producer.send({ topic: 'say' }).catch(({ message }) => /says (\w+)/.exec(message)?.[1]);
const says = (word: string) => until(async () => (await said()) === word);
async function refused(change: () => void): Promise<void> {
  const count = () => node.output.split('cannot reload a changed plugin').length;
  const before = count();
  change();
  await until(() => count() > before);
}

test.after.always(async () => {
  await client.close();
  await node.dispose();
  rmSync(folder, { recursive: true });
});

test.serial(
  'a changed import is reloaded and changes the digest, also after a syntax error or a missing file',
  async (t) => {
    const [first] = await admin.listPlugins();
    t.regex((await callboard(['plugin', 'list'], node)).stdout, new RegExp(` ${first?.digest} `));
    save('word.ts', "export default 'two';");
    await says('two');
    t.not((await admin.listPlugins())[0]?.digest, first?.digest);
    await refused(() => save('word.ts', 'export default ,'));
    t.is(await said(), 'two');
    save('word.ts', "export default 'one';");
    await says('one');
    t.is((await admin.listPlugins())[0]?.digest, first?.digest);
    await refused(() => save('say.ts', source('./later')));
    await refused(() => save('later.ts', 'export default ,'));
    save('later.ts', "export default 'three';");
    await says('three');
  },
);

test.serial(
  'the old code returns after a failed start, although its JavaScript, CommonJS and JSON files are gone',
  async (t) => {
    save('c.json', '"json"');
    save('b.cjs', "module.exports = require('./c.json');");
    save('a.mjs', "export { default } from './b.cjs';");
    save('say.ts', source('./a.mjs'));
    await says('json');
    save('c.json', '"edited"');
    await says('edited');
    await refused(() => {
      save('say.ts', source('./word', "start() { throw new Error('no key') },"));
      for (const name of ['a.mjs', 'b.cjs', 'c.json']) rmSync(join(folder, name));
    });
    t.like(await admin.listPlugins(), [{ state: 'running', lastError: '' }]);
    t.is(await said(), 'edited');
    save('say.ts', source('./word'));
    await says('one');
  },
);

test.serial('neither a reload, new options nor a restart continues with an empty store', async (t) => {
  const counter = (singleton: string) =>
    `export default { name: 'count', options: { additionalProperties: true }, configure: (options) => ({
      consume: { topics: 'in', store: true, singleton: ${singleton}, handle(messages, { store, publish }) {
        for (const _ of messages) publish({ topic: 'out', key: 'k', value: String(store.update('n', (n = 0) => n + 1)) });
      } } }) };`;
  const send = () => producer.send({ topic: 'in', key: 'k' });
  const message = /its store would be empty, because its values are in plugin\.count\.state\.in/;
  save('count.ts', counter('options.single'));
  await admin.addPlugin('count.ts');
  await send();
  await readTexts(client, 'out', 1);
  await t.throwsAsync(admin.addPlugin('count.ts', { single: true }), { message });
  await refused(() => save('count.ts', counter('true')));
  await send();
  t.deepEqual(await readTexts(client, 'out', 2), ['1', '2']);
  await node.stop();
  await node.startAgain();
  await send();
  await until(async () => (await admin.listPlugins()).some(({ lastError }) => message.test(lastError)));
  save('count.ts', counter('false'));
  t.deepEqual(await readTexts(client, 'out', 3), ['1', '2', '3']);
});
