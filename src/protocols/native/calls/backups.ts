/** backup, readLog, restore and appendAt. The raw bytes of a frame are the message's `bytes`. */
import { BACKUP_ID, type RestoredTopic, STANDINGS } from '../../../model/backup.ts';
import { MIB, PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import { BACKUP_ACTIONS, RESTORE_ACTIONS, type RestoreNeeds } from '../../../requests/backups.ts';
import type { NativeCallName } from '../../../requests/request.ts';
import type { Call, Direction } from '../call.ts';
import { plainFields } from '../plain-call.ts';
import {
  anyString,
  integer,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  type ShapesOf,
  struct,
  text,
} from '../shape.ts';

const id: Shape<string> = {
  read: (value, context) =>
    typeof value === 'string' && BACKUP_ID.test(value)
      ? value
      : context.refuse('must be 1 to 64 letters, digits, dashes or underscores'),
};

/** The bytes are copied, because they outlive their frame. */
function withBytes<T extends { readonly call: NativeCallName; readonly bytes: Uint8Array }>(
  call: T['call'],
  shapes: NoInfer<ShapesOf<Omit<T, 'call' | 'bytes'>>>,
): Direction<T> {
  const shape = struct(shapes);
  return {
    write: ({ call: _, bytes, ...fields }) => ({ fields, raw: [bytes] }),
    read(fields, raw, context) {
      const value = shape.read(fields, context);
      return value && ({ call, ...value, bytes: new Uint8Array(raw) } as unknown as T);
    },
  };
}

const backup: Call<'backup'> = {
  kind: 100,
  request: plainFields('backup', { action: oneOf(...BACKUP_ACTIONS), id }),
  reply: withBytes('backup', {}),
};

const readLog: Call<'readLog'> = {
  kind: 101,
  request: plainFields('readLog', {
    id,
    topic: natural(),
    log: natural(),
    offset: natural(),
    bytesMax: integer(1, MIB),
  }),
  reply: withBytes('readLog', { begin: natural() }),
};

const needs = struct<RestoreNeeds>({ featureLevel: natural(), batchBytes: natural(), keyIds: list(text(1, 64), 100) });

const restore: Call<'restore'> = {
  kind: 102,
  request: withBytes('restore', { action: oneOf(...RESTORE_ACTIONS), id, needs: optional(needs) }),
  reply: plainFields('restore', {
    startedAt: natural(),
    batchBytesMax: natural(),
    notes: list(anyString, 100_000),
    keyIds: optional(list(anyString, 1_000)),
    into: optional(struct<RestoredTopic>({ id: natural(), partitions: list(natural(), PARTITIONS_PER_TOPIC_MAX) })),
    standings: optional(list(oneOf(...STANDINGS), 100_000)),
    job: optional(anyString),
  }),
};

const appendAt: Call<'appendAt'> = {
  kind: 103,
  request: withBytes('appendAt', {
    topic: natural(),
    log: natural(),
    start: natural(),
    end: natural(),
    begin: optional(natural()),
  }),
  reply: plainFields('appendAt', { next: natural() }),
};

export const backupCalls = { backup, readLog, restore, appendAt };
