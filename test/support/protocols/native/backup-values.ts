/** Arbitrary requests and replies of the backup calls. */
import fc from 'fast-check';
import { BACKUP_ID } from '../../../../src/model/operations/backup.ts';
import { BACKUP_ACTIONS, RESTORE_ACTIONS } from '../../../../src/requests/calls/backups.ts';

type Shape = Record<string, fc.Arbitrary<unknown>>;

const record = (required: Shape, optional: Shape = {}): fc.Arbitrary<never> =>
  fc.record({ ...required, ...optional }, { requiredKeys: Object.keys(required), noNullPrototype: true }) as never;
const message = (call: string, required: Shape, optional?: Shape) =>
  record({ call: fc.constant(call), ...required }, optional);

const id = fc.stringMatching(BACKUP_ID);
const count = fc.maxSafeNat();
const bytes = fc.uint8Array();
const log = { topic: count, log: count };
const needs = record({ featureLevel: count, batchBytes: count, keyIds: fc.array(id) });

export const backupRequests = {
  backup: message('backup', { action: fc.constantFrom(...BACKUP_ACTIONS), id }),
  readLog: message('readLog', { id, ...log, offset: count, bytesMax: fc.integer({ min: 1, max: 2 ** 20 }) }),
  restore: message('restore', { action: fc.constantFrom(...RESTORE_ACTIONS), id, bytes }, { needs }),
  appendAt: message('appendAt', { ...log, start: count, end: count, bytes }, { begin: count }),
};

export const backupReplies = {
  backup: message('backup', { bytes }),
  readLog: message('readLog', { begin: count, bytes }),
  restore: message(
    'restore',
    { startedAt: count, batchBytesMax: count, notes: fc.array(fc.string()) },
    { keyIds: fc.array(id), into: record({ id: count, partitions: fc.array(count) }) },
  ),
  appendAt: message('appendAt', { next: count }),
};
