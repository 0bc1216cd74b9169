/** The `amqp.*` settings in the form that actors use. */
import type { TopicSettings } from '../topic.ts';

export interface AmqpOptions {
  /** The name and settings of each virtual host's topic. */
  readonly vhosts: ReadonlyMap<string, readonly [topic: string, settings: Partial<TopicSettings>]>;
  readonly version: string;
  readonly messageBytesMax: number;
  /** The body limit is above its default, so older topics may need a higher `batchBytesMax`. */
  readonly raisesTopics: boolean;
  readonly transactionBytesMax: number;
  readonly channelsMax: number;
  readonly heartbeatMs: number;
  readonly ackTimeoutMs: number;
}
