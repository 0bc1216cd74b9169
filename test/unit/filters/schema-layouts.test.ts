/** How a shard gets the layouts that its filters need. */
import test from 'ava';
import { SchemaLayouts } from '../../../actors/messaging/schema-layouts.ts';
import { id } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { framed } from '../../support/filters/framed.ts';

function startShard() {
  const metadata = Object.assign(new ShardMetadata(id(1)), { loaded: true });
  const due: (() => void)[] = [];
  const shard = { now: 0, poolCalls: 0, isPoolFull: false };
  const layouts = new SchemaLayouts(metadata, {
    monotonic: () => shard.now,
    after: (_ms, then) => due.push(then),
    run: (_functionName, _source, then) =>
      due.push(() => then(shard.isPoolFull ? 'full' : null, `{"call":${++shard.poolCalls}}`)),
  });
  const register = (): void => {
    const documents = { lastId: 1, schema: { schemaType: 'AVRO', schema: '"int"', references: [] } };
    const written = Object.entries(documents).map(([kind, value]) => ({
      key: kind === 'schema' ? 'schema/1' : 'lastId/',
      json: JSON.stringify(value),
      version: 1,
    }));
    metadata.apply({ type: 'documents', namespace: 'schemas', version: 1, written, deleted: [] });
  };
  const step = (ms = 100): void => {
    shard.now += ms;
    for (const run of due.splice(0)) run();
  };
  return { metadata, shard, layouts, register, step };
}

test('a message that arrives before its schema waits for it, and a full thread pool only delays it', (t) => {
  const { shard, layouts, register, step } = startShard();
  const loaded: string[] = [];
  t.is(layouts.missingFor(framed(1)), 1);
  for (const waiter of ['a', 'a', 'b']) layouts.load(1, (text) => loaded.push(text), waiter);
  step();
  register();
  shard.isPoolFull = true;
  step();
  step();
  shard.isPoolFull = false;
  step();
  step();
  t.deepEqual(loaded, ['{"call":2}', '{"call":2}']);
  t.is(layouts.missingFor(framed(1)), null);
  t.like(layouts.of(1), { call: 2 });
});

test('bytes that only look like a schema id are waited for once at most, unless the metadata may be stale', (t) => {
  const { metadata, layouts, step } = startShard();
  t.deepEqual(
    [1, 1_000, -1].map((schemaId) => layouts.missingFor(framed(schemaId))),
    [1, null, null],
  );
  step(3_000);
  t.is(layouts.missingFor(framed(1)), null);
  metadata.loaded = false;
  t.is(layouts.missingFor(framed(1_000)), 1_000);
});
