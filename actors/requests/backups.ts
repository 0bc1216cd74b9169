/** Serves the requests of `callboard backup`. The command itself reads and writes the backup's files. */

import type { Unnumbered } from '../../runtime/ask.ts';
import { tryParseJson } from '../../src/base/json.ts';
import type { RestoreStep } from '../../src/core/catalog/restore.ts';
import { isTopic } from '../../src/core/catalog/restore-checks.ts';
import { matchesTopic } from '../../src/model/components/plugins.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { BATCH_BYTES_MAX } from '../../src/model/limits.ts';
import type { DocumentWrite } from '../../src/model/metadata/documents.ts';
import { isRestoreLink } from '../../src/model/mirror/link.ts';
import {
  BACKUP_DOCUMENTS,
  INTERNAL_LOGS,
  isRestoring,
  PIN_MS,
  pinKey,
  pinsOf,
  restoreRefusal,
  SUCCEEDED,
} from '../../src/model/operations/backup.ts';
import { checkRange } from '../../src/records/batch-range.ts';
import type { BackupsRequest, LogId, RestoreNeeds } from '../../src/requests/calls/backups.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { restoredOffsets, restoredQueue, restoredState } from '../../src/requests/shapes/restored-state.ts';
import { ValidationContext } from '../../src/requests/shapes/shape.ts';
import type { Task } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import { requireFormat11 } from '../plugins/commit-format.ts';
import { nameOf, takeCut } from './backup-cut.ts';
import { askPartition, catalogStep, handlerOf, type RequestContext, type Serving } from './request-context.ts';
import { checkQueue, forward, inspect, restoreOffsets, type StepResult, takeNames } from './restore-consumers.ts';

/** Below the time after which a client gives up its connection. */
const WAIT_MS = 20_000;
const BACKUPS_MAX = 16;
const NO_BYTES = new Uint8Array(0);

export const backupCall = handlerOf(function* (context, request: BackupsRequest) {
  const { loaded, registered } = context.metadata;
  if (!loaded || !registered) return failed('UNAVAILABLE', 'the node is starting');
  if (request.call === 'backup') return yield* backup(context, request);
  if (request.call === 'readLog') return yield* readLog(context, request);
  return yield* request.call === 'restore' ? restore(context, request) : appendAt(context, request);
});

export function* askLog<Type extends PartitionResponse['type']>(
  context: RequestContext,
  one: LogId,
  call: Unnumbered<PartitionRequest>,
): Task<Result<Extract<PartitionResponse, { readonly type: Type }>>> {
  const response = yield* askPartition<Type>(context, one.log, call, WAIT_MS);
  if (response.ok) return response;
  const { code, message } = response.fault;
  // A former replica may not know a partition that still exists. If it was deleted, the retry finds no topic.
  return failed(code === 'UNKNOWN_PARTITION' ? 'UNAVAILABLE' : code, `${nameOf(context, one)}: ${message}`);
}

function checkLog({ metadata }: RequestContext, { topic, log }: LogId): Fault | null {
  const logs = topic === 0 ? INTERNAL_LOGS : metadata.topic(topic)?.partitions;
  if (logs === undefined) return fault('UNKNOWN_TOPIC', `there is no topic with id ${topic}`);
  return logs.includes(log) ? null : fault('UNKNOWN_PARTITION', `topic ${topic} has no log ${log}`);
}

// ---- backup

function checkPin(context: RequestContext, backup: string): Fault | null {
  const pin = context.metadata.documents.get(BACKUP_DOCUMENTS, pinKey(backup));
  // This node may not have the document yet.
  if (pin === undefined) return fault('UNAVAILABLE', `no backup ${backup} is running`);
  if (context.now() < Number(pin.json)) return null;
  return fault('INVALID_REQUEST', `backup ${backup} has stalled for ${PIN_MS / 1_000} s, and must start over`);
}

export function* writePins(context: RequestContext, writes: DocumentWrite[], deadline?: number): Task<Result<number>> {
  const call = { type: 'writeDocuments', namespace: BACKUP_DOCUMENTS, writes } as const;
  const written = yield* catalogStep<'documentsWritten'>(context, call, deadline ?? context.monotonic() + WAIT_MS);
  return written.ok ? ok(written.value.version) : written;
}

