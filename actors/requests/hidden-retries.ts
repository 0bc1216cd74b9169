/** Tells whether a topic's groups and queues have retry or dead-letter topics that the user cannot check. It names none. */
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../src/model/queues/named-queue.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { askAllBriefly, queuesIn } from './ask-queue-coordinator.ts';
import { groupCall } from './groups.ts';
import { consumes } from './named-queues/parts.ts';
import { allOk, type Done, NO_HOLDS, type RequestContext, refuse } from './request-context.ts';

const failureTopicsOf = (name: string): string[] => [
  retryTopicOf(name),
  deadLetterTopicOf(name),
  ROCKETMQ_RETRY_PREFIX + name,
  ROCKETMQ_DEAD_LETTER_PREFIX + name,
];

export function addHiddenRetries(context: RequestContext, reply: ReplyOf<'describeTopic'>, done: Done): void {
  const { metadata, security } = context;
  const { id } = reply.topic;
  const principal = context.principal?.();
  if (!security.enabled || principal === undefined) return void done(reply, NO_HOLDS);
  const sees = (type: 'group' | 'topic', name: string): boolean =>
    security.authorize(principal, 'describe', { type, name }) === null;
  const isHidden = (reader: string, ...ownTopics: string[]): boolean =>
    [...failureTopicsOf(reader), ...ownTopics].some(
      (topic) => metadata.topic(topic) !== undefined && !(sees('group', reader) && sees('topic', topic)),
    );

  groupCall(context, { call: 'groups', reading: id }, (listed, holds) => {
    if (listed?.call !== 'groups') return done(listed, holds);
    askAllBriefly(context, { call: 'listQueues', brief: true }, (results) => {
      const replies = allOk(results);
      if (!replies.ok) return refuse(done, replies.fault);
      const queues = queuesIn(replies.value).filter((report) => consumes(report, id));
      const hasHiddenRetries =
        listed.groups.some(({ group }) => isHidden(group)) ||
        queues.some(({ queue, settings }) => isHidden(queue.name, settings.deadLetterTopic));
      done({ ...reply, hasHiddenRetries }, NO_HOLDS);
    });
  });
}
