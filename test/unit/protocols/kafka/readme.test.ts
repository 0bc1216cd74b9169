/** The tables in docs/reference/kafka-compatibility.md match the code. */
import { readFileSync } from 'node:fs';
import test, { type ExecutionContext } from 'ava';
import { writeInt16, writeInt64 } from '../../../../src/base/bytes.ts';
import { PartitionStream } from '../../../../src/client/fetch/partition-stream.ts';
import type { Message } from '../../../../src/client/message.ts';
import { compressorFor } from '../../../../src/compression/compression.ts';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS } from '../../../../src/model/topics/topic.ts';
import { UNALTERED } from '../../../../src/model/topics/topic-defaults.ts';
import { topicConfigs } from '../../../../src/protocols/kafka/config/configs.ts';
import { nodeConfigNames, showConfigs } from '../../../../src/protocols/kafka/config/default-configs.ts';
import { coordinatorErrorOf, type ErrorCode, errorOf, errors } from '../../../../src/protocols/kafka/faults.ts';
import { CONTROL_FLAG, LOG_APPEND_TIME_FLAG, readAttributes } from '../../../../src/records/batch.ts';
import type { BatchOptions } from '../../../../src/records/batch-builder.ts';
import { batchOf, type PlainRecord } from '../../../support/batches.ts';
import { faultCodes } from '../../../support/fault-codes.ts';

const page = readFileSync(new URL('../../../../docs/reference/kafka-compatibility.md', import.meta.url), 'utf8');

/** Returns the body cells of the table between two HTML comment markers. */
function tableOf(mark: string): string[][] {
  const table = page.slice(page.indexOf(`<!-- ${mark} -->`), page.indexOf(`<!-- /${mark} -->`));
  const rows = table.split('\n').filter((line) => line.startsWith('|'));
  return rows.slice(2).map((row) =>
    row
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
}

test('the error code table matches the code', (t) => {
  const nameOf = (code: ErrorCode): string =>
    Object.entries(errors).find(([, one]) => one === code)?.[0] ?? String(code);
  const rows = faultCodes.map((code) => {
    const ofCoordinator = coordinatorErrorOf(code) === errorOf(code) ? '' : nameOf(coordinatorErrorOf(code));
    return [code, nameOf(errorOf(code)), ofCoordinator];
  });
  const shown = tableOf('faults').flatMap(([faults = '', ...rest]) =>
    faults.split(', ').map((code) => [code, ...rest]),
  );
  const renamed = rows.filter(([code, error, ofCoordinator]) => code !== error || ofCoordinator !== '');
  t.deepEqual(shown.sort(), renamed.sort());
});

test('the config table matches the code', (t) => {
  const set = TOPIC_DEFAULTS;
  const topics = showConfigs({ settings: set }, { set, altered: UNALTERED, inForce: set, throttles: [] });
  // A config without a broker-level name is its own synonym.
  const names = topics.map(({ name, synonyms }) => [synonyms?.[0]?.name ?? '', name, topicConfigs.get(name)?.setting]);
  const rows = names.filter(([ofNode]) => nodeConfigNames.includes(ofNode ?? ''));
  t.deepEqual(tableOf('defaults').sort(), rows.map((row) => row.map((one) => `\`${one}\``)).sort());
  t.is(rows.length, nodeConfigNames.length);
});

const plain: PlainRecord = { timestamp: 5, key: 'k', value: 'v', headers: [] };

interface Stored {
  readonly flags?: number;
  readonly base?: number;
  readonly baseTimestamp?: number;
  readonly options?: BatchOptions;
}

/** Builds a stored batch with the given base offset and reads it with the TypeScript client. */
function read(
  records: readonly PlainRecord[],
  { flags = 0, base = 0, baseTimestamp, options }: Stored = {},
): Message[] {
  const batch = batchOf(records, options);
  writeInt64(batch, 0, base);
  writeInt16(batch, 21, readAttributes(batch) | flags);
  if (baseTimestamp !== undefined) writeInt64(batch, 27, baseTimestamp);
  const stream = new PartitionStream('topic', id(1), id(3), id(base));
  stream.add(batch);
  const messages: Message[] = [];
  for (let message = stream.take(); message !== null; message = stream.take()) messages.push(message);
  return messages;
}

/** One check per row of the record mapping table. */
const claims: Readonly<Record<string, (t: ExecutionContext) => void>> = {
  'topic, partition, offset': (t) => {
    const [first, second] = read([plain, plain], { base: 70 });
    t.like(first, { topic: 'topic', partition: 3, offset: 70 });
    t.like(second, { offset: 71 });
  },
  key: (t) => {
    const keys = read([plain, { ...plain, key: null }, { ...plain, key: '' }]).map(({ key }) => key);
    t.deepEqual(keys, [Buffer.from('k'), null, Buffer.alloc(0)]);
  },
  value: (t) => {
    const values = read([plain, { ...plain, value: null }, { ...plain, value: '' }]).map(({ value }) => value);
    t.deepEqual(values, [Buffer.from('v'), null, Buffer.alloc(0)]);
  },
  headers: (t) => {
    const headers = [
      { key: 'ü', value: Buffer.from([1]) },
      { key: 'a', value: null },
      { key: 'ü', value: Buffer.alloc(0) },
    ];
    t.deepEqual(read([{ ...plain, headers }])[0]?.headers, headers);
  },
  timestamp: (t) => {
    t.deepEqual(
      read([{ ...plain, timestamp: 1_700_000_000_000 }, plain]).map(({ timestamp }) => timestamp),
      [1_700_000_000_000, 5],
    );
    t.is(read([plain], { baseTimestamp: -1 })[0]?.timestamp, -1);
  },
  'log-append time': (t) => {
    const times = read([plain, { ...plain, timestamp: 9 }], { flags: LOG_APPEND_TIME_FLAG }).map(
      ({ timestamp }) => timestamp,
    );
    t.deepEqual(times, [9, 9]);
  },
  compression: (t) => {
    for (const codec of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
      const compressor = compressorFor(codec);
      if (!compressor.ok) throw new Error(compressor.fault.message);
      const [message] = read([plain], { options: { compression: { codec, compress: compressor.value } } });
      t.deepEqual(message?.value, Buffer.from('v'), codec);
    }
  },
  'control records': (t) => {
    t.deepEqual(read([plain], { flags: CONTROL_FLAG }), []);
  },
};

test('every row of the mapping holds', (t) => {
  const rows = tableOf('mapping').map(([kafka = '']) => kafka);
  t.deepEqual(rows, Object.keys(claims));
  for (const claim of Object.values(claims)) claim(t);
});
