/** The `amqp.*` settings in the form that actors use. */
import type { TopicSettings } from '../topics/topic.ts';

export interface AmqpOptions {
  /** Those of the settings. Others are created at run time. */
  readonly vhosts: ReadonlySet<string>;
  /** The name and settings of a virtual host's topic. */
  topicOf(vhost: string): readonly [topic: string, settings: Partial<TopicSettings>];
  readonly firstPartitionOnly: boolean;
  readonly version: string;
  readonly messageBytesMax: number;
  /** The body limit is above its default, so older topics may need a higher `batchBytesMax`. */
  readonly raisesTopics: boolean;
  readonly transactionBytesMax: number;
  readonly channelsMax: number;
  readonly heartbeatMs: number;
  readonly ackTimeoutMs: number;
}
