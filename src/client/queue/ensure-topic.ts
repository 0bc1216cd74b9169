/** Creates the topics that the client itself needs for retries, dead letters and replies. */

import { SCHEDULED_BATCH_BYTES_MAX } from '../../model/schedule.ts';
import type { Topic, TopicSettings } from '../../model/topic.ts';
import { toError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { ResolveOptions, Topics } from '../topics.ts';
import { pause } from '../wait.ts';

const RETRY_MS = 20;
const ATTEMPTS_MAX = 25;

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
  return awaitTopic(connection, topics, name, { ...options, create: true });
}

/** Resolves a topic that the node has called existing. It does so from the start of another client's creation. */
export async function awaitTopic(
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  options: ResolveOptions,
): Promise<Topic> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await topics.refresh(name, options);
    } catch (error) {
      if (toError(error).code !== 'UNKNOWN_TOPIC' || attempt === ATTEMPTS_MAX) throw error;
    }
    await pause(connection.options.world.clock, attempt * RETRY_MS, options.signal);
  }
}
