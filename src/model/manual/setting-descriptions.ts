/** Descriptions of settings, for the help text, the manual and the portal. */
import type { QueueSettings } from '../queues/queue.ts';

export const QUEUE_SETTING_ABOUT: Readonly<Record<keyof QueueSettings, string>> = {
  leaseMs: 'How long a worker holds a message before it is delivered again, unless the worker extends the lease.',
  deliveriesMax: 'Deliveries after which a message counts as poison; -1 means no limit.',
  unackedMax: 'Messages per partition that may be delivered and unfinished at once.',
  backoff: 'Delay before a retry: fixed (5s), exponential (1s..10min) or a list (1s,5s,1min).',
  deadLetterTopic: 'Topic that receives rejected and poison messages. If it is empty, they are dropped.',
  deadLetterExpired: 'Expired messages go to the dead-letter topic too.',
  messageTtlMs: 'Age at which an undelivered message expires; -1 means never.',
  ordered:
    'With key, messages with the same key are processed one at a time. With all, every message of a partition is.',
  poison:
    'After the last delivery: dead-letter moves the message, park keeps it for an operator, and block also stops the queue. An ordered queue parks by default.',
  paused: 'A paused queue collects messages and delivers none.',
  protected: 'Refuses a deletion, a purge, a reset that skips messages, and a lower limit that would drop some.',
  messagesPerSecondMax: 'Limit on deliveries per second; -1 means no limit.',
  bytesPerSecondMax: 'Limit on delivered bytes per second; -1 means no limit.',
  singleActiveConsumer:
    'Only the worker that has been connected the longest receives messages. The next takes over when it leaves.',
  filter: 'A condition on headers or on fields of the value. The queue skips other messages.',
  priorityMax: 'The highest priority of a message; 0 turns priorities off.',
  lengthMax: 'Limit on waiting messages; -1 means no limit.',
  lengthBytesMax: 'Limit on the bytes of waiting messages; -1 means no limit.',
  overflow: 'At a length limit, whether the oldest message is dropped or the new one refused.',
  concurrencyMax: 'Messages that all workers together may hold at once; -1 means no limit.',
  keyConcurrencyMax: 'Messages with the same key that all workers together may hold at once; -1 means no limit.',
  rateMax: 'Deliveries to all workers together in any period of rateWindowMs; -1 means no limit.',
  rateWindowMs: 'The period of rateMax.',
  jobs: 'Makes it a job queue, which keeps results and finds jobs by their ids.',
  keepCompletedMax: 'How many completed jobs are kept, and as many cancelled ones; -1 means no limit.',
  keepCompletedMs: 'How long completed and cancelled jobs are kept; -1 means as long as NAME.results keeps them.',
  keepFailedMax: 'How many failed jobs are kept; -1 means no limit.',
  keepFailedMs: 'How long failed jobs are kept; -1 means no limit.',
};

/** A node setting's description for `--help`. */
export interface SettingText {
  readonly key: string;
  readonly flag: string;
  readonly environment: string;
  readonly description: string;
  readonly allowed: string;
  readonly defaultText: string;
  /** True if the flag takes no value. */
  readonly isSwitch: boolean;
  /** `--help` shows only the settings of high importance. */
  readonly importance: Importance;
}

/** Every installation decides the `high` settings, and many tune the `medium` ones. */
export type Importance = 'high' | 'medium' | 'low';