function* backup(context: RequestContext, { action, id }: RequestOf<'backup'>): Serving {
  const key = pinKey(id);
  const pin = (): DocumentWrite => ({ key, json: String(Math.floor(context.now()) + PIN_MS) });
  const isOver = action === 'end' || action === 'succeeded';
  const refusal = action === 'begin' ? checkBegin(context) : isOver ? null : checkPin(context, id);
  if (refusal !== null) return { ok: false, fault: refusal };
  if (action === 'cut') {
    const cut = yield* takeCut(context, (deadline) => writePins(context, [pin()], deadline));
    return cut.ok ? ok({ call: 'backup', bytes: new TextEncoder().encode(JSON.stringify(cut.value)) }) : cut;
  }
  const lapsed = pinsOf(context.metadata.documents)
    .filter(({ until }) => until + PIN_MS < context.now())
    .map((old) => ({ key: old.key, json: null }));
  const success = action === 'succeeded' ? [{ key: SUCCEEDED, json: String(Math.floor(context.now())) }] : [];
  const written = yield* writePins(context, [...lapsed, ...success, isOver ? { key, json: null } : pin()]);
  return written.ok ? ok({ call: 'backup', bytes: NO_BYTES }) : written;
}

function checkBegin(context: RequestContext): Fault | null {
  const { documents } = context.metadata;
  const restoring = restoreRefusal(documents);
  if (restoring !== null) return fault('INVALID_REQUEST', restoring.message);
  if (pinsOf(documents).filter(({ until }) => until > context.now()).length < BACKUPS_MAX) return null;
  return fault('INVALID_REQUEST', `${BACKUPS_MAX} backups are running or were killed within ${PIN_MS / 1_000} s`);
}

function* readLog(context: RequestContext, asked: RequestOf<'readLog'>): Serving {
  const { offset, bytesMax } = asked;
  const refusal = checkPin(context, asked.id) ?? checkLog(context, asked);
  if (refusal !== null) return { ok: false, fault: refusal };
  const read = yield* askLog<'records'>(context, asked, { type: 'read', offset, bytesMax, uncommitted: true });
  if (read.ok) {
    const { begin, bytes, arenaRef } = read.value;
    // Retention may have passed the offset during the read, which leaves the batches valid.
    const reply = { call: 'readLog', begin: begin > offset ? offset : begin, bytes: new Uint8Array(bytes) } as const;
    arenaRef?.release();
    return ok(reply);
  }
  if (read.fault.code !== 'OFFSET_OUT_OF_RANGE') return read;
  const found = yield* askLog<'found'>(context, asked, { type: 'find', at: 'begin' });
  if (!found.ok) return found;
  return found.value.offset > offset ? ok({ call: 'readLog', begin: found.value.offset, bytes: NO_BYTES }) : read;
}

// ---- restore

function checkNeeds(context: RequestContext, needs: RestoreNeeds, batchBytesMax: number): Fault | null {
  const { featureLevel } = context.metadata.cluster;
  if (needs.featureLevel > featureLevel)
    return fault(
      'INVALID_REQUEST',
      `the backup was made at feature level ${needs.featureLevel}, and this cluster has level ${featureLevel}; upgrade all nodes to the release that made the backup`,
    );
  if (needs.format === 11 && !requireFormat11(context.actor, context.metadata))
    return fault('UNAVAILABLE', 'the backup needs data format 11 on every node; start any node that is down');
  if (needs.batchBytes <= batchBytesMax) return null;
  return fault(
    'BATCH_TOO_LARGE',
    `the backup has a batch of ${needs.batchBytes} bytes, and this node takes ${batchBytesMax}; raise limits.frameBytes or memory`,
  );
}

/** A topic that is restored under another name must not bring its records to an interceptor that has not seen them. */
function checkInterceptors({ plugins }: RequestContext, record: unknown): Fault | null {
  const { topic, formerName } = Object(record);
  const name: unknown = topic?.name;
  if (!plugins || typeof name !== 'string' || typeof formerName !== 'string' || name === formerName) return null;
  const guards = plugins.guardsOf([name]);
  if (guards === null) return fault('UNAVAILABLE', 'the plugins are still being loaded');
  const bypassed = guards.find(({ patterns }) => !matchesTopic(patterns, formerName));
  if (bypassed === undefined) return null;
  return {
    ...fault(
      'TOPIC_DENIED',
      `restoring ${formerName} as ${name} would bypass the interceptor of plugin ${bypassed.name}`,
    ),
    hint: `Restore it under a name that is not intercepted, and publish its records to ${name}.`,
  };
}

