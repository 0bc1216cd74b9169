/** What work on schemas costs: the limits and turns of calls, and registration in a large registry. */
import test, { type ExecutionContext } from 'ava';
import { startWorkerProcess } from '../../../runtime/processes/worker-process.ts';
import { CALL_LIMITS, SchemaCalls } from '../../../src/admin/schemas/schema-calls.ts';
import type { DocumentWrite } from '../../../src/model/metadata/documents.ts';
import type { Schema } from '../../../src/model/metadata/schemas.ts';
import { deleteVersions, findVersion, register } from '../../../src/schemas/changes.ts';
import { Fingerprints } from '../../../src/schemas/fingerprints.ts';
import { performCall, type RunSchemaCall, SchemaFailure } from '../../../src/schemas/functions.ts';
import { documentWrite, Registry } from '../../../src/schemas/registry.ts';

const json = (schema: object) => ({ schemaType: 'JSON', text: JSON.stringify(schema), references: [] }) as const;
const avro = (schema: object) => ({ ...json(schema), schemaType: 'AVRO' }) as const;

function queueOf(t: ExecutionContext, limits = CALL_LIMITS): SchemaCalls {
  const module = new URL('../../../src/node/schema-process.ts', import.meta.url);
  const queue = new SchemaCalls(
    async (memoryBytes, receive) => startWorkerProcess(module, memoryBytes, receive),
    limits,
  );
  t.teardown(() => queue.close());
  return queue;
}

test('a call that never ends is stopped, and the next one runs', async (t) => {
  const run = queueOf(t, { ...CALL_LIMITS, timeMs: 4_000 }).runnerFor('user');
  const endless = run(
    'compare',
    json({ patternProperties: { '^(a+)+$': false } }),
    json({ properties: { [`${'a'.repeat(60)}!`]: {} } }),
  );
  const next = run('decode', avro({ type: 'int' }), Buffer.of(2));
  await t.throwsAsync(endless, { instanceOf: SchemaFailure, message: /took more than 4000 ms/ });
  t.is(await next, '1');
});

test('users take turns, and a decoded value has a size limit', async (t) => {
  const queue = queueOf(t);
  const order: string[] = [];
  const users = ['busy', 'busy', 'busy', 'busy', 'calm'];
  await Promise.all(
    users.map((user) =>
      queue
        .runnerFor(user)('fingerprints', [])
        .then(() => order.push(user)),
    ),
  );
  t.deepEqual(order, ['busy', 'calm', 'busy', 'busy', 'busy']);

  const items = { type: 'record', name: 'R', fields: [{ name: 'a'.repeat(100_000), type: 'boolean' }] };
  // The count 200,000, that many booleans, and the end of the array.
  const payload = Buffer.concat([Buffer.of(0x80, 0xb5, 0x18), Buffer.alloc(200_001)]);
  await t.throwsAsync(queue.runnerFor('busy')('decode', avro({ type: 'array', items }), payload), {
    message: /more than \d+ characters/,
  });
});

/** A registry without a node, which counts the schemas that its calls parse. */
function localRegistry() {
  const registry = new Registry();
  const counts = { parsed: 0 };
  const run = (async (name, ...args) => {
    counts.parsed += Array.isArray(args[0]) ? args[0].length : 1;
    const { result, error } = await performCall({ name, args });
    if (error !== undefined) throw new SchemaFailure(error);
    return result;
  }) as RunSchemaCall;
  const workspace = { registry, fingerprints: new Fingerprints(), run };
  const write = (writes: readonly DocumentWrite[]): void => {
    const version = registry.version + 1;
    const documents = writes.flatMap(({ key, json }) => (json === null ? [] : [{ key, json, version }]));
    registry.apply({ version, documents, deleted: writes.filter(({ json }) => json === null).map(({ key }) => key) });
  };
  const add = async (subject: string, schema: Schema): Promise<number> => {
    const { result, writes, stored } = await register(workspace, subject, schema);
    write(writes);
    stored?.();
    return result.id;
  };
  return { ...workspace, counts, write, add };
}

const fixed = (size: number, spelling: object = { name: 'a.F' }): Schema => ({
  schemaType: 'AVRO',
  schema: JSON.stringify({ type: 'fixed', size, ...spelling }),
  references: [],
});

test('a registration parses as much in a large registry as in a small one', async (t) => {
  const { add, counts } = localRegistry();
  const costs = new Set<number>();
  for (let size = 1; size <= 10_000; size++) {
    counts.parsed = 0;
    await add(`subject-${size}`, fixed(size));
    costs.add(counts.parsed);
  }
  t.is(costs.size, 1);
  t.is(await add('copy', fixed(77, { name: 'F', namespace: 'a' })), 77);
});

test('schemas that were stored once per spelling, or that no longer parse, keep their ids', async (t) => {
  const local = localRegistry();
  const spellings = [fixed(1), fixed(1, { name: 'F', namespace: 'a' }), { ...fixed(1), schema: '"unknown"' }];
  local.write([
    ...spellings.map((schema, index) => documentWrite('schema', index + 1, schema)),
    documentWrite(
      'subject',
      'old',
      [1, 2, 3].map((id) => ({ version: id, id })),
    ),
    documentWrite('lastId', '', 3),
  ]);
  for (const [index, schema] of spellings.entries()) t.is(await local.add('old', schema), index + 1);
  const third = fixed(1, { name: 'a.F', namespace: 'ignored' });
  t.like(await findVersion(local, local.registry.history('old'), third), { id: 2 });
  t.is(await local.add('new', third), 1);

  for (const permanent of [false, true]) local.write(deleteVersions(local.registry, 'old', null, permanent).writes);
  t.is(local.registry.count('schema'), 1);
  for (const permanent of [false, true]) local.write(deleteVersions(local.registry, 'new', null, permanent).writes);
  t.is(await local.add('new', third), 4);
});
