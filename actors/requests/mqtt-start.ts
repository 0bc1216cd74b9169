/** Starts MQTT's coordinators before a client of another protocol writes to one of their topics, perhaps a retained message. */
import { supports } from '../../src/model/features.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { coordinatorOfScope } from '../../src/model/queue.ts';
import type { Topic } from '../../src/model/topic.ts';
import { RETAINED_SCOPE, START_MQTT } from '../mqtt/contract.ts';
import { askBriefly } from './queues.ts';
import type { RequestContext } from './request-context.ts';

/** Each shard asks once. */
const started = new WeakSet<ShardMetadata>();

/** Calls `then` also if the start fails, because the topic serves its own protocol either way. */
export function withMqttStarted(context: RequestContext, { settings, mirror }: Topic, then: () => void): void {
  const { metadata, facts } = context;
  const isDue =
    settings.mqttPrefix &&
    mirror === undefined &&
    !started.has(metadata) &&
    facts.listeners?.some(({ name }) => name.startsWith('mqtt')) &&
    supports(metadata.cluster, 'mqttStart');
  if (!isDue) then();
  else
    askBriefly(context, coordinatorOfScope(RETAINED_SCOPE), START_MQTT, (reply) => {
      if (reply.ok || !reply.fault.retryable) started.add(metadata);
      then();
    });
}
