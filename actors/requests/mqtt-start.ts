/** Starts MQTT's coordinators before a client of another protocol writes to one of their topics, perhaps a retained message. */
import type { Result } from '../../src/model/faults.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { RETAINED_SCOPE, START_MQTT } from '../mqtt/contract.ts';
import { type Asker, askBriefly } from './ask-queue-coordinator.ts';
import type { RequestServices } from './request-context.ts';

/** Each shard asks once. */
const started = new WeakSet<ShardMetadata>();
/** The start loads modules, creates topics and starts every coordinator, which takes seconds on a busy node. */
const START_MS_MAX = 15_000;
/** Counts from a shard's first attempt, so that a start that keeps failing delays later lookups only briefly. */
const deadlines = new WeakMap<ShardMetadata, number>();
const RETRY_WAIT_MS = 2_000;

function isDue({ metadata, facts }: RequestServices, { settings, mirror }: Topic): boolean {
  if (!settings.mqttPrefix || mirror !== undefined || started.has(metadata)) return false;
  return facts.listeners?.some(({ name }) => name.startsWith('mqtt')) === true;
}

/**
 * Whether a batch must wait for the start. Producers do not depend on the coordinators once MQTT has started, as it has if
 * its retained topic is older than a start can take.
 */
export function awaitsMqttStart(services: RequestServices, topic: Topic, retainedTopic: string, now: number): boolean {
  return isDue(services, topic) && now - (services.metadata.topic(retainedTopic)?.createdAt ?? now) < START_MS_MAX;
}

/** Calls `then` also if the start fails, because the topic serves its own protocol either way. */
export function withMqttStarted(context: RequestServices & Asker, topic: Topic, then: () => void): void {
  const { metadata } = context;
  if (!isDue(context, topic)) {
    then();
    return;
  }
  const now = context.monotonic();
  const deadline = deadlines.get(metadata) ?? now + START_MS_MAX;
  deadlines.set(metadata, deadline);
  const answered = (reply: Result<unknown>): void => {
    if (reply.ok || !reply.fault.retryable) started.add(metadata);
    then();
  };
  askBriefly(
    context,
    coordinatorOfScope(RETAINED_SCOPE),
    START_MQTT,
    answered,
    Math.max(deadline, now + RETRY_WAIT_MS),
  );
}
