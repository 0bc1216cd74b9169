/**
 * Record batches from real Kafka clients, in every codec, pass validation and can be read by the TypeScript client.
 * Each line of `fixtures/batches/<client>-<version>.txt` has a codec, a record count and a base64 batch. All clients
 * sent the records that {@link sent} rebuilds.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { PartitionStream } from '../../../../src/client/fetch/partition-stream.ts';
import { id } from '../../../../src/model/ids.ts';
import { CODECS, codecOf, readAttributes } from '../../../../src/records/batch.ts';
import { checkBatch } from '../../../../src/records/batch-check.ts';

interface Sample {
  readonly codec: string;
  readonly count: number;
  readonly batch: Uint8Array;
}

const folder = new URL('../../../support/protocols/kafka/fixtures/batches/', import.meta.url);
const samples = new Map<string, readonly Sample[]>(
  readdirSync(folder).map((file) => {
    const lines = readFileSync(new URL(file, folder), 'utf8').trimEnd().split('\n');
    const read = lines.map((line): Sample => {
      const [codec = '', count, batch = ''] = line.split(' ');
      return { codec, count: Number(count), batch: new Uint8Array(Buffer.from(batch, 'base64')) };
    });
    return [file.replace('.txt', ''), read];
  }),
);

/** Sixteen copies span several blocks in every block-based codec. */
const LONG_VALUE = 'all the world is a stage, and all the men and women merely players; '.repeat(120);

/** The expected messages: five short or sixteen long values, including one null key and one null value. */
const sent = (count: number): unknown[] =>
  Array.from({ length: count }, (_none, index) => ({
    topic: 'stage',
    partition: 0,
    offset: index,
    timestamp: 1_700_000_000_000 + index,
    key: index === 1 ? null : Buffer.from(`k${index}`),
    value: index === 2 ? null : Buffer.from(count === 5 ? 'hello' : LONG_VALUE),
    headers: [
      { key: 'name', value: Buffer.from('value') },
      { key: 'empty', value: Buffer.alloc(0) },
    ],
  }));

function messagesOf(batch: Uint8Array): unknown[] {
  const stream = new PartitionStream('stage', id(1), id(0), id(0));
  stream.add(batch);
  const messages: unknown[] = [];
  for (let message = stream.take(); message !== null; message = stream.take()) messages.push(message);
  return messages;
}

for (const [client, batches] of samples) {
  test(`${client}: batches are valid and decode to the original messages`, (t) => {
    for (const { codec, count, batch } of batches) {
      t.is(codecOf(readAttributes(batch)), codec as (typeof CODECS)[number]);
      t.is(checkBatch(batch, crc32c), null, codec);
      // The broker keeps batches in shared memory.
      const shared = new Uint8Array(new SharedArrayBuffer(batch.length));
      shared.set(batch);
      t.deepEqual(messagesOf(shared), sent(count), `${codec} ${count}`);
    }
  });
}

test('fixtures cover every codec at least four times, and both raw and xerial-framed snappy', (t) => {
  const of = (codec: string): Sample[] => [...samples.values()].flat().filter((sample) => sample.codec === codec);
  for (const codec of CODECS) t.true(of(codec).length >= 4, codec);
  const framed = of('snappy').filter(({ batch }) => Buffer.from(batch).includes('SNAPPY'));
  t.true(framed.length >= 2 && framed.length <= of('snappy').length - 2);
});
