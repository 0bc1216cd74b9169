/** Helpers for raw Produce, CreateTopics, Metadata and Fetch requests. */
import { crc32c } from '@node-rs/crc32';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import type { BatchProducer } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { Wire } from './wire.ts';

interface Batch {
  readonly values?: readonly string[];
  readonly time?: number;
  readonly producer?: BatchProducer;
}
export function batch({ values = ['value'], time = Date.now(), producer }: Batch = {}): Uint8Array {
  const builder = new BatchBuilder();
  for (const value of values) builder.add(time, null, value);
  return builder.finish(crc32c, producer === undefined ? {} : { producer });
}

export const produceRequest = (name: string, records: Uint8Array | null, index = 0, acks = -1) => ({
  transactionalId: null,
  acks,
  timeoutMs: 60_000,
  topicData: [{ name, topicId: NO_UUID, partitionData: [{ index, records }] }],
});

/** Produces to partition 0 and returns that partition's response. */
export async function append(to: Wire, name: string, records: Uint8Array | null, version = 9) {
  const answer = await to.request(produce, version, produceRequest(name, records));
  return answer?.responses[0]?.partitionResponses[0];
}

let topics = 0;
export const newName = (): string => `topic-${++topics}`;
export async function newTopic(by: Wire, numPartitions = 1, name = newName()): Promise<string> {
  const asked = { name, numPartitions, replicationFactor: -1, assignments: [], configs: [] };
  const made = await by.request(createTopics, 7, { topics: [asked], timeoutMs: 60_000, validateOnly: false });
  if (made?.topics[0]?.errorCode !== 0) throw new Error(`failed to create topic ${name}`);
  return name;
}

/** The leader epoch that Metadata reports for partition 0. */
export async function leaderEpochOf(topic: string, by: Wire): Promise<number> {
  const answer = await by.request(metadata, 12, { topics: [{ name: topic, topicId: NO_UUID }] });
  return answer?.topics[0]?.partitions[0]?.leaderEpoch ?? -1;
}

/** The port of the node that leads partition 0. */
export async function leaderPortOf(topic: string, by: Wire): Promise<number> {
  const answer = await by.request(metadata, 12, { topics: [{ name: topic, topicId: NO_UUID }] });
  const leader = answer?.brokers.find(({ nodeId }) => nodeId === answer.topics[0]?.partitions[0]?.leaderId);
  if (leader === undefined) throw new Error(`topic ${topic} has no leader`);
  return leader.port;
}

interface Position {
  readonly partition: number;
  readonly fetchOffset: number;
  readonly partitionMaxBytes?: number;
  readonly currentLeaderEpoch?: number;
}
export const fetchTopic = (topic: string, positions: readonly Position[]) => ({
  topic,
  topicId: NO_UUID,
  partitions: positions.map(({ partitionMaxBytes = 1_000_000, ...position }) => ({ ...position, partitionMaxBytes })),
});
interface Fetching {
  readonly sessionId?: number;
  readonly sessionEpoch?: number;
  readonly maxWaitMs?: number;
  readonly minBytes?: number;
  readonly maxBytes?: number;
  readonly forget?: readonly number[];
}
export const fetchRequest = (topic: string, positions: readonly Position[], how: Fetching = {}) => ({
  maxWaitMs: how.maxWaitMs ?? 0,
  minBytes: how.minBytes ?? 1,
  maxBytes: how.maxBytes ?? 10_000_000,
  isolationLevel: 0,
  sessionId: how.sessionId ?? 0,
  sessionEpoch: how.sessionEpoch ?? -1,
  topics: positions.length === 0 ? [] : [fetchTopic(topic, positions)],
  forgottenTopicsData: how.forget === undefined ? [] : [{ topic, topicId: NO_UUID, partitions: how.forget }],
});
/** Sends Fetch v12, the last version that identifies topics by name. */
export async function fetched(by: Wire, ...request: Parameters<typeof fetchRequest>) {
  const answer = await by.request(fetch, 12, fetchRequest(...request));
  const parts = (answer?.responses ?? []).flatMap(({ partitions }) => partitions);
  return { errorCode: answer?.errorCode, sessionId: answer?.sessionId ?? -1, parts };
}
export const recordSizes = (
  parts: readonly { readonly partitionIndex: number; readonly records: Uint8Array | null }[],
) => parts.map(({ partitionIndex, records }) => [partitionIndex, records?.length ?? -1]);
