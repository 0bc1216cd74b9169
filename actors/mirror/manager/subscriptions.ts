/**
 * Carries partition queues over to the copy that replaces their topic in a reversal. Each has a document, which is
 * `false` until the queue consumes the copy, and tells the next promotion that the queue is from before the reversal.
 */
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { type Mirror, mirrorDocumentsUnder, mirrorKeys } from '../../../src/model/mirror/documents.ts';
import { declaredSettings, definitionOf } from '../../../src/model/named-queue.ts';
import { coordinatorOfPartition } from '../../../src/model/queue.ts';
import type { Topic } from '../../../src/model/topic.ts';
import type { QueueReply, QueueRequest } from '../../../src/requests/queues.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Task } from '../../messaging/task.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../../queue-coordinator/contract.ts';
import type { MirrorHost } from '../host.ts';

function* askQueues(host: MirrorHost, log: PartitionId, ask: QueueRequest): Task<QueueReply> {
  const { reply } = yield* host.ask<QueueCoordinatorRequest, QueueCoordinatorResponse & { type: 'queueReply' }>(
    leaderAddress(host.metadata, log, queueCoordinatorAddress),
    (request) => ({ type: 'queueRequest', request, ask }),
  );
  return reply;
}

export function* saveSubscriptions(host: MirrorHost, mirror: Mirror, topics: readonly Topic[]): Task {
  const names = new Map(topics.map((topic) => [topic.id, topic.name]));
  const keys = new Set<string>();
  for (const log of topics.length > 0 ? queueLogsInUse(host.metadata) : []) {
    const reply = yield* askQueues(host, log, { call: 'listQueues' });
    for (const { queue } of reply.call === 'listQueues' ? reply.queues : [])
      if ('topic' in queue && names.has(queue.topic))
        keys.add(mirrorKeys.subscription(mirror.id, `${names.get(queue.topic)}/${queue.name}`));
  }
  yield* host.write([...keys].map((key) => ({ key, json: 'false' })));
}

export function* restoreSubscriptions(host: MirrorHost, mirror: Mirror): Task {
  const { metadata } = host;
  const prefix = mirrorKeys.subscription(mirror.id);
  const pending = mirrorDocumentsUnder(metadata.documents, prefix).filter(({ json }) => json === 'false');
  yield* host.map(pending, function* ({ key }) {
    const [topicName = '', ...rest] = key.slice(prefix.length).split('/');
    const [topic, name] = [metadata.topic(topicName), rest.join('/')];
    if (topic?.mirror?.id !== mirror.id || topic.mirror.state !== 'copying') return;
    const definition = definitionOf(metadata.documents, name);
    const settings = declaredSettings(definition);
    yield* host.map(definition.kind === 'partition' ? [...topic.partitions.entries()] : [], ([index, log]) => {
      const queue = { name, topic: topic.id, partition: id<PartitionIndex>(index) };
      return askQueues(host, coordinatorOfPartition(log), { call: 'declareQueue', queue, settings, from: 'begin' });
    });
    yield* host.write([{ key, json: 'true' }]);
  });
}
