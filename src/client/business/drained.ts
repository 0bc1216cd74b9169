/** Checks that a former location of a business id owes its consumers nothing. */

import { isReadOnly } from '../../model/mirror/link.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../model/queues/named-queue.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { PartitionReport } from '../../requests/calls/topics.ts';
import type { Admin, GroupDescription } from '../admin.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import type { QueueDescription } from '../queue/queue-admin.ts';
import { type BusinessLocation, keyOf } from './directory.ts';

/** If a group or queue has this many dead letters, some are assumed to be the location's. */
const DEAD_LETTERS_READ_MAX = 1_000;
/** If this many polls find only transaction markers, messages are assumed to follow. */
const POLLS_MAX = 100;

/**
 * Reads the places in the order in which a failed message passes them: the group's offsets, the scheduler, and the end of
 * the retry topic. A message that moves meanwhile is therefore seen in one of them.
 * @param isSameCluster the consumers stay on this cluster, and so go on reading their retry topics.
 * @throws CallboardError INVALID_REQUEST, which names what is left.
 */
export async function checkDrained(client: Client, location: BusinessLocation, isSameCluster: boolean): Promise<void> {
  const admin = client.admin();
  const groups = await groupsOf(admin, location.topic);
  const { topics } = await client.call({ call: 'topics' });
  const existing = (names: readonly string[]) => topics.filter(({ name }) => names.includes(name));
  // The delayed messages, queues and dead letters of a mirrored topic are served by its source.
  const isMirrored = isReadOnly((await admin.describeTopic(location.topic)).topic.mirror);
  const losesRetries = !isSameCluster && !isMirrored;
  const retryTopicsOf = ({ group }: GroupDescription): string[] =>
    losesRetries ? [retryTopicOf(group), ROCKETMQ_RETRY_PREFIX + group] : [];
  const outcomeTopics = losesRetries ? groups.map(({ group }) => deadLetterTopicOf(group)) : [];
  const targets = existing([location.topic, ...groups.flatMap(retryTopicsOf), ...outcomeTopics]);

  const left = isMirrored ? [] : await scheduledFor(client, targets);
  for (const group of groups)
    for (const { name } of existing([location.topic, ...retryTopicsOf(group)]))
      if (await hasUnconsumed(client, name, group)) left.push(`group ${group.group} has not consumed all of ${name}`);
  const queues = isMirrored ? [] : (await admin.queues.list()).filter((queue) => queue.topics.includes(location.topic));
  for (const queue of queues)
    if (await hasUnfinished(client, queue, existing([location.topic, retryTopicOf(queue.name)])))
      left.push(`queue ${queue.name} has unfinished messages`);
  const readers = new Set([...groups.map(({ group }) => group), ...queues.map(({ name }) => name)]);
  if (readers.size === 0 && (await hasUnconsumed(client, location.topic)))
    left.push(`no group has consumed all of ${location.topic}`);
  for (const name of losesRetries ? readers : []) {
    const topic = queues.find((queue) => queue.name === name)?.settings.deadLetterTopic ?? deadLetterTopicOf(name);
    if (existing([topic]).length > 0 && (await hasDeadLetters(admin, name, location.topic)))
      left.push(`${name} has dead letters to redrive or delete`);
    for (const letters of existing([ROCKETMQ_DEAD_LETTER_PREFIX + name]))
      if (await isUnread(client, letters.name)) left.push(`no group has consumed all dead letters in ${letters.name}`);
  }
  if (left.length === 0 && !isMirrored) left.push(...(await leftForOthers(client, location.topic, losesRetries)));

  if (left.length > 0)
    throw new CallboardError('INVALID_REQUEST', `${keyOf(location)} is not drained: ${left.join('; ')}`, {
      hint: 'Try again once these messages are done, or give them up with --force, or with { force: true } in a program.',
    });
}

async function groupsOf(admin: Admin, topic: string): Promise<GroupDescription[]> {
  const groups: GroupDescription[] = [];
  for (const { group } of await admin.listGroups()) {
    const described = await admin.describeGroup(group);
    if (described.partitions.some((part) => part.topic === topic)) groups.push(described);
  }
  return groups;
}

