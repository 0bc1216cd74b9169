/** DescribeLogDirs: reports the data folder and the size of each partition. */
import { type Fault, ok, type Result } from '../../../model/faults.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { type DescribeLogDirsRequest, describeLogDirs } from '../calls/describe-log-dirs.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { ask, askEach, type HandlerSteps } from '../handler-steps.ts';
import { Disconnect, service } from '../service.ts';

const ERROR_SINCE = 3;

export const serveDescribeLogDirs = service(describeLogDirs, function* ({ topics: wanted }, _peer, version) {
  const node = yield* ask<'node'>({ call: 'node' });
  if (!node.ok) return refuse(node.fault, version);
  const described = yield* describeAll(wanted);
  if (!described.ok) return refuse(described.fault, version);
  const numbers = new Map(wanted?.map(({ topic, partitions }) => [topic, new Set(partitions)]));
  const { folder, totalBytes, freeBytes } = node.value.storage;
  const topics = described.value.map(({ topic: { name }, partitions }) => ({
    name,
    partitions: partitions.flatMap((one) => {
      if ('fault' in one || numbers.get(name)?.has(one.partition) === false) return [];
      return [{ partitionIndex: one.partition, partitionSize: one.bytes, offsetLag: 0, isFutureKey: false }];
    }),
  }));
  return { results: [{ errorCode: errors.NONE, logDir: folder, topics, totalBytes, usableBytes: freeBytes }] };
});

/**
 * Old versions have no top-level error code, and an empty result would mean "no log directories", so disconnect
 * instead.
 */
function refuse(cause: Fault, version: number): Disconnect | { errorCode: ErrorCode; results: [] } {
  return version < ERROR_SINCE ? new Disconnect(cause) : { errorCode: errorOf(cause.code), results: [] };
}

/** Unknown topics are omitted, as in Kafka. */
function* describeAll(
  wanted: DescribeLogDirsRequest['topics'],
): HandlerSteps<Result<readonly ReplyOf<'describeTopic'>[]>> {
  const names = wanted === null ? yield* everyName() : ok(wanted.map(({ topic }) => topic));
  if (!names.ok) return names;
  const topics: ReplyOf<'describeTopic'>[] = [];
  for (const [, described] of yield* askEach(names.value, (name) => ({ call: 'describeTopic', name }))) {
    if (described.ok) topics.push(described.value);
    else if (described.fault.code !== 'UNKNOWN_TOPIC') return described;
  }
  return ok(topics);
}

function* everyName(): HandlerSteps<Result<readonly string[]>> {
  const listed = yield* ask<'topics'>({ call: 'topics' });
  return listed.ok ? ok(listed.value.topics.map(({ name }) => name)) : listed;
}
