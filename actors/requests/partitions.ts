/**
 * Handles requests that fan out to partitions: offset lookups, record deletion, descriptions and transaction markers.
 * Each partition succeeds or fails independently.
 */

import type { Refused, Unnumbered } from '../../runtime/ask.ts';
import { transactionsOf } from '../../src/core/transaction/hash.ts';
import { actorTopicsOf } from '../../src/model/components/keyed-actors.ts';
import { STORE_SOURCE, taskIdOf } from '../../src/model/components/plugins.ts';
import { type Fault, ok, type Result } from '../../src/model/faults.ts';
import { supports } from '../../src/model/features.ts';
import { CATALOG_PARTITION, id, type PartitionId, type PartitionIndex } from '../../src/model/ids.ts';
import { replicasOf } from '../../src/model/metadata/replicas.ts';
import { topicVersion } from '../../src/model/metadata/versions.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { gatherEach } from '../messaging/gather.ts';
import { ask, runTask, type Task } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import { partitionAddress } from '../partition/contract.ts';
import { leaderOfReadable, locateReadable } from './readable.ts';
import {
  askPartition,
  chargeInFlight,
  type Done,
  handlerOf,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  redirection,
  refuse,
  respondTo,
  type Serving,
  together,
} from './request-context.ts';
import { awaitCommits } from './transactions.ts';
import { addUnconsumed } from './unconsumed.ts';

type Success = Exclude<PartitionResponse, Refused>;
type Found = Extract<PartitionResponse, { readonly type: 'found' }>;
type Trimmed = Extract<PartitionResponse, { readonly type: 'trimmed' }>;
type Appended = Extract<PartitionResponse, { readonly type: 'appended' }>;
type Producers = Extract<PartitionResponse, { readonly type: 'producers' }>;
type Described = Extract<PartitionResponse, { readonly type: 'described' }>;

/** One partition's result or error. */
type Part<Fields> = TopicIdPartition & (Fields | { readonly fault: Fault });

/**
 * Sends a request to each partition.
 * @param extract selects the result fields from a reply.
 * @param then called once, with the results in request order.
 * @param target `readable` includes `__consumer_offsets`. `replica` asks this node's replica for a client that does its own routing.
 */
function askEach<P extends TopicIdPartition, A extends Success, Fields extends object>(
  context: RequestContext,
  topicPartitions: readonly P[],
  make: (topicPartition: P) => Unnumbered<PartitionRequest>,
  extract: (response: A) => Fields,
  then: (parts: readonly Part<Fields>[]) => void,
  target: 'leader' | 'readable' | 'replica' = 'leader',
): void {
  const start = (topicPartition: P, settle: (part: Part<Fields>) => void): void => {
    const { topic, partition } = topicPartition;
    const fail = (fault: Fault): void => settle({ topic, partition, fault });
    const send = (where: Result<PartitionId>): void => {
      if (!where.ok) return void fail(where.fault);
      const elsewhere = redirection(context, where.value);
      const isLocal = elsewhere !== null && target === 'replica' && hasReplica(context, where.value);
      if (elsewhere !== null && !isLocal) return void fail(elsewhere);
      context.actor.ask<PartitionRequest, A>(
        isLocal ? partitionAddress(context.node, where.value) : leaderOfReadable(context, topicPartition, where.value),
        make(topicPartition),
        (reply) => (reply.type === 'refused' ? fail(reply.fault) : settle({ topic, partition, ...extract(reply) })),
        context.monotonic() + RESPONSE_MS_MAX,
      );
    };
    if (target === 'readable') locateReadable(context, topicPartition, send);
    else context.topics.locate(topicPartition, send);
  };
  gatherEach(topicPartitions, start, then);
}

const hasReplica = ({ metadata, node }: RequestContext, partition: PartitionId): boolean =>
  metadata.cluster.placementOf(partition)?.assigned.includes(node) === true;

export function offsets(context: RequestContext, request: RequestOf<'offsets'>, done: Done): void {
  const { parts: asked, uncommitted = false } = request;
  askEach(
    context,
    asked,
    ({ at, leaderEpoch, withTier }) =>
      typeof at === 'object' && 'epoch' in at
        ? { type: 'epochEnd', epoch: at.epoch, leaderEpoch }
        : {
            type: 'find',
            at: typeof at === 'string' ? at : at.timestamp,
            uncommitted,
            leaderEpoch,
            ...(withTier && { withTier }),
          },
    ({ offset, timestamp, epoch, tier }: Found) => ({
      offset,
      timestamp,
      ...(epoch !== undefined && { epoch }),
      ...(tier && { tier }),
    }),
    (parts) => done({ call: 'offsets', parts }, NO_HOLDS),
    'readable',
  );
}

