/**
 * Carries partition queues over to the copy that replaces their topic in a reversal. Each has a document, which is
 * `false` until the queue consumes the copy, and tells the next promotion that the queue is from before the reversal.
 */

import { fnv1a } from '../../../src/base/text.ts';
import type { PartitionBacklog } from '../../../src/core/delivery/backlog.ts';
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { type Mirror, mirrorDocumentsUnder, mirrorKeys } from '../../../src/model/mirror/documents.ts';
import { declaredSettings, definitionOf } from '../../../src/model/queues/named-queue.ts';
import { coordinatorOfPartition } from '../../../src/model/queues/queue.ts';
import { UNACKED_MAX } from '../../../src/model/queues/queue-settings.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { QueueReply, QueueRequest } from '../../../src/requests/calls/queues.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Task } from '../../messaging/task.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../../queue-coordinator/contract.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { measure } from '../local-log.ts';
import type { StateCopy } from '../state/copy.ts';
import { Side } from '../state/side.ts';

function* askQueues(host: MirrorHost, log: PartitionId, ask: QueueRequest): Task<QueueReply> {
  const { reply } = yield* host.ask<QueueCoordinatorRequest, QueueCoordinatorResponse & { type: 'queueReply' }>(
    leaderAddress(host.metadata, log, queueCoordinatorAddress),
    { type: 'queueRequest', ask },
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

export function* restoreSubscriptions(host: MirrorHost, mirror: Mirror): Task<undefined> {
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

/** It ends at the first message that is set aside, on disk or beyond the window's limit, because each one before takes memory. */
function progressOf({ window, settings }: Queue): { to: number; unfinished: number[]; holes: number[] } {
  const { next, holes } = window.backlog as PartitionBacklog;
  const unfinished: number[] = [];
  const end = Math.min(next, window.deferredFrom);
  let to = end;
  for (const entry of window.from(0)) {
    to = Math.min(entry.position, end);
    if (entry instanceof Page || to >= end || unfinished.length >= settings.unackedMax) break;
    unfinished.push(to);
  }
  return { to, unfinished, holes: [...(holes ?? [])].slice(0, UNACKED_MAX) };
}

/** Moves the queues that were carried over to their progress in the saved cut. */
export class CopiedProgress {
  readonly #host: MirrorHost;
  /** For each of the source's logs: what was last read, and a hash of the progress that each queue was given. */
  readonly #applied = new Map<PartitionId, { readonly version: string; readonly queues: Map<number, number> }>();

  constructor(host: MirrorHost) {
    this.#host = host;
  }

  *apply(mirror: Mirror, { saved, topic: staged }: StateCopy, copying: Topic[]): Task {
    const host = this.#host;
    const documents = mirrorDocumentsUnder(host.metadata.documents, mirrorKeys.subscription(mirror.id));
    const carried = new Set(documents.flatMap(({ key, json }) => (json === 'true' ? key : [])));
    if (saved === undefined || carried.size === 0) return;
    const side = Side.source(host, saved.logs, staged, copying);
    for (const [log, , end] of saved.logs) {
      const before = this.#applied.get(log);
      const after = { version: [saved.topic, end, carried.size].join(), queues: new Map<number, number>() };
      if (!side.queueLogs.includes(log) || before?.version === after.version) continue;
      function* follow(theirs: Queue): Task {
        const { ref } = theirs;
        if (!('topic' in ref) || theirs.kept) return;
        const topic = side.topicOf(ref.topic);
        const local = topic?.partitions[ref.partition];
        if (!topic || !local || !carried.has(mirrorKeys.subscription(mirror.id, `${topic.name}/${ref.name}`))) return;
        const { to, unfinished, holes } = progressOf(theirs);
        const hash = fnv1a(JSON.stringify([to, unfinished, holes]));
        after.queues.set(theirs.id, hash);
        if (before?.queues.get(theirs.id) === hash) return;
        const progress = { to: Math.min(to, (yield* measure(host, local)).end), unfinished };
        // A queue cannot pass the end of its copy, so it is moved again until that has caught up.
        if (progress.to < to && after.queues.delete(theirs.id)) after.version = '';
        const [home, queue] = [coordinatorOfPartition(local), { ...ref, topic: topic.id }];
        const reset = yield* attempt(askQueues(host, home, { call: 'resetQueue', queue, ...progress }));
        if (reset instanceof MirrorError) {
          if (reset.fault.code !== 'UNKNOWN_QUEUE') throw reset;
        } else if (holes.length > 0) yield* askQueues(host, home, { call: 'removeMessages', queue, positions: holes });
      }
      yield* side.withQueues(log, function* ({ state }) {
        yield* host.map([...state.queues.values()], follow);
      });
      this.#applied.set(log, after);
    }
  }
}
