/** The `mqtt.*` settings as the actors use them; src/settings/mqtt.ts describes each. */
import type { TopicSettings } from '../topics/topic.ts';
import type { AutoSubscription, RewriteRule } from './rules.ts';

export interface MqttOptions {
  readonly topic: string;
  readonly retainedTopic: string;
  /** The settings with which these two topics are created. */
  readonly presets: readonly (readonly [topic: string, settings: Partial<TopicSettings>])[];
  readonly firstPartitionOnly: boolean;
  readonly qos0: 'log' | 'memory';
  /** Empty if presence events are not stored. */
  readonly eventsTopic: string;
  readonly onDenied: 'refuse' | 'drop';
  readonly packetBytesMax: number;
  readonly sessionsMax: number;
  readonly subscriptionsMax: number;
  readonly queuedMessagesMax: number;
  readonly retainedMax: number;
  readonly inflightMax: number;
  readonly receiveMax: number;
  readonly topicAliasesMax: number;
  readonly keepAliveMsMax: number;
  readonly sessionExpiryMsMax: number;
  readonly connectionsPerSecondMax: number;
  readonly flappingConnectsMax: number;
  readonly flappingWindowMs: number;
  readonly flappingBanMs: number;
  readonly slowSubscriberMs: number;
  readonly sysIntervalMs: number;
  readonly rewrite: readonly RewriteRule[];
  readonly autoSubscribe: readonly AutoSubscription[];
}