/** A dry run trims at offset 0, which changes nothing and meets the same refusals. */
export function deleteRecords(context: RequestContext, request: RequestOf<'deleteRecords'>, done: Done): void {
  askEach(
    context,
    request.parts,
    ({ before }) => ({ type: 'trim', offset: request.validateOnly ? id(0) : before }),
    ({ begin }: Trimmed) => ({ begin }),
    (parts) => done({ call: 'deleteRecords', parts }, NO_HOLDS),
  );
}

/** Outlasts a failover. The description is also needed during an outage, so it does not fail afterwards. */
const ACTORS_WAIT_MS = 5_000;

/** Writes markers for an administrator, bypassing the transaction coordinator. */
export function markTransaction(context: RequestContext, asked: RequestOf<'markTransaction'>, done: Done): void {
  const { places, producer, epoch, commit, coordinatorEpoch, protocol } = asked;
  const anew = protocol === 2;
  askEach(
    context,
    places,
    () => ({ type: 'mark', producer, epoch, commit, coordinatorEpoch, anew }),
    (_: Appended) => ({}),
    (parts) => done({ call: 'markTransaction', parts }, NO_HOLDS),
  );
}

export function describeProducers(
  context: RequestContext,
  { places }: RequestOf<'describeProducers'>,
  done: Done,
): void {
  askEach(
    context,
    places,
    () => ({ type: 'producers', follower: true }),
    ({ producers }: Producers) => ({ producers }),
    (parts) => done({ call: 'describeProducers', parts }, NO_HOLDS),
    'replica',
  );
}

/** Queries the catalog's partition directly, which works even while the catalog is replaying it. */
export const catalogLog = handlerOf(function* (context) {
  const log = yield* askPartition<'described'>(context, CATALOG_PARTITION, { type: 'describe' });
  if (!log.ok) return log;
  return ok({ call: 'catalogLog', end: log.value.end, appended: log.value.appended, at: id(context.now()) });
});

export function describeTopic(context: RequestContext, request: RequestOf<'describeTopic'>, then: Done): void {
  const finish: Done = (reply, holds) =>
    request.unconsumed && reply?.call === 'describeTopic'
      ? runTask(addUnconsumed(context, reply), respondTo(then))
      : then(reply, holds);
  context.topics.byName(request.name, false, (topic) => {
    if (!topic.ok) return refuse(then, topic.fault);
    const done = chargeInFlight(context, topic.value.partitions.length, finish);
    if (done !== null) runTask(describePartitions(context, topic.value), respondTo(done));
  });
}

function* describePartitions(context: RequestContext, topic: Topic): Serving {
  const { cluster, clustered } = context.metadata;
  const placement = topic.partitions.flatMap((log) => replicasOf(cluster, log) ?? []);
  const version = supports(cluster, 'conditions') && { version: topicVersion(topic) };
  yield* awaitActors(context, topic);
  const partitions = yield* together(topic.partitions.map((log, index) => reportOf(context, log, id(index))));
  return ok({ call: 'describeTopic', topic, partitions, ...version, ...(clustered && { placement }) });
}

/** An actor's reply leaves before its state is written. A client then reads that state up to the ends in the description. */
function* awaitActors(context: RequestContext, { name, partitions: logs, configText }: Topic): Task {
  const plugin = name.split('.')[1] ?? '';
  const { state, repartition } = actorTopicsOf(plugin);
  if (name !== state || configText?.[STORE_SOURCE] !== repartition) return;
  const coordinators = new Set(
    logs.map((_, index) => transactionsOf(taskIdOf(`plugin.${plugin}`, repartition, index))),
  );
  yield* awaitCommits(context, { logs }, context.monotonic() + ACTORS_WAIT_MS, coordinators);
}

function* reportOf(
  { actor, metadata, redirects, node, topics, monotonic }: RequestContext,
  log: PartitionId,
  partition: PartitionIndex,
): Task<ReplyOf<'describeTopic'>['partitions'][number]> {
  // For a client that does its own routing, the response covers this node's replicas.
  if (redirects && metadata.cluster.placementOf(log)?.assigned.includes(node) === false)
    return { partition, fault: metadata.notLeader(log) };
  const to = redirects ? partitionAddress(node, log) : topics.addressOf(log);
  const reply = yield* ask<PartitionRequest, Described>(actor, to, { type: 'describe' }, monotonic() + RESPONSE_MS_MAX);
  if (reply.type === 'refused') return { partition, fault: reply.fault };
  const { begin, end, durable, appended, sizeBytes, segments, damaged } = reply;
  return { partition, id: log, begin, end, durable, appended, bytes: sizeBytes, segments, damaged };
}
