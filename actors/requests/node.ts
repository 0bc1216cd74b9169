/**
 * Handles the `node` request by collecting the status of all shards. A shard that does not reply is reported as
 * starting.
 */

import type { Refused } from '../../runtime/ask.ts';
import { SKEW_MS_MIN } from '../../runtime/broker-time.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { id } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { ask } from '../messaging/task.ts';
import { type ShardStatusReport, type ShardStatusRequest, shardStatusAddress } from '../shard-status.ts';
import { allTopics, handlerOf, RESPONSE_MS_MAX, type RequestContext, together } from './request-context.ts';

/** A smaller difference is the time that the start itself took. */
const START_ERROR_MS_MIN = 60_000;

export const node = handlerOf(function* (context) {
  const { actor, metadata } = context;
  // A node that cannot join its cluster would wait for the list forever.
  const topics = metadata.clustered && !metadata.loaded ? ok([]) : yield* allTopics(context);
  if (!topics.ok) return topics;
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const shards = Array.from({ length: context.shards }, (_, shard) => shardStatusAddress(context.node, shard));
  const responses = yield* together(
    shards.map((shard) => ask<ShardStatusRequest, ShardStatusReport>(actor, shard, { type: 'count' }, deadline)),
  );
  const storage = storageOf(context, responses);
  return storage.ok ? ok(replyOf(context, topics.value, responses, storage.value)) : storage;
});

/**
 * Shards share one disk, so any shard's space measurement will do. Writes count as refused if any shard refuses them.
 */
function storageOf(
  { facts }: RequestContext,
  responses: readonly (ShardStatusReport | Refused)[],
): Result<ReplyOf<'node'>['storage']> {
  const counted = responses.filter((response) => response.type === 'counted');
  const space = (counted.find((response) => response.space.ok) ?? counted[0])?.space;
  if (space === undefined) return failed('UNAVAILABLE', 'no shard reported its storage status');
  if (!space.ok) return space;
  const { freeBytes, totalBytes } = space.value;
  const refusingWrites = counted.some((response) => response.refusingWrites);
  const writeMs = Math.ceil(Math.max(...counted.map((response) => response.writeMs)));
  const stallMs = Math.max(...counted.map((response) => response.stallMs));
  const durations = { ...(writeMs > 0 && { writeMs }), ...(stallMs > 0 && { stallMs }) };
  return ok({ folder: facts.folder, direct: facts.direct, freeBytes, totalBytes, refusingWrites, ...durations });
}

function replyOf(
  context: RequestContext,
  topics: readonly Topic[],
  responses: readonly (ShardStatusReport | Refused)[],
  storage: ReplyOf<'node'>['storage'],
): ReplyOf<'node'> {
  let partitions = 0;
  for (const topic of topics) partitions += topic.partitions.length;
  const shards = responses.map((response, shard) =>
    response.type === 'counted'
      ? { shard, incarnation: response.incarnation, state: 'running' as const }
      : { shard, incarnation: 0, state: 'starting' as const },
  );
  const { node: number, metadata, facts, time } = context;
  const { version, cluster, listeners = [], certificates = [] } = facts;
  const clockSkewMs = time?.skewMs ?? 0;
  const [storeProblem] = responses
    .flatMap((response) => (response.type === 'counted' && response.storeProblem) || [])
    .sort((a, b) => b.failingMs - a.failingMs);
  const outage = metadata.outage ?? (metadata.registered ? null : 'joining');
  return {
    call: 'node',
    version,
    node: number,
    cluster,
    startedAt: startOf(context),
    shards,
    topics: topics.length,
    partitions,
    storage,
    listeners,
    ...(outage && { outage }),
    ...(metadata.impairment && { impaired: metadata.impairment }),
    ...(certificates.length > 0 && { certificates }),
    ...(Math.abs(clockSkewMs) > SKEW_MS_MIN && { clockSkewMs }),
    ...(storeProblem && { storeProblem }),
  };
}

/** The clock may have been wrong at the start. */
function startOf({ facts, time, now }: RequestContext): ReplyOf<'node'>['startedAt'] {
  const startedAt = time?.isStarted ? Math.floor(now() - time.runningMs) : facts.startedAt;
  return Math.abs(startedAt - facts.startedAt) > START_ERROR_MS_MIN ? id(startedAt) : facts.startedAt;
}