async function scheduledFor(client: Client, topics: readonly Pick<Topic, 'id' | 'name'>[]): Promise<string[]> {
  const { parts, appending = [], repeating = [] } = await client.call({ call: 'countScheduled' });
  const waiting = new Set([...parts.map(({ topic }) => topic), ...appending]);
  return topics.flatMap(({ id, name }) => [
    ...(waiting.has(id) ? [`delayed or half messages wait for ${name}`] : []),
    ...(repeating.includes(id) ? [`${name} has repeating messages to remove`] : []),
  ]);
}

/** Includes the records of open transactions. */
async function hasUnconsumed(client: Client, topic: string, group?: GroupDescription): Promise<boolean> {
  const read = group?.partitions.filter((part) => part.topic === topic);
  const committed = new Map(read?.map((part) => [part.partition, part.committed]));
  for (const part of await partitionsOf(client.admin(), topic))
    if (await hasMessages(client, topic, part, committed.get(part.partition) ?? -1)) return true;
  return false;
}

/** RocketMQ has no mark for a resolved dead letter. Its programs consume the topic instead. */
async function isUnread(client: Client, topic: string): Promise<boolean> {
  if (!(await hasUnconsumed(client, topic))) return false;
  for (const group of await groupsOf(client.admin(), topic))
    if (!(await hasUnconsumed(client, topic, group))) return false;
  return true;
}

/** Asks the broker about the consumers that this user's lists leave out. */
async function leftForOthers(client: Client, name: string, losesRetries: boolean): Promise<string[]> {
  const described = await client.call({ call: 'describeTopic', name, unconsumed: true });
  for (const part of described.partitions) {
    if ('fault' in part) throw CallboardError.from(part.fault);
    if (await hasMessages(client, name, part, part.unconsumed ?? part.appended))
      return [
        `an MQTT session, an AMQP queue, or a group or queue that this user cannot see has not consumed all of ${name}`,
      ];
  }
  if (!losesRetries || !described.hasHiddenRetries) return [];
  return [
    `retries or dead letters may be left; to check them, this user needs the describe right on all groups and queues of ${name}, and on their retry and dead-letter topics`,
  ];
}

/** Some Kafka clients never commit the offsets of the transaction markers and aborted records at the end of a partition. */
async function hasMessages(client: Client, topic: string, part: PartitionReport, offset: number): Promise<boolean> {
  const { partition, begin, end, appended } = part;
  const from = Math.max(begin, offset);
  if (from >= appended || end < appended) return from < appended;
  const reader = client.reader({ topic, partitions: [partition], from: { offset: from } });
  try {
    for (let polls = 0; polls < POLLS_MAX && (await reader.poll({ max: 1, waitMs: 50 })).length === 0; polls++)
      if ((reader.positions().get(partition) ?? from) >= end) return false;
    return true;
  } catch (error) {
    if (error instanceof CallboardError && error.code === 'TOPIC_DENIED') return true;
    throw error;
  } finally {
    await reader.close();
  }
}

async function hasUnfinished(
  client: Client,
  { name }: QueueDescription,
  topics: readonly Pick<Topic, 'id' | 'name'>[],
): Promise<boolean> {
  // A queue does not count the records of an open transaction yet.
  for (const topic of topics)
    if ((await partitionsOf(client.admin(), topic.name)).some(({ end, appended }) => appended > end)) return true;
  const { queues } = await client.call({ call: 'listQueues', name });
  return queues
    .filter(({ queue }) => !('topic' in queue) || topics.some(({ id }) => id === queue.topic))
    .some(({ ready, leased, delayed, parked, scheduled = 0 }) => ready + leased + delayed + parked + scheduled > 0);
}

async function hasDeadLetters(admin: Admin, name: string, topic: string): Promise<boolean> {
  const letters = await admin.deadLetters.list(name, { limit: DEAD_LETTERS_READ_MAX });
  return letters.length === DEAD_LETTERS_READ_MAX || letters.some(({ origin }) => origin.topic === topic);
}

async function partitionsOf(admin: Admin, topic: string) {
  return (await admin.describeTopic(topic)).partitions.map((part) => {
    if ('fault' in part) throw CallboardError.from(part.fault);
    return part;
  });
}
