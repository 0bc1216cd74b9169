/** schedule, cancelScheduled, reschedule, listScheduled and countScheduled. The raw bytes are one record batch. */
import {
  DEDUPLICATED_PER_REQUEST_MAX,
  DEDUPLICATION_ID_CHARS_MAX,
  type DueKey,
  SCHEDULED_BATCH_BYTES_MAX,
  SCHEDULED_PER_REQUEST_MAX,
  type ScheduleHandle,
} from '../../../model/schedule.ts';
import type { DeduplicationId, ScheduledCount } from '../../../requests/scheduling.ts';
import type { Call, Direction } from '../call.ts';
import { partitionFields } from '../common-shapes.ts';
import { plainCall, plainFields } from '../plain-call.ts';
import { flag, integer, list, natural, optional, type ShapesOf, struct, text } from '../shape.ts';

const dueKey: ShapesOf<DueKey> = { deliverAt: natural(), id: natural() };
const handleFields = { ...partitionFields, ...dueKey };
const handle = struct<ScheduleHandle>(handleFields);
const handles = list(handle, SCHEDULED_PER_REQUEST_MAX);

/** Fields that only the broker's own requests and replies have. */
type Internal = 'delayedAt' | 'delegation' | 'delayMsAllowed' | 'next' | 'answered';

/** The batch is copied, because it outlives its frame. */
export function withBatch<T extends { readonly call: string; readonly batch: Uint8Array }>(
  call: T['call'],
  fields: NoInfer<ShapesOf<Omit<T, 'call' | 'batch' | Internal>>>,
): Direction<T> {
  const shape = struct<Omit<T, 'call' | 'batch' | Internal>>(fields);
  return {
    write: ({ call: _, batch, ...rest }) => ({ fields: rest, raw: [batch] }),
    read(given, raw, context) {
      if (raw.length > SCHEDULED_BATCH_BYTES_MAX)
        return context.refuse(
          `the batch has ${raw.length} bytes; the limit is ${SCHEDULED_BATCH_BYTES_MAX}`,
          'BATCH_TOO_LARGE',
        );
      const value = shape.read(given, context);
      return value && ({ call, ...value, batch: new Uint8Array(raw) } as unknown as T);
    },
  };
}

const deduplicationId = struct<DeduplicationId>({
  id: text(1, DEDUPLICATION_ID_CHARS_MAX),
  windowMs: integer(1, Number.MAX_SAFE_INTEGER),
});

const schedule: Call<'schedule'> = {
  kind: 60,
  request: withBatch('schedule', {
    ...partitionFields,
    times: list(natural(), SCHEDULED_PER_REQUEST_MAX),
    relative: optional(flag),
    token: optional(text(1, 64)),
    ids: optional(list(deduplicationId, DEDUPLICATED_PER_REQUEST_MAX)),
  }),
  reply: plainFields('schedule', {
    handles,
    duplicates: optional(list(flag, DEDUPLICATED_PER_REQUEST_MAX)),
    offsets: optional(list(integer(-1, Number.MAX_SAFE_INTEGER), DEDUPLICATED_PER_REQUEST_MAX)),
  }),
};

const listScheduled: Call<'listScheduled'> = {
  kind: 63,
  request: plainFields('listScheduled', {
    ...partitionFields,
    after: optional(struct<DueKey>(dueKey)),
    countMax: integer(0, SCHEDULED_PER_REQUEST_MAX),
  }),
  reply: withBatch('listScheduled', { total: natural(), handles }),
};

const count = struct<ScheduledCount>({ ...partitionFields, messages: natural(), deliverAt: natural() });

export const schedulingCalls = {
  schedule,
  cancelScheduled: plainCall('cancelScheduled', 61, { ...handleFields, validateOnly: optional(flag) }, {}),
  reschedule: plainCall('reschedule', 62, { ...handleFields, to: natural(), relative: optional(flag) }, { handle }),
  listScheduled,
  countScheduled: plainCall(
    'countScheduled',
    64,
    {},
    {
      parts: list(count, Number.MAX_SAFE_INTEGER),
      unreadable: optional(list(partitionFields.topic, Number.MAX_SAFE_INTEGER)),
      appending: optional(list(partitionFields.topic, Number.MAX_SAFE_INTEGER)),
      repeating: optional(list(partitionFields.topic, Number.MAX_SAFE_INTEGER)),
    },
  ),
};
