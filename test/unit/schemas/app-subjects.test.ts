/** Deleting an app's subjects frees their room, and leaves everything that others need. */
import test from 'ava';
import { deleteSubjectsOf } from '../../../src/admin/schemas/app-subjects.ts';
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import type { Workspace } from '../../../src/schemas/changes.ts';
import { documentWrite, Registry } from '../../../src/schemas/registry.ts';

const OPTIONS = { match: 'any', encoding: 'auto', onFailure: 'reject' } as const;

function world() {
  const registry = new Registry();
  const write = (writes: readonly DocumentWrite[]): void => {
    const version = registry.version + 1;
    const documents = writes.flatMap(({ key, json }) => (json === null ? [] : [{ key, json, version }]));
    registry.apply({ version, documents, deleted: writes.filter(({ json }) => json === null).map(({ key }) => key) });
  };
  let lastId = 0;
  const add = (subject: string, refersTo: readonly string[] = []): number => {
    const id = ++lastId;
    const references = refersTo.map((name) => ({ name, subject: name, version: 1 }));
    write([
      documentWrite('schema', id, { schemaType: 'AVRO', schema: `"${subject}"`, references }),
      documentWrite('subject', subject, [{ version: 1, id }]),
    ]);
    return id;
  };
  const store: Parameters<typeof deleteSubjectsOf>[0] = {
    async change(_caller, decide) {
      const { result, writes } = await decide({ registry } as Workspace);
      write(writes);
      // This throws if a reference dangles.
      for (const { id } of registry.allVersions(true))
        for (const { subject } of registry.schema(id).references) registry.versions(subject, true);
      return result;
    },
  };
  return {
    registry,
    write,
    add,
    remove: (app: string) => deleteSubjectsOf(store, { user: 'admin', address: '' }, app),
  };
}

test('subjects that another app refers to or is bound to stay, as does a schema that it also has', async (t) => {
  const { registry, write, add, remove } = world();
  add('shop.money');
  add('shop.order', ['shop.money']);
  add('bank.payment', ['shop.order']);
  add('shop.bound');
  add('shop.part');
  add('shop.whole', ['shop.part']);
  add('shopping.list');
  write([
    documentWrite('subject', 'bank.copy', [{ version: 1, id: add('shop.equal'), deleted: true }]),
    documentWrite('topic', 'bank.events', { value: ['shop.bound'], key: [], ...OPTIONS }),
    documentWrite('topic', 'shop.events', { value: ['shop.whole'], key: [], ...OPTIONS }),
    documentWrite('compatibility', 'shop.whole', 'NONE'),
    documentWrite('compatibility', 'shop.order', 'NONE'),
  ]);
  t.deepEqual((await remove('shop')).sort(), ['shop.equal', 'shop.part', 'shop.whole']);
  t.deepEqual([registry.count('subject'), registry.count('schema')], [6, 6]);
  t.deepEqual([registry.names('topic'), registry.names('compatibility')], [['bank.events'], ['shop.order']]);
  t.deepEqual(await remove('shop'), []);
});

test('many subjects go in several changes, whatever the order of their references', async (t) => {
  const { registry, add, remove } = world();
  const names = Array.from({ length: 1_200 }, (_, index) => `shop.s${index}`);
  for (const [index, name] of names.entries()) add(name, index < 600 ? names.slice(index + 600, index + 601) : []);
  t.is((await remove('shop')).length, names.length);
  t.is(registry.chars, 0);
});
