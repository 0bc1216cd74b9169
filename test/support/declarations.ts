/** Checked by the compiler alone: a new topic setting or call does not compile until its tables have a complete row. */
import type { QUEUE_RIGHTS } from '../../actors/queue-coordinator/rights.ts';
import type { TOPIC_SETTINGS, TopicSettings } from '../../src/model/topic.ts';
import type { SingleQueueRequest } from '../../src/requests/queues.ts';
import type { CallName } from '../../src/requests/request.ts';
import type { RIGHTS } from '../../src/requests/rights.ts';

type Requires<Table extends Record<Key, Row>, Key extends string, Row> = Table;

export type CompleteTables = [
  Requires<typeof TOPIC_SETTINGS, keyof TopicSettings, { mirrored: string }>,
  Requires<typeof RIGHTS, CallName, { needs: unknown }>,
  Requires<typeof QUEUE_RIGHTS, SingleQueueRequest['call'], string | null>,
];
