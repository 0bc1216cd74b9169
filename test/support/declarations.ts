/** Checked by the compiler alone: a new topic setting or call does not compile until its declaration is complete. */
import type { QueueRef } from '../../src/model/queues/queue.ts';
import type { TOPIC_SETTINGS, TopicSettings } from '../../src/model/topics/topic.ts';
import { byAction, call, internalCall } from '../../src/requests/call.ts';
import { loginOnly as needs } from '../../src/requests/needs.ts';
import { withBytes } from '../../src/requests/shapes/direction.ts';
import { oneOf } from '../../src/requests/shapes/shape.ts';

type Requires<Table extends Record<Key, Row>, Key extends string, Row> = Table;

export type CompleteTables = [Requires<typeof TOPIC_SETTINGS, keyof TopicSettings, { mirrored: string }>];

const EMPTY = { kind: 1, request: {}, reply: {} };
const bytes = withBytes('batch', {});

call({ ...EMPTY, effect: 'read', needs });
// @ts-expect-error It has no effect.
call({ ...EMPTY, needs });
// @ts-expect-error It has no rights.
call({ ...EMPTY, effect: 'read' });
// @ts-expect-error One of its actions has no effect.
call({ ...EMPTY, effect: byAction({ list: 'read' }), needs, request: { action: oneOf('list', 'drop') } });
// @ts-expect-error The bytes of its request count against no quota.
call({ ...EMPTY, effect: 'change', needs, request: bytes });
// @ts-expect-error The bytes of its reply count against no quota.
call({ ...EMPTY, effect: 'read', needs, reply: bytes });
// @ts-expect-error The coordinator of its queue checks no right.
internalCall<{ queue: QueueRef }>({ effect: 'read', needs });
