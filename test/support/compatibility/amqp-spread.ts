/** What the recording of a spread virtual host and its test share. */
export const SPREAD_ARCHIVE = 'amqp-spread';
/** One for each coordinator. All are bound to `amq.fanout`, and have the same messages. */
export const QUEUES = ['first', 'second', 'third'];
export const BODIES = 'abcdefghijkl';
export const SETTINGS = { 'topics.engine': 'local', 'topics.retentionMs': -1, shards: 3 } as const;
