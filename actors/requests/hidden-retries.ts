/** Tells whether a topic's groups and queues have retry or dead-letter topics that the user cannot check. It names none. */

import { ok, type Result } from '../../src/model/faults.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../src/model/queues/named-queue.ts';
import type { QueueReply } from '../../src/requests/calls/queues.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { wait } from '../messaging/task.ts';
import { askAllBriefly, queuesIn } from './ask-queue-coordinator.ts';
import { groupCall } from './groups.ts';
import { consumes } from './named-queues/parts.ts';
import { allOk, handle, type RequestContext, type Serving } from './request-context.ts';

const failureTopicsOf = (name: string): string[] => [
  retryTopicOf(name),
  deadLetterTopicOf(name),
  ROCKETMQ_RETRY_PREFIX + name,
  ROCKETMQ_DEAD_LETTER_PREFIX + name,
];

export function* addHiddenRetries(context: RequestContext, reply: ReplyOf<'describeTopic'>): Serving {
  const { metadata, security } = context;
  const { id } = reply.topic;
  const principal = context.principal?.();
  if (!security.enabled || principal === undefined) return ok(reply);
  const sees = (type: 'group' | 'topic', name: string): boolean =>
    security.authorize(principal, 'describe', { type, name }) === null;
  const isHidden = (reader: string, ...ownTopics: string[]): boolean =>
    [...failureTopicsOf(reader), ...ownTopics].some(
      (topic) => metadata.topic(topic) !== undefined && !(sees('group', reader) && sees('topic', topic)),
    );

  const listed = yield* handle(context, groupCall, { call: 'groups', reading: id });
  if (!listed.ok) return listed;
  const request = { call: 'listQueues', brief: true } as const;
  const replies = allOk(yield* wait<Result<QueueReply>[]>((resume) => askAllBriefly(context, request, resume)));
  if (!replies.ok) return replies;
  const queues = queuesIn(replies.value).filter((report) => consumes(report, id));
  const hasHiddenRetries =
    listed.value.groups.some(({ group }) => isHidden(group)) ||
    queues.some(({ queue, settings }) => isHidden(queue.name, settings.deadLetterTopic));
  return ok({ ...reply, hasHiddenRetries });
}
