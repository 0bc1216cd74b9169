/** Creates the topics that the client itself needs for retries, dead letters and replies. */

import { SCHEDULED_BATCH_BYTES_MAX } from '../../model/schedule.ts';
import type { Topic, TopicSettings } from '../../model/topic.ts';
import { toError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Topics } from '../topics.ts';

/** Returns the topic. A missing one gets one partition, also if the node does not create topics automatically. */
export async function ensureTopic(
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  { settings = {}, ...options }: CallOptions & { readonly settings?: Partial<TopicSettings> } = {},
): Promise<Topic> {
  const known = topics.known(name) ?? (await topics.existing([name], options))[0];
  if (known !== undefined) return known;
  await connection
    .call(
      {
        call: 'createTopic',
        name,
        partitions: 1,
        settings: { cleanup: 'delete', batchBytesMax: SCHEDULED_BATCH_BYTES_MAX, ...settings },
      },
      options,
    )
    .catch((error) => {
      if (toError(error).code !== 'TOPIC_EXISTS') throw error;
    });
  return topics.refresh(name, { ...options, create: true });
}
