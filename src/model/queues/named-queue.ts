/**
 * Named queues, which native consumers and Kafka share groups use. A named queue consists of one partition queue for
 * each partition that it consumes, or of one indexed queue. Its definition is a metadata document.
 */

import type { Principal } from '../access/access.ts';
import type { Timestamp } from '../ids.ts';
import { type Documents, parsedDocument } from '../metadata/documents.ts';
import { type Backoff, QUEUE_DEFAULTS, type QueueRef, type QueueSettings, wholeQueueSettingIn } from './queue.ts';
import { PRIORITY_MAX } from './queue-settings.ts';

export const QUEUE_DOCUMENTS = 'named-queues';
/** Clients create queues just by naming them, and every shard holds all definitions. */
export const NAMED_QUEUES_MAX = 5_000;
/** Messages per receive, and settlements or positions per request. */
export const QUEUE_BATCH_MAX = 5_000;
/** The default for native queues and groups. Share groups retry at once, as in Kafka. */
export const NATIVE_BACKOFF: Backoff = { type: 'exponential', initialMs: 1_000, maxMs: 600_000 };

/** Settings that apply only to Kafka share consumers. */
export interface ShareSettings {
  /** Where the group starts in the partitions that a topic has when it is first fetched. A number is an age in ms. */
  readonly offsetReset: 'begin' | 'end' | number;
  // Out of date if an earlier release has changed the age since.
  /** That age as the Kafka client wrote it. */
  readonly offsetResetText?: string;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  /** Whether the records of open and aborted transactions are delivered. See {@link isolationOf}. */
  readonly isolation?: Isolation;
  // Absent from the groups of earlier releases too.
  /** Set when a Kafka client creates the group. Without it, the queue reads committed records. */
  readonly defaultIsolation?: Isolation;
}

export type Isolation = 'read_committed' | 'read_uncommitted';

export const SHARE_DEFAULTS: ShareSettings = { offsetReset: 'end', sessionMs: 45_000, heartbeatMs: 5_000 };

export interface QueueDefinition {
  readonly name: string;
  /** `unused`: Kafka group configs were set, but the queue was not created yet. */
  readonly kind: 'partition' | 'indexed' | 'unused';
  /** Overrides of the defaults. */
  readonly settings: Partial<QueueSettings>;
  readonly share: Partial<ShareSettings>;
  /** The recorded user of the dead-letter topic. It is not sent to clients. */
  readonly runAs?: Principal;
}

export const definitionOf = (documents: Documents, name: string): QueueDefinition =>
  parsedDocument<QueueDefinition>(documents.get(QUEUE_DOCUMENTS, name)) ?? {
    name,
    kind: 'unused',
    settings: {},
    share: {},
  };

/** An `unused` definition gets Kafka's default once a share consumer joins. */
export function isolationOf({ kind, settings, share }: QueueDefinition): Isolation {
  // An ordered queue reads the keys of committed records only.
  if ((settings.ordered ?? 'none') !== 'none') return 'read_committed';
  return share.isolation ?? share.defaultIsolation ?? (kind === 'unused' ? 'read_uncommitted' : 'read_committed');
}

/** What a native queue with these settings has in place of the defaults, unless its creator chooses otherwise. */
export const nativeSettings = (name: string, { jobs, ordered }: Partial<QueueSettings>): Partial<QueueSettings> => ({
  deadLetterTopic: deadLetterTopicOf(name),
  backoff: NATIVE_BACKOFF,
  ...(jobs && { deadLetterExpired: true }),
  ...((ordered ?? 'none') !== 'none' && { poison: 'park' }),
  ...(jobs && (ordered ?? 'none') === 'none' && { priorityMax: PRIORITY_MAX }),
});

/** Priorities and length limits need an entry for each waiting message, and limits of the whole queue one coordinator. */
export function needsIndex(settings: Partial<QueueSettings>): boolean {
  const { priorityMax = 0, lengthMax = -1, lengthBytesMax = -1 } = settings;
  return priorityMax > 0 || lengthMax >= 0 || lengthBytesMax >= 0 || wholeQueueSettingIn(settings) !== undefined;
}

/** The settings to send to a coordinator. */
export const declaredSettings = ({ settings }: QueueDefinition): QueueSettings => ({ ...QUEUE_DEFAULTS, ...settings });

/** The beginning as a start that the user has chosen. Clients send `begin` also if the program has not asked for it. */
export const WHOLE_BACKLOG = { timestamp: 0 as Timestamp } as const;

/** In the handshake: the node honours or refuses the start position of an indexed queue. The 0.6.0 client reads it. */
export const INDEXED_START = 'indexedStart';

/** @param name a queue or a consumer group. */
export const retryTopicOf = (name: string): string => `${name}.retry`;
export const deadLetterTopicOf = (name: string): string => `${name}.dlq`;

/** RocketMQ's `%RETRY%` and `%DLQ%`, as they are stored before a group's name. */
export const ROCKETMQ_RETRY_PREFIX = '.RETRY.';
export const ROCKETMQ_DEAD_LETTER_PREFIX = '.DLQ.';

/** Native queues and share groups have partition queues too, but not RocketMQ's dead-letter topic. */
export const isPopQueue = (ref: QueueRef, { deadLetterTopic }: QueueSettings): boolean =>
  'topic' in ref && deadLetterTopic === ROCKETMQ_DEAD_LETTER_PREFIX + ref.name;
