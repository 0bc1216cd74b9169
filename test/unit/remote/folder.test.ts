/** A folder store on a mount that can neither rename nor link. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from 'ava';
import { folderStore, type Readers } from '../../../src/object-stores/folder.ts';

const root = mkdtempSync(join(tmpdir(), 'callboard-folder-'));
test.after.always(() => rmSync(root, { recursive: true }));
const storeFor = (readers?: Readers) => folderStore(pathToFileURL(root), (request) => request(), readers);
const failure = (code: string) => Promise.reject(Object.assign(new Error(code), { code }));
const CONTENT = Buffer.from('whole');

/** The next write to each of these paths ends after two bytes. */
const interrupted = new Set<unknown>();
const { open, unlink } = fs;
fs.rename = fs.link = () => failure('ENOSYS');
fs.unlink = (path) => (String(path).includes('undeletable') ? failure('EPERM') : unlink(path));
fs.open = async (path, flags, mode) => {
  const file = await open(path, flags, mode);
  if (flags === 'w' && interrupted.delete(path)) file.writeFile = () => file.write('wh').then(() => failure('EIO'));
  return file;
};
syncBuiltinESMExports();

for (const folder of ['plain', 'undeletable'])
  test(`an object in the folder ${folder} is absent until it is whole, and then stays whole`, async (t) => {
    const [writer, reader, key] = [storeFor(), storeFor(), `${folder}/a`];
    interrupted.add(join(root, key));
    await t.throwsAsync(writer.put(key, CONTENT), { message: 'EIO' });
    t.like(await t.throwsAsync(reader.get(key, [0, 1])), { kind: 'missing' });
    t.deepEqual([await reader.list(folder), await reader.entries(folder)], [[], []]);
    await writer.put(key, CONTENT);
    interrupted.add(join(root, key));
    await writer.put(key, CONTENT);
    await writer.deleteTemporaries?.(folder, () => true);
    t.deepEqual([await reader.get(key), await reader.list(folder)], [CONTENT, ['a']]);
  });

test('the cleanup deletes a partial object with its marker', async (t) => {
  const store = storeFor();
  await store.put('cleaned/a', CONTENT);
  interrupted.add(join(root, 'cleaned/b'));
  await t.throwsAsync(store.put('cleaned/b', CONTENT));
  await store.deleteTemporaries?.('cleaned', (name) => name === 'b');
  t.deepEqual(await store.list('cleaned'), ['a']);
  await store.delete('cleaned/a');
  t.deepEqual(readdirSync(join(root, 'cleaned')), []);
});

test('a second writer that is killed after the first has finished leaves no partial object', async (t) => {
  const store = storeFor();
  await store.put('raced/a', CONTENT);
  await store.deleteTemporaries?.('raced', () => true);
  await fs.truncate(join(root, 'raced/a'), 2);
  t.like(await t.throwsAsync(store.get('raced/a')), { kind: 'missing' });
});

test('files for other programs are not written in place', async (t) => {
  await t.throwsAsync(storeFor('programs').put('lake/a', CONTENT), { message: 'ENOSYS' });
  t.deepEqual(readdirSync(join(root, 'lake')), []);
});
