/**
 * A minimal reference server that shows the best throughput a Node broker could reach with Kafka clients. One thread
 * verifies each batch's CRC-32C and writes it durably with Callboard's I/O pattern. It has no recovery.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { assert } from '../../../src/base/assert.ts';
import { FRAME_BYTES_MAX } from '../../../src/model/limits.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { type FetchRequest, fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { initProducerId } from '../../../src/protocols/kafka/calls/init-producer-id.ts';
import { type ListOffsetsRequest, listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { type MetadataRequest, type MetadataResponse, metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { type ProduceRequest, produce } from '../../../src/protocols/kafka/calls/produce.ts';
import type { AnyCall, ResponseOf } from '../../../src/protocols/kafka/codec/call.ts';
import {
  buildResponse,
  decodeRequest,
  HEAD_BYTES,
  type Head,
  measure,
  readHead,
} from '../../../src/protocols/kafka/codec/frame.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { Writer } from '../../../src/protocols/kafka/codec/writer.ts';
import { hasValidCrc } from '../../../src/records/batch.ts';
import { JOURNAL_RING_BYTES, RingFile } from '../ceiling-log.ts';
import { Partition } from '../ceiling-partition.ts';
import { type Client, type Send, serve } from '../ceiling-server.ts';

const [port = 0, folder = ''] = JSON.parse(process.argv[2] ?? '[]') as [number?, string?];
mkdirSync(folder, { recursive: true });

const NODE = 1;
/** The highest version served for each API. Later versions need topic ids. */
const SERVED: readonly (readonly [call: AnyCall, last: number])[] = [
  [produce, 12],
  [fetch, 12],
  [listOffsets, 9],
  [metadata, 9],
  [apiVersions, 4],
  [createTopics, 7],
  [deleteTopics, 5],
  [initProducerId, 5],
];

const journal = new RingFile(join(folder, 'journal'), JOURNAL_RING_BYTES, true);
const topics = new Map<string, readonly Partition[]>();
let producers = 0;
let files = 0;

function createTopic(name: string, count: number): void {
  const paths = Array.from({ length: count }, () => join(folder, `${++files}`));
  topics.set(
    name,
    paths.map((path) => new Partition(path, journal, 0)),
  );
}

function deleteTopic(name: string): void {
  for (const partition of topics.get(name) ?? []) partition.close();
  topics.delete(name);
  if (topics.size === 0) journal.restart();
}

function partitionAt(topic: string, partition: number): Partition {
  const found = topics.get(topic)?.[partition];
  assert(found !== undefined, 'unknown partition');
  return found;
}

function described({ topics: asked }: MetadataRequest): MetadataResponse {
  const names = asked === null ? [...topics.keys()] : asked.map(({ name }) => name ?? '');
  const partition = { errorCode: 0, leaderId: NODE, leaderEpoch: 0, replicaNodes: [NODE], isrNodes: [NODE] };
  return {
    brokers: [{ nodeId: NODE, host: '127.0.0.1', port }],
    clusterId: 'ceiling',
    controllerId: NODE,
    topics: names.map((name) => ({
      errorCode: topics.has(name) ? 0 : 3,
      name,
      topicId: NO_UUID,
      isInternal: false,
      partitions: (topics.get(name) ?? []).map((_, partitionIndex) => ({ ...partition, partitionIndex })),
    })),
  };
}

function offsets({ topics: asked }: ListOffsetsRequest): ResponseOf<typeof listOffsets> {
  const EARLIEST = -2;
  const answered = asked.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map(({ partitionIndex, timestamp }) => {
      const offset = timestamp === EARLIEST ? 0 : partitionAt(name, partitionIndex).committed;
      return { partitionIndex, errorCode: 0, timestamp: -1, offset, leaderEpoch: 0 };
    }),
  }));
  return { topics: answered };
}

/** A response's position in the send queue; `views` is null until it is ready. */
interface Slot {
  views: readonly Uint8Array[] | null;
}

class KafkaClient implements Client {
  readonly #send: Send;
  readonly #writing = new Writer();
  readonly #slots: Slot[] = [];

  constructor(send: Send) {
    this.#send = send;
  }

