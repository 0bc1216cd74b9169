/** Counts the uses of topics that a Kafka or native request makes, and its refusals. The produce stage counts produce requests. */
import type { ShardActivity } from '../../src/model/activity/shard-activity.ts';
import { HTTP_CLIENT_ID, type UseProtocol } from '../../src/model/activity/use.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { LISTENERS } from '../../src/model/listeners.ts';
import { valueBytes } from '../../src/model/message.ts';
import type { QueueRef } from '../../src/model/queues/queue.ts';
import type { ReceivedPart } from '../../src/requests/calls/named-queues.ts';
import { type ControlRequest, type Reply, rulesOf } from '../../src/requests/request.ts';
import { recordsIn } from '../requests/traffic.ts';

const PROTOCOLS = new Map<string | undefined, UseProtocol>(LISTENERS.map(({ name, protocol }) => [name, protocol]));

export function useProtocolOf(listener: string | undefined, client: string | undefined): UseProtocol {
  const protocol = PROTOCOLS.get(listener) ?? 'native';
  return protocol === 'native' && client === HTTP_CLIENT_ID ? 'http' : protocol;
}

/** The request's bytes may be in other use by now, so only their lengths are read. */
export function countUses(
  activity: ShardActivity,
  user: string,
  protocol: UseProtocol,
  request: ControlRequest,
  reply: Reply,
): void {
  if (reply.call === 'refused') {
    countRefusals(activity, user, protocol, request, reply);
    return;
  }
  switch (request.call) {
    case 'schedule':
      activity.produced(user, protocol, request.topic, request.times.length, request.batch.length);
      break;
    case 'prepareMessage':
      activity.produced(user, protocol, request.topic, 1, request.batch.length);
      break;
    case 'enqueue':
      if (reply.call === request.call) activity.published(user, protocol, request.messages, reply.outcomes);
      break;
    case 'addJobs':
      for (const [index, { value }] of request.messages.entries())
        if (reply.call === request.call && reply.added[index])
          activity.produced(user, protocol, request.topic, 1, value?.length ?? 0);
      break;
    case 'fetch':
      if (reply.call !== request.call) break;
      for (const { topic, bytes, fault } of reply.parts)
        if (fault !== undefined) activity.refused(user, protocol, topic, fault);
        // The HTTP API also fetches to search and to show messages, so it reports its consumers itself.
        else if (protocol !== 'http') activity.consumed(user, protocol, topic, '', recordsIn(bytes), bytes.length);
      break;
    // A fetch does not name its group.
    case 'commit':
    case 'commitOffsets':
    case 'commitInTransaction':
      if (reply.call !== request.call) break;
      for (const { topic, fault } of reply.parts)
        if (fault === undefined) activity.consumed(user, protocol, topic, request.group);
        else activity.refused(user, protocol, topic, fault);
      break;
    // A direct reply passes through no topic.
    case 'sendReplies':
      activity.countForApp(user, 'produce', request.messages.length, valueBytes(request.messages));
      break;
    case 'takeReplies':
      if (reply.call === request.call)
        activity.countForApp(user, 'consume', reply.messages.length, valueBytes(reply.messages));
      break;
    case 'acquire':
      if (reply.call === request.call) countLeased(activity, user, protocol, request.queue, reply);
      break;
    case 'receive':
      if (reply.call !== request.call) break;
      for (const { topic } of request.places) activity.consumed(user, protocol, topic, request.name);
      for (const part of reply.parts) {
        const { queue, fault } = part;
        countLeased(activity, user, protocol, queue, part);
        if (fault !== undefined) activity.refused(user, protocol, 'topic' in queue ? queue.topic : '', fault);
      }
      break;
    default:
      countRefusals(activity, user, protocol, request, reply);
  }
}

/** Counts the refusal of a whole request, or those of the topics and partitions that its reply lists. */
export function countRefusals(
  activity: ShardActivity,
  user: string | undefined,
  protocol: UseProtocol,
  request: ControlRequest,
  reply: Reply,
): void {
  // The HTTP API looks for many things that may not exist. A producer's lookup is the one that asks for creation.
  const isLookup = protocol === 'http' && !(request.call === 'resolve' && request.create);
  if (reply.call === 'refused') {
    if (!isLookup || !isNotFound(reply.fault)) activity.refused(user, protocol, topicOf(request), reply.fault);
  } else if (reply.call === 'resolve' || 'parts' in reply)
    for (const part of (reply.call === 'resolve' ? reply.topics : reply.parts) as readonly Part[])
      if (part.fault !== undefined && !(isLookup && isNotFound(part.fault)))
        activity.refused(user, protocol, part.name ?? part.topic ?? '', part.fault);
}

type Part = { readonly name?: string; readonly topic?: TopicId; readonly fault?: Fault };

const isNotFound = ({ code }: Fault): boolean => code.startsWith('UNKNOWN_');

/** The topic on which a request needs rights. Empty if there are several, or none. */
function topicOf(request: ControlRequest): string | TopicId {
  const topics = rulesOf(request)
    .needs(request)
    .filter(({ type }) => type === 'topic');
  const first = topics[0]?.name ?? '';
  return topics.every(({ name }) => name === first) ? first : '';
}

function countLeased(
  activity: ShardActivity,
  user: string,
  protocol: UseProtocol,
  queue: QueueRef,
  { messages, batches, leases }: Omit<ReceivedPart, 'queue'>,
): void {
  for (const { topic, value } of messages) activity.consumed(user, protocol, topic, queue.name, 1, value?.length ?? 0);
  if (!('topic' in queue) || !batches?.length || leases === undefined) return;
  let count = 0;
  let bytes = 0;
  for (const { first, last } of leases) count += last - first + 1;
  for (const batch of batches) bytes += batch.length;
  activity.consumed(user, protocol, queue.topic, queue.name, count, bytes);
}
