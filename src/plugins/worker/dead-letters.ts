/** Builds a plugin's dead letters, which have the headers of a queue's. */

import type { OutgoingMessage } from '../../client/message.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { deadLetterRetention, keepHistory, originHeaders, withoutHistory } from '../../model/derived-topics.ts';
import { DEAD_LETTER } from '../../model/properties.ts';
import type { DeadLetterReason } from '../../model/queue.ts';
import { SCHEDULED_BATCH_BYTES_MAX } from '../../model/schedule.ts';
import type { Broker } from '../broker.ts';
import type { ConsumePlan } from './consume-plan.ts';

export type DeadLetterPlan = Pick<ConsumePlan, 'group' | 'retryTopic' | 'deadLetterTopic' | 'sink'>;

/** Also creates the topic. */
export async function deadLettersOf(
  broker: Broker,
  plan: DeadLetterPlan,
  errors: Iterable<readonly [ReceivedMessage, string]>,
  reason: DeadLetterReason = 'rejected',
  deliveries = 1,
): Promise<OutgoingMessage[]> {
  const topic = plan.deadLetterTopic;
  const all = [...errors];
  const source = all[0] && (await broker.findTopic(all[0][0].topic));
  await broker.ensureTopic(topic, 1, {
    cleanup: 'delete',
    batchBytesMax: SCHEDULED_BATCH_BYTES_MAX,
    ...deadLetterRetention(source?.settings),
  });
  return all.map(([message, error]): OutgoingMessage => {
    const isBack = message.topic === plan.retryTopic;
    const timestamp = (isBack && message.header(DEAD_LETTER.timestamp)) || message.timestamp;
    const history = { timestamp, reason, error, deliveries };
    const own = plan.sink === undefined || isBack ? message.headers : keepHistory(message.headers);
    const headers = [
      ...withoutHistory(own).map(({ key, value }) => [key, value] as const),
      [DEAD_LETTER.queue, plan.group] as const,
      ...originHeaders(plan.group, { ...message, headers: own }),
      ...Object.entries(history).map(([field, value]) => [DEAD_LETTER[field as 'queue'], String(value)] as const),
    ];
    return { topic, key: message.key, value: message.value, headers };
  });
}