  take(frame: Uint8Array): void {
    const head = readHead(frame);
    const [call, last] = SERVED.find(([{ key }]) => key === head.key) ?? [];
    assert(call !== undefined && last !== undefined, `the ceiling has no call ${head.key}`);
    const slot: Slot = { views: null };
    this.#slots.push(slot);
    const response = <C extends AnyCall>(to: C, response: ResponseOf<C>, as = head): void => {
      slot.views = buildResponse(this.#writing, to, as, response);
      this.#write();
    };
    // UNSUPPORTED_VERSION (35) makes a newer client retry with a listed version.
    if (call === apiVersions && head.version > last) response(apiVersions, versions(35), { ...head, version: 0 });
    else this.#call(frame, head, response);
  }

  #call(frame: Uint8Array, { key, version }: Head, response: Answer): void {
    const opened = <C extends AnyCall>(call: C) => {
      const result = decodeRequest(call, version, frame);
      assert(result.ok, 'malformed request');
      return result.value.request;
    };
    if (key === produce.key) store(opened(produce), response);
    else if (key === fetch.key) read(opened(fetch), response);
    else if (key === metadata.key) response(metadata, described(opened(metadata)));
    else if (key === apiVersions.key) response(apiVersions, versions(0));
    else if (key === listOffsets.key) response(listOffsets, offsets(opened(listOffsets)));
    else if (key === initProducerId.key)
      response(initProducerId, { errorCode: 0, producerId: ++producers, producerEpoch: 0 });
    else if (key === createTopics.key) {
      const { topics: wanted } = opened(createTopics);
      for (const { name, numPartitions } of wanted) createTopic(name, numPartitions);
      response(createTopics, { topics: wanted.map(({ name }) => ({ name, topicId: NO_UUID, errorCode: 0 })) });
    } else {
      const { topicNames } = opened(deleteTopics);
      for (const name of topicNames) deleteTopic(name);
      response(deleteTopics, { responses: topicNames.map((name) => ({ name, topicId: NO_UUID, errorCode: 0 })) });
    }
  }

  /** Sends the ready responses in request order. */
  #write(): void {
    for (let slot = this.#slots[0]; slot !== undefined && slot.views !== null; slot = this.#slots[0]) {
      this.#slots.shift();
      this.#send(slot.views);
    }
  }
}

type Answer = <C extends AnyCall>(to: C, response: ResponseOf<C>) => void;

const versions = (errorCode: number): ResponseOf<typeof apiVersions> => ({
  errorCode,
  apiKeys: SERVED.map(
    ([
      {
        key,
        versions: [first],
      },
      last,
    ]) => ({ apiKey: key, minVersion: first, maxVersion: last }),
  ),
});

function store({ topicData }: ProduceRequest, response: Answer): void {
  let left = topicData.reduce((sum, { partitionData }) => sum + partitionData.length, 0);
  const responses = topicData.map(({ name }) => ({
    name,
    topicId: NO_UUID,
    partitionResponses: [] as { index: number; errorCode: number; baseOffset: number }[],
  }));
  for (const [at, { name, partitionData }] of topicData.entries())
    for (const { index, records } of partitionData) {
      assert(records !== null && hasValidCrc(records, 0, crc32c), 'checksum mismatch');
      partitionAt(name, index).append(records, (baseOffset) => {
        responses[at]?.partitionResponses.push({ index, errorCode: 0, baseOffset });
        left--;
        if (left === 0) response(produce, { responses });
      });
    }
}

/** Responds when data is available or `maxWaitMs` expires. Drops the request if its topic was deleted. */
function read(asked: FetchRequest, response: Answer): void {
  if (asked.topics.some(({ topic }) => !topics.has(topic))) return;
  let budget = asked.maxBytes;
  const responses = asked.topics.map(({ topic, partitions }) => ({
    topic,
    topicId: NO_UUID,
    partitions: partitions.map(({ partition: partitionIndex, fetchOffset, partitionMaxBytes }) => {
      const partition = partitionAt(topic, partitionIndex);
      const { committed } = partition;
      const isMore = fetchOffset < committed && budget > 0;
      const { views, bytes } = isMore
        ? partition.read(fetchOffset, Math.min(partitionMaxBytes, budget))
        : { views: [], bytes: 0 };
      budget -= bytes;
      const ends = { highWatermark: committed, lastStableOffset: committed, logStartOffset: 0 };
      return { partitionIndex, errorCode: 0, ...ends, abortedTransactions: null, records: views };
    }),
  }));
  if (budget < asked.maxBytes || asked.maxWaitMs <= 0) {
    response(fetch, { responses });
    return;
  }
  let isOver = false;
  const again = (maxWaitMs: number): void => {
    if (isOver) return;
    isOver = true;
    clearTimeout(late);
    read({ ...asked, maxWaitMs }, response);
  };
  const begun = performance.now();
  const late = setTimeout(again, asked.maxWaitMs, 0);
  for (const { topic, partitions } of asked.topics)
    for (const { partition } of partitions)
      partitionAt(topic, partition).park(() => again(asked.maxWaitMs - (performance.now() - begun)));
}

const protocol = { headBytes: HEAD_BYTES, measure: (head: Uint8Array) => measure(head, FRAME_BYTES_MAX) };
serve(port, protocol, (send) => new KafkaClient(send));
