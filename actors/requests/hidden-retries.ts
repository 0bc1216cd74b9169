/** Tells whether a topic's groups and queues have retry or dead-letter topics that the user cannot check. It names none. */
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../src/model/named-queue.ts';
import type { QueueReply } from '../../src/requests/queues.ts';
import type { DescribeTopicReply } from '../../src/requests/request.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { askBriefly } from './ask-queue-coordinator.ts';
import { groupCall } from './groups.ts';
import { type Done, gatherWhole, NO_HOLDS, type RequestContext } from './request-context.ts';

const failureTopicsOf = (name: string): string[] => [
  retryTopicOf(name),
  deadLetterTopicOf(name),
  ROCKETMQ_RETRY_PREFIX + name,
  ROCKETMQ_DEAD_LETTER_PREFIX + name,
];

export function addHiddenRetries(context: RequestContext, reply: DescribeTopicReply, done: Done): void {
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
    const logs = queueLogsInUse(metadata);
    const settle = gatherWhole<QueueReply>(logs.length, done, (replies) => {
      const queues = replies
        .flatMap((one) => (one.call === 'listQueues' ? one.queues : []))
        .filter(({ queue, bindings }) => ('topic' in queue ? queue.topic === id : bindings.includes(id)));
      const hasHiddenRetries =
        listed.groups.some(({ group }) => isHidden(group)) ||
        queues.some(({ queue, settings }) => isHidden(queue.name, settings.deadLetterTopic));
      done({ ...reply, hasHiddenRetries }, NO_HOLDS);
    });
    for (const [index, log] of logs.entries())
      askBriefly(context, log, { call: 'listQueues', brief: true }, (result) => settle(index, result));
  });
}
