/**
 * Takes a consistent cut of all logs. Every state log is held, then the catalog and the ends of the other logs are read,
 * and the holds are released. If all of them have lasted, no coordinator has decided anything in between, so the cut is a
 * state that a crash could have left: each transaction and each move is either complete or still known to its coordinator.
 */

import type { Unnumbered } from '../../runtime/ask.ts';
import type { PortableRecord } from '../../src/core/catalog/restore-checks.ts';
import { type Fault, failed, ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import { SCHEMAS_NAMESPACE } from '../../src/model/metadata/schemas.ts';
import { adoptionOf } from '../../src/model/mirror/state.ts';
import {
  BACKUP_DOCUMENTS,
  INTERNAL_LOGS,
  isStateLog,
  RESTORED,
  restoreMark,
} from '../../src/model/operations/backup.ts';
import type { Cut, LogId } from '../../src/requests/calls/backups.ts';
import type { CatalogReply } from '../messaging/ask-catalog.ts';
import { type Task, wait } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import type { RequestContext } from './request-context.ts';
import { catalogStep } from './request-context.ts';
import { awaitCommits } from './transactions.ts';

const IN_FLIGHT_MAX = 256;
/** Below the time after which a client gives up its connection. */
const PREPARE_MS_MAX = 15_000;
/** The holds end by themselves after this time, plus 1 ms for each log up to the maximum. */
const HOLD_MS: readonly [least: number, most: number] = [3_000, 10_000];
const RELEASE_MS_MAX = 3_000;

type Offsets = Map<PartitionId, number>;
type Snapshot = CatalogReply<'snapshot'>;

const INTERNAL = INTERNAL_LOGS.map((log): LogId => ({ topic: id(0), log }));
const HELD = INTERNAL.filter(({ log }) => isStateLog(log));

const isSchemas = (record: PortableRecord): boolean =>
  record.type === 'documents' && record.namespace === SCHEMAS_NAMESPACE;

const logsOf = (records: readonly PortableRecord[]): LogId[] => [
  ...INTERNAL,
  ...records.flatMap((record) =>
    record.type === 'topic' ? record.topic.partitions.map((log) => ({ topic: record.topic.id, log })) : [],
  ),
];

/** @param renew writes the backup's pin, and returns the new version of its namespace. */
export function* takeCut(
  context: RequestContext,
  renew: (deadline: number) => Task<Result<number>>,
): Task<Result<Cut>> {
  const prepared = context.monotonic() + PREPARE_MS_MAX;
  const first = yield* readCatalog(context, prepared);
  if (!first.ok) return first;
  const known = logsOf(first.value.records);
  const begins: Offsets = new Map();
  const findBegins = (logs: readonly LogId[], deadline: number): Task<Fault | null> =>
    askAll(context, logs, { type: 'find', at: 'begin' }, deadline, begins);
  // This also starts the partitions, which keeps the hold short.
  const unready = yield* findBegins(known, prepared);
  if (unready !== null) return { ok: false, fault: unready };

  const holder = context.freshId();
  const ms = Math.min(HOLD_MS[0] + known.length, HOLD_MS[1]);
  const deadline = context.monotonic() + ms;
  const ends: Offsets = new Map();
  // Once this node has applied a write, it has every earlier change of the catalog too.
  function* readLatest(until: number): Task<Result<Snapshot>> {
    const version = yield* renew(until);
    return version.ok ? yield* readCatalog(context, until, version.value) : version;
  }
  // The catalog precedes the ends, because documents can hold offsets too.
  function* whileHeld(): Task<Result<Snapshot>> {
    const unheld = yield* askAll(context, HELD, { type: 'hold', holder, ms }, deadline, ends);
    if (unheld !== null) return { ok: false, fault: unheld };
    const catalog = yield* readLatest(deadline);
    if (!catalog.ok) return catalog;
    // The offsets from which a promotion would continue do not survive a restore.
    if (adoptionOf(context.metadata.documents) !== undefined)
      return failed('UNAVAILABLE', 'a mirror is being promoted');
    const others = logsOf(catalog.value.records).filter(({ log }) => !ends.has(log));
    const added = others.filter(({ log }) => !begins.has(log));
    // A restore of single topics has no coordinator that would finish a logged commit.
    const refusal =
      (yield* awaitCommits(context, { holds: ends }, deadline)) ??
      (yield* findBegins(added, deadline)) ??
      (yield* askAll(context, others, { type: 'confirm' }, deadline, ends));
    return refusal === null ? catalog : { ok: false, fault: refusal };
  }
  const catalog = yield* whileHeld();
  const released = context.monotonic() + RELEASE_MS_MAX;
  const lapsed = yield* askAll(context, HELD, { type: 'release', holder }, released, new Map());
  if (!catalog.ok) return catalog;
  if (lapsed !== null) return { ok: false, fault: lapsed };
  // The last records may use a schema that was registered during the cut.
  const later = yield* readLatest(released);
  if (!later.ok) return later;
  const records = [...catalog.value.records.filter((one) => !isSchemas(one)), ...later.value.records.filter(isSchemas)];
  const logs = logsOf(records).map((one) => ({ ...one, begin: begins.get(one.log) ?? 0, end: ends.get(one.log) ?? 0 }));
  return ok({
    cluster: context.facts.cluster,
    restoredFrom: restoreMark(context.metadata.documents, RESTORED)?.id,
    featureLevel: context.metadata.cluster.featureLevel,
    metadata: records,
    logs: logs.filter(({ end }) => end > 0),
  });
}

function* readCatalog(context: RequestContext, deadline: number, versionMin = 0): Task<Result<Snapshot>> {
  const call = { type: 'snapshot', namespace: BACKUP_DOCUMENTS } as const;
  const read = yield* catalogStep<'snapshot'>(context, call, deadline);
  return read.ok && read.value.version < versionMin ? failed('UNAVAILABLE', "this node's metadata is behind") : read;
}

/** Stores the offset that each log reports. Returns the first failure, as a retriable one, after which it asks no more. */
export function askAll(
  context: RequestContext,
  logs: readonly LogId[],
  message: Unnumbered<PartitionRequest>,
  deadline: number,
  offsets: Offsets,
): Task<Fault | null> {
  return wait((resume) => {
    let failure: Fault | null = null;
    let [sent, pending] = [0, 0];
    const pump = (): void => {
      for (; failure === null && sent < logs.length && pending < IN_FLIGHT_MAX; pending++) ask(logs[sent++] as LogId);
      if (pending === 0) resume(failure);
    };
    const ask = (one: LogId): void => {
      const settle = (response: PartitionResponse): void => {
        if (response.type === 'found') offsets.set(one.log, response.offset);
        else if (response.type === 'refused')
          failure ??= failed('UNAVAILABLE', `${nameOf(context, one)}: ${response.fault.message}`).fault;
        pending--;
        pump();
      };
      context.actor.ask(context.topics.addressOf(one.log), message, settle, deadline);
    };
    pump();
  });
}

export function nameOf({ metadata }: RequestContext, { topic: topicId, log }: LogId): string {
  const topic = metadata.topic(topicId);
  return topic === undefined ? `log ${log}` : `partition ${topic.partitions.indexOf(log)} of ${topic.name}`;
}
