/**
 * Handles the `node` request by collecting the status of all shards. A shard that does not reply is reported as
 * starting.
 */
import { failed, ok, type Result } from '../../src/model/faults.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { NodeReply } from '../../src/protocols/request.ts';
import { type Counted, type ShardStatusRequest, shardStatusAddress } from '../shard-status.ts';
import { ANSWER_MS_MAX, type Done, gather, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';
import type { Refused } from './request-tracker.ts';

export function node(desk: RequestContext, done: Done): void {
  desk.topics.list((topics) => {
    if (topics.ok) countShards(desk, topics.value, done);
    else refuse(done, topics.fault);
  });
}

function countShards(desk: RequestContext, topics: readonly Topic[], done: Done): void {
  const settle = gather<Counted | Refused>(desk.shards, (answers) => {
    const storage = storageOf(desk, answers);
    if (storage.ok) done(replyOf(desk, topics, answers, storage.value), NO_HOLDS);
    else refuse(done, storage.fault);
  });
  for (let shard = 0; shard < desk.shards; shard++)
    desk.asker.ask<ShardStatusRequest, Counted>(
      shardStatusAddress(desk.node, shard),
      (request) => ({ type: 'count', request }),
      (answer) => settle(shard, answer),
      desk.monotonic() + ANSWER_MS_MAX,
    );
}

/**
 * Shards share one disk, so any shard's space measurement will do. Writes count as refused if any shard refuses them.
 */
function storageOf({ facts }: RequestContext, answers: readonly (Counted | Refused)[]): Result<NodeReply['storage']> {
  const counted = answers.filter((answer) => answer.type === 'counted');
  const space = (counted.find((answer) => answer.space.ok) ?? counted[0])?.space;
  if (space === undefined) return failed('UNAVAILABLE', 'no shard reported its storage status');
  if (!space.ok) return space;
  const { freeBytes, totalBytes } = space.value;
  const refusingWrites = counted.some((answer) => answer.refusingWrites);
  return ok({ folder: facts.folder, direct: facts.direct, freeBytes, totalBytes, refusingWrites });
}

function replyOf(
  { node: number, facts: { version, cluster, startedAt } }: RequestContext,
  topics: readonly Topic[],
  answers: readonly (Counted | Refused)[],
  storage: NodeReply['storage'],
): NodeReply {
  let partitions = 0;
  for (const topic of topics) partitions += topic.partitions.length;
  const shards = answers.map((answer, shard) =>
    answer.type === 'counted'
      ? { shard, incarnation: answer.incarnation, state: 'running' as const }
      : { shard, incarnation: 0, state: 'starting' as const },
  );
  return {
    call: 'node',
    version,
    node: number,
    cluster,
    startedAt,
    shards,
    topics: topics.length,
    partitions,
    storage,
  };
}
