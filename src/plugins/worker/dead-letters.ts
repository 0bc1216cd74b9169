/** Builds a plugin's dead letters, which have the headers of a queue's. */

import { CallboardError } from '../../client/errors.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import { BATCH_BYTES_MAX, MIB } from '../../model/limits.ts';
import type { DeadLetterReason } from '../../model/queues/queue.ts';
import { deadLetterRetention, keepHistory, originHeaders, withoutHistory } from '../../model/topics/derived-topics.ts';
import { hasOwnName } from '../../model/topics/holders.ts';
import { DEAD_LETTER } from '../../records/properties.ts';
import type { Broker } from '../broker.ts';
import { requireAccess } from '../owner.ts';
import type { ConsumePlan } from './consume-plan.ts';

export type DeadLetterPlan = Pick<ConsumePlan, 'group' | 'retryTopic' | 'deadLetterTopic' | 'sink' | 'actors'>;

/** Upper bounds of what a batch and a header take beside their content. */
const [BATCH_OVERHEAD_BYTES, HEADER_OVERHEAD_BYTES] = [128, 10];
/** What MQTT, AMQP and the bridges take by default, and the room that a dead letter's own headers get beyond its message. */
const [MESSAGE_BYTES, HISTORY_BYTES] = [16 * MIB, MIB];

type Header = readonly [string, string | Uint8Array | null];

const bytesOf = (parts: readonly Header[1][]): number =>
  parts.reduce((sum, part) => sum + Buffer.byteLength(part ?? ''), 0);

/**
 * Also creates the topic, with room for the largest message of the source.
 * @throws CallboardError BATCH_TOO_LARGE if the topic cannot hold a message of a sink or an actor, whose partition then waits.
 */
export async function deadLettersOf(
  broker: Broker,
  plan: DeadLetterPlan,
  errors: Iterable<readonly [ReceivedMessage, string]>,
  reason: DeadLetterReason = 'rejected',
  deliveries = 1,
): Promise<OutgoingMessage[]> {
  const topic = plan.deadLetterTopic;
  await requireAccess(broker, { actors: plan.actors && pluginOfGroup(plan.group), action: 'write', topics: [topic] });
  const all = [...errors];
  const source = all[0] && (await broker.findTopic(all[0][0].topic));
  const target = await broker.ensureTopic(topic, 1, {
    cleanup: 'delete',
    batchBytesMax: Math.min(
      BATCH_BYTES_MAX,
      Math.max(MESSAGE_BYTES, source?.settings.batchBytesMax ?? 0) + HISTORY_BYTES,
    ),
    ...deadLetterRetention(source?.settings),
  });
  if (hasOwnName(topic)) await broker.trackDeadLetters(target);
  const { settings } = target;
  return all.map(([message, error]): OutgoingMessage => {
    const isBack = message.topic === plan.retryTopic;
    const timestamp = (isBack && message.header(DEAD_LETTER.timestamp)) || message.timestamp;
    const isOfConsumer = plan.sink === undefined && plan.actors === undefined && message.partition >= 0;
    const edited = isBack && message.header(DEAD_LETTER.edited);
    const history = { ...(!isOfConsumer && { timestamp }), ...(edited && { edited }), reason, error, deliveries };
    const own = plan.sink === undefined || isBack ? message.headers : keepHistory(message.headers);
    const added: Header[] = [
      [DEAD_LETTER.queue, plan.group] as const,
      ...originHeaders(plan.group, { ...message, headers: own }),
      ...Object.entries(history).map(([field, value]) => [DEAD_LETTER[field as 'queue'], String(value)] as const),
    ];
    const { key, value } = message;
    const headers = [...withoutHistory(own).map(({ key, value }): Header => [key, value]), ...added];
    const bytes = bytesOf([key, value, ...headers.flat()]) + HEADER_OVERHEAD_BYTES * headers.length;
    if ((plan.sink ?? plan.actors) === undefined || bytes + BATCH_OVERHEAD_BYTES <= settings.batchBytesMax)
      return { topic, key, value, headers };
    throw new CallboardError(
      'BATCH_TOO_LARGE',
      `a dead letter needs ${bytes + BATCH_OVERHEAD_BYTES} bytes, but the batchBytesMax of topic ${topic} is ${settings.batchBytesMax}; raise it with "callboard topic alter"`,
    );
  });
}
