/** The topic and group attributes that only RocketMQ has. They are metadata documents, written by mqadmin. */

import { ok } from '../../src/model/faults.ts';
import { parsedDocument } from '../../src/model/metadata/documents.ts';
import type { DocumentNamespace } from '../../src/model/metadata/state-kinds.ts';
import { ROCKETMQ_TOPIC_DOCUMENTS } from '../../src/model/rocketmq/options.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { Attributes } from '../../src/protocols/rocketmq/attributes.ts';
import { RocketmqError, unwrap } from '../../src/protocols/rocketmq/errors.ts';
import type { Task } from '../messaging/task.ts';
import { updateDocument } from '../requests/named-queues/parts.ts';
import type { Caller } from './caller.ts';

export const TOPIC_DOCUMENTS = ROCKETMQ_TOPIC_DOCUMENTS;
export const GROUP_DOCUMENTS = 'rocketmq-groups';
export const PERM = { write: 2, read: 4 } as const;

export interface TopicConfig {
  readonly readQueueNums: number;
  readonly writeQueueNums: number;
  readonly perm: number;
  /** Binds only gRPC clients, as in RocketMQ, whose proxy checks it. */
  readonly messageType: string;
  /** The attributes other than `message.type`. */
  readonly attributes: Attributes;
}

export interface GroupConfig {
  readonly consumeEnable: boolean;
  readonly consumeBroadcastEnable: boolean;
  readonly consumeMessageOrderly: boolean;
  readonly retryMaxTimes: number;
  /** Overrides the delay levels. The last delay repeats. */
  readonly retryDelaysMs: readonly number[];
  /** The topics that push consumers with server-side assignment pop instead of pulling. */
  readonly popTopics: readonly string[];
}

const GROUP_DEFAULTS: GroupConfig = {
  consumeEnable: true,
  consumeBroadcastEnable: true,
  consumeMessageOrderly: false,
  retryMaxTimes: 16,
  retryDelaysMs: [],
  popTopics: [],
};
const NO_ATTRIBUTES: Attributes = {};
export const FIRST_RETRY_LEVEL = 3;

const read = <T>({ session }: Caller, namespace: DocumentNamespace, key: string): T | undefined =>
  parsedDocument(session.connection.requestContext.metadata.documents.get(namespace, key));

/** `decide` runs again after a concurrent change. Null deletes the document. */
export function* writeConfig(
  { session, principal }: Caller,
  namespace: DocumentNamespace,
  key: string,
  decide: () => object | null,
): Task {
  const place = { namespace, key, principal };
  unwrap(yield* updateDocument(session.connection.requestContext, place, () => ok(decide())));
}

export function topicConfig(caller: Caller, { id, name, partitions: { length } }: Topic): TopicConfig {
  const found = read<Partial<TopicConfig> & { id: number }>(caller, TOPIC_DOCUMENTS, name);
  // Another protocol may have deleted the topic and created it again.
  const stored = found?.id === id ? found : undefined;
  return {
    readQueueNums: stored?.readQueueNums ?? length,
    writeQueueNums: stored?.writeQueueNums ?? length,
    perm: stored?.perm ?? PERM.read | PERM.write,
    messageType: stored?.messageType ?? 'MIXED',
    attributes: stored?.attributes ?? NO_ATTRIBUTES,
  };
}

/** Deletes the config of a deleted topic, unless an undo can bring that topic back. */
export function* dropTopicConfig(caller: Caller, name: string): Task {
  const found = read<Pick<Topic, 'id'>>(caller, TOPIC_DOCUMENTS, name);
  if (found === undefined || !caller.session.connection.requestContext.metadata.isKept(found.id))
    yield* writeConfig(caller, TOPIC_DOCUMENTS, name, () => null);
}

export const groupConfig = (caller: Caller, group: string): GroupConfig =>
  read(caller, GROUP_DOCUMENTS, group) ?? GROUP_DEFAULTS;

export function retryDelaysOf(caller: Caller, group: string): readonly number[] {
  const levels = caller.session.options.delayLevelsMs;
  const own = groupConfig(caller, group).retryDelaysMs;
  return own.length > 0 ? own : levels.slice(Math.min(FIRST_RETRY_LEVEL, levels.length) - 1);
}

/** Call it again after a wait, during which a right may have been revoked or the topic deleted. */
export function requireConsumable(caller: Caller, group: string, topic: Topic): void {
  caller.require('read', 'group', group);
  caller.requireTopic('read', topic);
  if (!groupConfig(caller, group).consumeEnable)
    throw new RocketmqError('forbidden', `consumeEnable is off for group ${group}`);
  if ((topicConfig(caller, topic).perm & PERM.read) === 0)
    throw new RocketmqError('forbidden', `the perm of topic ${topic.name} does not allow reading`);
}
