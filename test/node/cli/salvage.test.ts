/** `cluster salvage` on files that a replica has set aside. */
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { compress } from '../../../src/compression/compression.ts';
import { encodeSetAsideHeader } from '../../../src/core/log/format/set-aside.ts';
import { id } from '../../../src/model/ids.ts';
import { stampBatch, stampProducer, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import { epochMarkerBatch, markerBatch } from '../../../src/records/control.ts';
import { batchOf } from '../../support/batches.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { TestNode } from '../../support/node.ts';

const node = await TestNode.start();
const client = await connect({ server: node.server });
const folder = join(node.data, 'set-aside');
await mkdir(folder);
test.after.always(() => client.close().finally(() => node.dispose()));

const record = (value: string) => ({ timestamp: 7, key: 'key', value, headers: [{ key: 'h', value: null }] });
const plain = (value: string) => batchOf([record(value)]);
const end = (producer: number, commit: boolean) =>
  markerBatch({ producer, epoch: 0, commit, coordinatorEpoch: 0, at: 7 }, crc32c);

function inTransaction(producer: number, value: string): Uint8Array {
  const batch = plain(value);
  writeInt16(batch, 21, TRANSACTIONAL_FLAG);
  stampProducer(batch, { producerId: id(producer), producerEpoch: id(0), baseSequence: 0 }, crc32c);
  return batch;
}

async function setAside(name: string, topic: string, batches: Uint8Array[]): Promise<void> {
  for (const [index, batch] of batches.entries()) stampBatch(batch, 0, id(10 + index), id(1));
  const header = encodeSetAsideHeader({ topic, partition: 1, from: 10, to: 10 + batches.length, at: 0 }, crc32c);
  await writeFile(join(folder, `${name}.batches`), Buffer.concat([header, ...batches]));
}

async function salvage(...flags: string[]) {
  const console = testConsole('', { CALLBOARD_SERVER: node.server });
  const code = await cli(['cluster', 'salvage', '--data', node.data, ...flags], testDependencies(), console);
  return { code, text: console.out() + console.err() };
}

async function read(topic: string, partition: number) {
  await client.producer().send({ topic, partition, value: 'end' });
  const messages = [];
  for await (const message of client.reader({ topic, from: 'begin' })) {
    if (message.text() === 'end') break;
    messages.push(message);
  }
  return messages;
}

test.serial('committed records return to their partition once, and aborted and open transactions do not', async (t) => {
  await client.admin().createTopic('orders', { partitions: 2 });
  await setAside('orders', 'orders', [
    inTransaction(1, 'committed'),
    inTransaction(2, 'aborted'),
    batchOf([record('compressed')], { compression: { codec: 'gzip', compress: (bytes) => compress('gzip', bytes) } }),
    end(2, false),
    epochMarkerBatch(crc32c),
    end(1, true),
    inTransaction(1, 'open'),
  ]);
  t.regex(
    (await salvage('--topic', 'orders')).text,
    /orders +1 +10 to 16 +2 .*1 more records of open.*Nothing was published/s,
  );
  t.like(await salvage('--topic', 'orders', '--yes'), { code: 0 });
  t.regex((await salvage('--topic', 'orders', '--yes')).text, /^No records (of orders )?are set aside/);

  const messages = await read('orders', 1);
  t.deepEqual(
    messages.map((message) => [message.partition, String(message.key), message.text()]),
    [
      [1, 'key', 'committed'],
      [1, 'key', 'compressed'],
    ],
  );
  t.deepEqual(
    messages[1]?.headers.map(({ key, value }) => `${key}=${value}`),
    ['h=null', 'restored-from=orders/1/12@7'],
  );
  t.true((await readdir(folder)).includes('orders.batches.salvaged'));
});

test.serial('a damaged file is published up to the damage, into another topic, and the command says so', async (t) => {
  await client.admin().createTopic('rescued', { partitions: 1 });
  const damaged = plain('damaged');
  damaged[damaged.length - 3] = 0;
  await setAside('gone', 'gone', [plain('whole'), damaged]);
  const { code, text } = await salvage('--topic', 'gone', '--into', 'rescued', '--yes');
  t.is(code, 5);
  t.regex(text, /gone\.batches is damaged from byte \d+/);
  t.deepEqual(
    (await read('rescued', 0)).map((message) => message.text()),
    ['whole'],
  );
});

test.serial('a file whose records are refused stays set aside', async (t) => {
  await client.admin().createTopic('narrow', { partitions: 1 });
  await setAside('narrow', 'narrow', [plain('homeless')]);
  t.not((await salvage('--topic', 'narrow', '--yes')).code, 0);
  t.true((await readdir(folder)).includes('narrow.batches'));
});

test.serial('old values go back to a compacted topic only on request', async (t) => {
  await client.admin().createTopic('prices', { partitions: 2, settings: { cleanup: 'compact' } });
  await setAside('prices', 'prices', [plain('old')]);
  t.regex((await salvage('--topic', 'prizes')).text, /No records of prizes are set aside, only of .*prices/);
  t.regex((await salvage('--topic', 'prices', '--yes')).text, /prices is compacted/);
  t.like(await salvage('--topic', 'prices', '--into', 'prices', '--yes'), { code: 0 });
  t.true((await readdir(folder)).includes('prices.batches.salvaged'));
});

test.serial("another cluster's records are refused", async (t) => {
  await client.admin().createTopic('foreign', { partitions: 2 });
  await setAside('foreign', 'foreign', [plain('foreign')]);
  const console = testConsole('', { CALLBOARD_SERVER: node.server });
  const dependencies = { ...testDependencies(), readFolderMetadata: async () => ({ cluster: 'other', topics: [] }) };
  t.is(await cli(['cluster', 'salvage', '--data', node.data, '--topic', 'foreign', '--yes'], dependencies, console), 4);
  t.regex(console.err(), /belongs to cluster other/);
  t.deepEqual(await read('foreign', 1), []);
});
