/**
 * Frames recorded between real clients and Apache Kafka 4.4.0 must decode and re-encode to the same bytes. Each line of
 * `fixtures/<client>-<version>.txt` has an API name, a version, and the request and response in hex. The response is
 * `-` for acks=0 and for APIs that the broker did not advertise.
 */
import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { apiVersions } from '../../../../src/protocols/kafka/calls/api-versions.ts';
import { joinGroup } from '../../../../src/protocols/kafka/calls/join-group.ts';
import { produce } from '../../../../src/protocols/kafka/calls/produce.ts';
import type { AnyCall, RequestOf } from '../../../../src/protocols/kafka/codec/call.ts';
import {
  API_VERSIONS_KEY,
  decodeRequest,
  HEAD_BYTES,
  measure,
  readHead,
} from '../../../../src/protocols/kafka/codec/frame.ts';
import { Reader } from '../../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../../src/protocols/kafka/codec/schema.ts';
import { Writer } from '../../../../src/protocols/kafka/codec/writer.ts';
import { calls } from '../../../support/kafka/calls.ts';

interface Exchange {
  readonly call: AnyCall;
  readonly version: number;
  readonly request: Uint8Array;
  readonly answer: Uint8Array | undefined;
}

const folder = new URL('../../../support/protocols/kafka/fixtures/', import.meta.url);
const files = readdirSync(folder).filter((file) => file.endsWith('.txt'));

function exchangesOf(file: string): Exchange[] {
  const lines = readFileSync(new URL(file, folder), 'utf8').trimEnd().split('\n');
  return lines.map((line) => {
    const [name, version, request = '', response = '-'] = line.split(' ');
    const call = calls.find((one) => one.name === name);
    if (call === undefined) throw new Error(`${file}: no call ${name}`);
    return {
      call,
      version: Number(version),
      request: bytesOf(request),
      answer: response === '-' ? undefined : bytesOf(response),
    };
  });
}

const bytesOf = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex, 'hex'));

/** Decodes and re-encodes a message. Throws if it is malformed or has trailing bytes. */
function rewritten(codec: Codec<unknown, unknown>, reader: Reader): Uint8Array {
  const writer = new Writer();
  const value = codec.read(reader);
  if (reader.failed || reader.left > 0) throw new Error(`${reader.left} bytes left; failed: ${reader.failed}`);
  writer.begin();
  codec.write(writer, value);
  return new Uint8Array(Buffer.concat(writer.finish())).subarray(4);
}

/** Returns a reader positioned after the request header. */
function bodyOf({ call, version, request }: Exchange): Reader {
  const reader = new Reader(request, HEAD_BYTES);
  reader.text(reader.stringLength(false));
  if (version >= call.flexible) reader.tagged([], {});
  return reader;
}

for (const file of files) {
  test(`${file}: requests and responses re-encode to identical bytes`, (t) => {
    for (const exchange of exchangesOf(file)) {
      const { call, version, request, answer: response } = exchange;
      const what = `${call.name} version ${version}`;
      t.deepEqual(measure(request.subarray(0, HEAD_BYTES), 1 << 20), { ok: true, value: request.length }, what);
      const head = readHead(request);
      t.like(head, { key: call.key, version }, what);
      t.true(decodeRequest(call, version, request).ok, what);
      const body = bodyOf(exchange);
      const from = body.position;
      t.deepEqual(rewritten(call.request.at(version) as Codec<unknown, unknown>, body), request.subarray(from), what);
      if (response === undefined) continue;
      const flexible = version >= call.flexible && call.key !== API_VERSIONS_KEY;
      t.is(new Reader(response, 4).int32(), head.correlation, what);
      const start = flexible ? 9 : 8;
      const codec = call.response.at(version) as Codec<unknown, unknown>;
      t.deepEqual(rewritten(codec, new Reader(response, start)), response.subarray(start), what);
    }
  });
}

/** Decodes a client's last recorded request of an API. */
function requested<C extends AnyCall>(
  client: string,
  call: C,
): { readonly client: string; readonly request: RequestOf<C> } {
  const file = files.find((one) => one.startsWith(client)) ?? '';
  const exchange = exchangesOf(file).findLast((one) => one.call.key === call.key);
  const opened = exchange && decodeRequest(call, exchange.version, exchange.request);
  if (!opened?.ok) throw new Error(`${client} has no ${call.name}`);
  return opened.value;
}

test('every API has a request recorded from a real client', (t) => {
  const sent = new Set(files.flatMap((file) => exchangesOf(file).map(({ call }) => call.name)));
  // Clients push metrics only to a broker that subscribes to them.
  t.deepEqual(
    calls.map(({ name }) => name).filter((name) => !sent.has(name)),
    ['PushTelemetry'],
  );
});

test("the supported version ranges equal Kafka's", (t) => {
  const exchange = exchangesOf(files.find((one) => one.startsWith('kafka-clients')) ?? '').find(
    ({ call }) => call === apiVersions,
  );
  const response = exchange?.answer ?? new Uint8Array(0);
  const { apiKeys } = apiVersions.response.at(5).read(new Reader(response, 8));
  for (const { key, name, versions } of calls) {
    // Kafka lists these only where a receiver of metrics was configured.
    if (name === 'GetTelemetrySubscriptions' || name === 'PushTelemetry') continue;
    const listed = apiKeys.find(({ apiKey }) => apiKey === key);
    t.deepEqual([listed?.minVersion, listed?.maxVersion], [...versions], name);
  }
});

test('the client id and software name are decoded', (t) => {
  const { client, request } = requested('kafka-clients', apiVersions);
  t.is(client, 'java');
  t.like(request, { clientSoftwareName: 'apache-kafka-java', clientSoftwareVersion: '4.4.0' });
  t.like(requested('librdkafka', apiVersions).request, { clientSoftwareName: 'confluent-kafka-python' });
});

test('Produce records are a view into the frame', (t) => {
  for (const client of ['kafka-clients', 'librdkafka', 'kafka-python', 'kafkajs', 'platformatic']) {
    const { request } = requested(client, produce);
    const batch = request.topicData[0]?.partitionData[0]?.records ?? new Uint8Array(0);
    t.true(batch.length > 61 && batch.buffer.byteLength > batch.length, client);
    // magic 2 of a record batch
    t.is(batch[16], 2, client);
  }
});

test('JoinGroup fields and assignment strategies are decoded', (t) => {
  t.like(requested('kafka-clients', joinGroup).request, {
    groupId: 'jg-classic',
    groupInstanceId: 'i-1',
    sessionTimeoutMs: 45_000,
  });
  t.deepEqual(
    requested('librdkafka', joinGroup).request.protocols.map(({ name }) => name),
    ['cooperative-sticky'],
  );
});
