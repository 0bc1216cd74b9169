/** A failure here means a breaking change: fix the code instead of recording the folder again. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { dumpFolder, type Row } from '../../../src/cli/log/dump.ts';
import { diskFolder } from '../../../src/cli/log/files.ts';
import { StoredBatches } from '../../../src/cli/log/stored-batches.ts';
import { verifyFolder } from '../../../src/cli/log/verify.ts';
import { connect } from '../../../src/client/index.ts';
import { decompress } from '../../../src/compression/compression.ts';
import type { Finding } from '../../../src/core/log/inspect/inspect.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { TestNode } from '../../support/node.ts';
import { PACK_ROUNDS, packsOf, WIDE_PARTITIONS, wideValue } from '../../support/packs.ts';
import { until } from '../../support/until.ts';

const OFFSETS = Array.from({ length: 2 * PACK_ROUNDS }, (_, offset) => offset);

function restore(t: ExecutionContext): string {
  const data = restoreFolder('packs');
  t.teardown(() => rmSync(data, { recursive: true, force: true }));
  return data;
}

async function damageIn(data: string): Promise<Finding[]> {
  const findings: Finding[] = [];
  await verifyFolder({ folder: diskFolder(data), crc32c, report: (finding) => findings.push(finding) });
  return findings.filter(({ kind }) => kind === 'damage');
}

test('a recorded folder of format 6 serves its packed records, before and after their merge', async (t) => {
  const data = restore(t);
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 6);
  t.is(packsOf(data).length, 1);
  const node = await TestNode.start({ data, shards: 2 });
  t.teardown(() => node.kill());
  await using client = await connect({ server: node.server });
  const read = async (): Promise<string[]> => {
    const wrong = new Set(
      OFFSETS.flatMap((offset) => Array.from({ length: WIDE_PARTITIONS }, (_, at) => `${at}/${offset}`)),
    );
    for await (const message of client.find({ topic: 'wide', since: 0 }))
      if (message.text() === wideValue(message.partition, message.offset))
        wrong.delete(`${message.partition}/${message.offset}`);
    return [...wrong];
  };
  t.deepEqual(await read(), []);
  await until('the merge', () => packsOf(data).length === 0);
  t.deepEqual(await read(), []);
  await node.stop();
  t.deepEqual(await damageIn(data), []);
});

test('log verify passes an intact pack, and locates a flipped bit in a batch or a directory', async (t) => {
  const data = restore(t);
  t.deepEqual(await damageIn(data), []);
  const [file = ''] = packsOf(data);
  const bytes = readFileSync(join(data, file));
  for (const at of [bytes.indexOf('7/13 xxx'), bytes.findLastIndex((byte) => byte !== 0)])
    bytes[at] = ~(bytes[at] ?? 0);
  writeFileSync(join(data, file), bytes);
  const findings = await damageIn(data);
  t.is(findings.length, 2);
  t.like(findings, [
    { file, what: 'a copy of the directory does not match its checksum' },
    { file, partition: FIRST_USER_PARTITION + 7, offset: 13, next: 14 },
  ]);
  rmSync(join(data, file));
  t.like((await damageIn(data))[0], { file, what: 'the pack is missing' });
});

test('log dump and salvage find the batches in the segment, the pack and the journal', async (t) => {
  const data = restore(t);
  const partition = FIRST_USER_PARTITION;
  const rows: Row[] = [];
  await dumpFolder({
    ...{ folder: diskFolder(data), partitions: [partition], from: 0, count: Number.POSITIVE_INFINITY },
    ...{ entries: false, records: false, journal: true, crc32c, decompress },
    emit: (row): undefined => void rows.push(row),
  });
  const batches = rows.flatMap((row) => (row.row === 'batch' && 'base' in row ? [row] : []));
  t.deepEqual([...new Set(batches.map(({ base }) => base))], OFFSETS);
  t.true(batches.some(({ file }) => file.endsWith('.pack')));
  const stored = await StoredBatches.open(diskFolder(data));
  t.deepEqual(
    (await stored.of(partition)).map(({ entry }) => entry.base),
    OFFSETS,
  );
});
