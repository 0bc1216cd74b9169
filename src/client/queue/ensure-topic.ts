/** Creates the topics that the client itself needs for jobs, retries, dead letters and replies. */

import { JOB_TOPIC_SETTINGS } from '../../model/queues/job-topic.ts';
import { SCHEDULED_BATCH_BYTES_MAX } from '../../model/queues/schedule.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { onCode, toError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { ResolveOptions, Topics } from '../topics.ts';
import { pause } from '../wait.ts';

const RETRY_MS = 20;
const ATTEMPTS_MAX = 25;

/** Returns the topic. A missing one gets one partition, also if the node does not create topics automatically. */
export const ensureTopic = async (
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  { settings = {}, ...options }: CallOptions & { readonly settings?: Partial<TopicSettings> } = {},
): Promise<Topic> =>
  topics.known(name) ??
  findOrCreate(
    connection,
    topics,
    name,
    { cleanup: 'delete', batchBytesMax: SCHEDULED_BATCH_BYTES_MAX, ...settings },
    options,
  );

/** A topic that is created with these settings needs no change by the broker, and so no right to change it. */
export const ensureJobTopic = (
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  options: CallOptions = {},
): Promise<Topic> => findOrCreate(connection, topics, name, JOB_TOPIC_SETTINGS, options);

async function findOrCreate(
  connection: ReconnectingConnection,
  topics: Topics,
  name: string,
  settings: Partial<TopicSettings>,
  options: CallOptions,
): Promise<Topic> {
  const [existing] = await topics.existing([name], options);
  if (existing !== undefined) return existing;
  const request = { call: 'createTopic', name, partitions: 1, settings } as const;
  await connection.call(request, options).catch(onCode('TOPIC_EXISTS', null));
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