function* restore(context: RequestContext, asked: RequestOf<'restore'>): Serving {
  const { batchBytesMax = BATCH_BYTES_MAX, keyIds = [] } = context.facts;
  const refusal = asked.needs && checkNeeds(context, asked.needs, batchBytesMax);
  if (refusal) return { ok: false, fault: refusal };
  const result = yield* restoreStep(context, asked);
  if (!result.ok) return result;
  const keys = asked.action === 'check' && { keyIds };
  return ok({ call: 'restore', startedAt: 0, notes: [], batchBytesMax, ...keys, ...result.value });
}

function* restoreStep(context: RequestContext, { action, id, needs, bytes }: RequestOf<'restore'>): Task<StepResult> {
  if (action === 'check' || action === 'begin')
    return needs
      ? yield* decide(context, { action: 'begin', id, keyIds: needs.keyIds }, action === 'check')
      : failed('INVALID_REQUEST', 'needs is missing');
  if (action === 'beginState') return yield* decide(context, { action, id });
  const records = tryParseJson(new TextDecoder().decode(bytes));
  if (!Array.isArray(records)) return failed('INVALID_REQUEST', 'the raw bytes must be a JSON array');
  const validation = new ValidationContext(false);
  switch (action) {
    case 'load':
    case 'finish':
    case 'finishTopic':
      return yield* decide(context, { action, id, records });
    case 'checkTopic':
    case 'beginTopic': {
      const bypass = checkInterceptors(context, records[0]);
      if (bypass !== null) return { ok: false, fault: bypass };
      return yield* decide(context, { action: 'beginTopic', id, records }, action === 'checkTopic');
    }
    case 'inspect':
    case 'takeName': {
      const topics = records.map((record) => Object(record).topic);
      if (!topics.every(isTopic)) return failed('INVALID_REQUEST', 'the raw bytes must be records of topics');
      return action === 'inspect' ? inspect(context, id, topics) : yield* takeNames(context, id, topics);
    }
    case 'checkQueue': {
      const queue = restoredQueue.read(records[0], validation);
      return queue ? yield* checkQueue(context, queue) : { ok: false, fault: validation.fault() };
    }
    case 'checkOffsets':
    case 'offsets': {
      const groups = restoredOffsets.read(records, validation);
      if (groups === undefined) return { ok: false, fault: validation.fault() };
      return yield* restoreOffsets(context, id, groups, action === 'checkOffsets');
    }
    case 'adopt': {
      const state = restoredState.read(records[0], validation);
      return state ? yield* forward(context, id, { action, state }) : { ok: false, fault: validation.fault() };
    }
  }
}

function* decide(context: RequestContext, step: RestoreStep, validateOnly = false): Task<StepResult> {
  const call = { type: 'restore', step, validateOnly } as const;
  const result = yield* catalogStep<'restored'>(context, call, context.monotonic() + WAIT_MS);
  if (!result.ok) return result;
  const { startedAt, notes, into } = result.value;
  return ok({ startedAt, notes, ...(into && { into }) });
}

function* appendAt(context: RequestContext, asked: RequestOf<'appendAt'>): Serving {
  const { start, end, bytes, begin } = asked;
  const isWhole = isRestoring(context.metadata.documents);
  const link = context.metadata.topic(asked.topic)?.mirror;
  const writer = !isWhole && link !== undefined && isRestoreLink(link) ? { mirror: link.id } : null;
  // This node may not have the metadata of the restore yet.
  if (!isWhole && writer === null) return failed('UNAVAILABLE', 'no restore is running');
  const unknown = checkLog(context, asked);
  if (unknown !== null) return failed('UNAVAILABLE', unknown.message);
  const refusal = checkRange(asked, context.crc32c);
  if (refusal !== null) return { ok: false, fault: refusal };
  const isLast = begin !== undefined;
  const appended = yield* askLog<'appended'>(context, asked, {
    type: 'appendAt',
    start,
    end,
    bytes,
    isLast,
    ...writer,
  });
  if (!appended.ok) return appended;
  const reply = ok({ call: 'appendAt', next: appended.value.baseOffset } as const);
  if (!isLast || appended.value.baseOffset < end) return reply;
  const committed = yield* askLog<'found'>(context, asked, { type: 'confirm', ...writer });
  if (!committed.ok) return committed;
  if (committed.value.offset < end) return failed('UNAVAILABLE', `${nameOf(context, asked)} is not committed yet`);
  if (begin === 0) return reply;
  const trimmed = yield* askLog(context, asked, { type: 'trim', offset: begin, ...writer });
  return trimmed.ok ? reply : trimmed;
}
