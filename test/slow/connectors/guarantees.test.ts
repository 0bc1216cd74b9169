/** The four guarantees of the connectors guide, for every kind of connector. */
import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';
import { ADAPTERS, type Adapter, type Pair, RECORD_BYTES_MAX } from '../../support/connectors/adapters.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { framed } from '../../support/filters/framed.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

const RULE = {
  where: '$.n >= 0',
  map: `$exists(fail) ? $error(fail) : {
    "id": id, "n": n, "text": pad ? $pad($string(n), pad, "0") : text,
    "history": history ? $timestamp & " " & $count($keys($headers)[$contains($, "dlq")]) }`,
  backoff: '50ms',
};
const YESTERDAY = Date.now() - 86_400_000;

const row = (id: string, n: number | string, more = ''): Pair => [id, `{"id":"${id}","n":${n}${more}}`];
/** It is a dead letter until the first schema is registered. */
const early = ([key, value]: Pair): Pair<Buffer> => [key, framed(1, Buffer.from(value as string))];

async function start(t: ExecutionContext, adapter: Adapter) {
  const peer = await adapter.start(t);
  const node = await startConnectors(
    t,
    { c: { ...peer.definition, ...RULE } },
    { 'topics.autoCreate': false, 'topics.engine': 'local' },
  );
  const { admin, client, producer, status, readAll } = node;
  await admin.createTopic('in');
  await admin.createTopic('out', { settings: { cleanup: 'compact', batchBytesMax: RECORD_BYTES_MAX } });
  const counts = { written: 0, filtered: 0, deadLetters: 0 };
  const received = async (): Promise<Pair[]> =>
    peer.received?.() ?? (await readAll('out')).map((one) => [String(one.key), one.text()]);
  return {
    ...{ ...node, peer, received },
    async send(...messages: Pair<string | Buffer>[]) {
      for (const [key, given] of messages) {
        const value = given === null ? null : Buffer.from(given);
        await (peer.send?.([key, value], client) ??
          producer.send({ topic: 'in', key, value, timestamp: YESTERDAY, headers: { 'mqtt.retain': '1' } }));
      }
    },
    /** Waits for as many further messages, and checks how they were counted. */
    async counted(added: Partial<typeof counts>) {
      const sum = ({ written, filtered, deadLetters }: typeof counts): number => written + filtered + deadLetters;
      for (const [name, count] of Object.entries(added)) counts[name as 'written'] += count;
      t.like(await status('c', (now) => sum(now) >= sum(counts)), counts);
    },
    /** Waits until these are the latest versions at the target. */
    holds: (...expected: Pair[]) =>
      until(`the target to hold ${JSON.stringify(expected)}`, received, {
        accept: (all) =>
          isDeepStrictEqual(
            expected.map(([key]) => [key, new Map(all).get(key) ?? null]),
            expected,
          ),
      }),
  };
}

type World = Awaited<ReturnType<typeof start>>;

async function valuesArriveUnchanged({ send, counted, holds }: World): Promise<void> {
  const exact = [
    row('long', '9007199254740993'),
    row('fraction', '0.12345678901234567890123'),
    row('zeros', '1.10'),
    row('text', 1, ',"text":"é😀\\n\\"\\\\"'),
  ];
  await send(...exact, ['marked', `\ufeff${row('marked', 1)[1]}`], row('padded', '1234567890123456789', ',"pad":-20'));
  await counted({ written: 6 });
  await holds(...exact, row('marked', 1), row('padded', '1234567890123456789', ',"text":"01234567890123456789"'));
}

async function recordsAreAccountedFor(t: ExecutionContext, world: World, { refusal }: Adapter): Promise<void> {
  const { send, counted, holds, deadLetters, admin } = world;
  const large = row('large', 1, `,"text":"${'x'.repeat(2 * RECORD_BYTES_MAX)}"`);
  const latin1: Pair<Buffer> = ['latin1', Buffer.from('{"id":"é","n":1}', 'latin1')];
  await send(
    row('before', 1),
    row('dropped', -1),
    row('failing', 1, ',"fail":"no good"'),
    latin1,
    large,
    row('after', 1),
  );
  await counted({ written: refusal ? 2 : 3, filtered: 1, deadLetters: refusal ? 3 : 2 });
  await holds(
    row('before', 1),
    ['dropped', null],
    ['failing', null],
    refusal ? ['large', null] : large,
    row('after', 1),
  );
  const reasons: Record<string, RegExp | undefined> = { failing: /^map: no good/, latin1: /not UTF-8/, large: refusal };
  for (const letter of await deadLetters('c', refusal ? 3 : 2))
    t.regex(letter.header('dlq.error') ?? '', reasons[String(letter.key)] as RegExp);
  await admin.deadLetters.delete('plugin.connector-c');
}

async function keysEndInTheirLatestState(t: ExecutionContext, world: World, adapter: Adapter): Promise<void> {
  const { send, counted, holds, peer } = world;
  const deletions = (adapter.lacksDeletions ? [] : ['deleted', 'gone']).map((key): Pair => [key, null]);
  await send(
    row('deleted', 1),
    row('left', 1),
    ...[row('stale', 1), row('gone', 1), row('only', 1, ',"history":true')].map(early),
  );
  await counted({ written: 2, deadLetters: 3 });
  const sentBy = Date.now();
  await send(row('left', -1), row('stale', 2), ...deletions);
  await counted({ written: 1 + deletions.length, filtered: 1 });
  await holds(...deletions, adapter.isKeyed ? ['left', null] : row('left', 1));

  await world.redrive('c');
  await counted({ deadLetters: 3 });
  await world.register('any', {}, 'JSON');
  await world.redrive('c');
  const outdated = adapter.isKeyed ? 1 + deletions.length / 2 : 0;
  await counted({ written: 3 - outdated, filtered: outdated });
  const only = await until('the redriven record', async () => new Map(await world.received()).get('only'));
  const [timestamp, deadLetterHeaders] = JSON.parse(only as string)
    .history.split(' ')
    .map(Number);
  t.true(peer.send ? timestamp <= sentBy : timestamp === YESTERDAY);
  t.is(deadLetterHeaders, 0);
  if (adapter.isKeyed) await holds(row('stale', 2), ...deletions);
}

async function anOutageMakesNoDeadLetter({ peer, send, status, counted, holds }: World): Promise<void> {
  peer.setDown?.(true);
  await send(row('waiting', 1), row('waiting', 2));
  await status('c', ({ state }) => state === 'retrying');
  peer.setDown?.(false);
  await counted({ written: 2 });
  await holds(row('waiting', 2));
}

for (const adapter of ADAPTERS)
  needs(adapter.needs)(`${adapter.name} keeps the four guarantees`, async (t) => {
    const world = await start(t, adapter);
    await valuesArriveUnchanged(world);
    await recordsAreAccountedFor(t, world, adapter);
    await keysEndInTheirLatestState(t, world, adapter);
    if (world.peer.setDown) await anOutageMakesNoDeadLetter(world);
  });
