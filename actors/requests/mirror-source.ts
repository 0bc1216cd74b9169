/** Shows the mirror of another cluster what Kafka's protocol does not: whole topics, and the state of queues and schedulers. */

import type { Unnumbered } from '../../runtime/ask.ts';
import { AUTH_NAMESPACE } from '../../src/core/access/policy.ts';
import { anchorOf, toCopyable } from '../../src/core/mirror/batches.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import { matchesTopic, NO_HOOKS, pluginOfGroup, STREAM_POSITION } from '../../src/model/components/plugins.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { FORMATS_DOCUMENTS } from '../../src/model/features.ts';
import {
  FIRST_SCHEDULER_PARTITION,
  id,
  type Offset,
  type PartitionId,
  SCHEDULER_PARTITIONS,
} from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { SCHEMAS_NAMESPACE } from '../../src/model/metadata/schemas.ts';
import { selectionOf } from '../../src/model/mirror/documents.ts';
import {
  ATTACHMENTS,
  adoptionOf,
  attachmentOf,
  COPIED_LOGS,
  DEFERRAL,
  DEFERRAL_MS,
  DEFINITIONS,
  type Deferral,
  type LogSpan,
  POSITION,
  type TopicFacts,
} from '../../src/model/mirror/state.ts';
import { isStateLog, restoreRefusal } from '../../src/model/operations/backup.ts';
import { undoEntries, undoEntry } from '../../src/model/operations/undo.ts';
import { RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import type { LogId } from '../../src/requests/calls/backups.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { actorsInUse } from '../delivery/in-use.ts';
import type { Task } from '../messaging/task.ts';
import type { PartitionRequest } from '../partition/contract.ts';
import { askAll } from './backup-cut.ts';
import { askLog, writePins } from './backups.ts';
import { handlerOf, type RequestContext } from './request-context.ts';

const UNDOABLE_MAX = 20;
const NAMES_MAX = 200;
const CUT_MS_MAX = 5_000;
/** The longest that a cut can delay a coordinator, if a node fails meanwhile. */
const HOLD_MS = 1_000;

type Handler = Task<Result<Partial<ReplyOf<'mirrorSource'>>>>;

export const mirrorSourceCall = handlerOf(function* (context, request: RequestOf<'mirrorSource'>) {
  const reply = yield* serve(context, request);
  return reply.ok ? ok({ call: 'mirrorSource', topics: [], ...reply.value }) : reply;
});

function* serve(context: RequestContext, request: RequestOf<'mirrorSource'>): Handler {
  const { loaded, registered, documents } = context.metadata;
  if (!loaded || !registered) return failed('UNAVAILABLE', 'the node is starting');
  const refusal = restoreRefusal(documents);
  if (refusal !== null) return { ok: false, fault: refusal };
  if (request.action === 'cut') return yield* cut(context, request.version);
  if (request.action === 'read') return yield* read(context, request.log as PartitionId, request.offset);
  if (request.action === 'batch') return yield* batch(context, request.names[0] ?? '', request.log, request.offset);
  if (request.action === 'defer') return yield* defer(context, request.names);
  if (request.names.length > NAMES_MAX) return failed('INVALID_REQUEST', `names may have ${NAMES_MAX} entries`);
  const topics = [...new Set(request.names)].flatMap((name) => factsOf(context, name) ?? []);
  return ok({ topics: withSelections(context, topics) });
}

function withSelections({ metadata }: RequestContext, topics: readonly TopicFacts[]): TopicFacts[] {
  const shown = new Set<string>();
  return topics.map((topic) => {
    if (topic.mirror?.state !== 'promoted' || shown.has(topic.mirror.id)) return topic;
    shown.add(topic.mirror.id);
    return { ...topic, selection: selectionOf(metadata.documents, topic.mirror) };
  });
}

function factsOf({ metadata, plugins }: RequestContext, name: string): TopicFacts | undefined {
  const topic = metadata.topic(name);
  const attachments = ATTACHMENTS.map((kind) => [kind, attachmentOf(metadata.documents, kind, name)]);
  const consumers = componentsOf(metadata.documents)
    .readersOf(name)
    .map(({ group }) => group);
  const { names, intercepts } = plugins?.hooks() ?? NO_HOOKS;
  const undoable = (topic?.shortened ?? []).flatMap(({ undo }) => {
    const entry = undoEntry(metadata.documents, undo);
    if (!entry) return [];
    const { action, subject, at, messages, bytes } = entry;
    return { id: undo, action, subject, at, messages, bytes };
  });
  return (
    topic && {
      ...topic,
      ...(undoable.length > 0 && { undoable }),
      consumers: consumers.sort(),
      interceptors: names.filter((_, index) => matchesTopic(intercepts[index] ?? [], name)),
      attachments: Object.fromEntries(attachments),
    }
  );
}

function* defer(context: RequestContext, names: readonly string[]): Handler {
  const topics = [...new Set(names)].flatMap((name) => context.metadata.topic(name)?.id ?? []);
  const deferral: Deferral = { topics, until: Math.floor(context.now()) + DEFERRAL_MS };
  const written = yield* writePins(context, [{ key: DEFERRAL, json: JSON.stringify(deferral) }]);
  return written.ok ? ok({}) : written;
}

function* read(context: RequestContext, log: PartitionId, offset: number): Handler {
  if (!COPIED_LOGS.includes(log) || !Number.isSafeInteger(offset) || offset < 0)
    return failed('INVALID_REQUEST', `log must be ${COPIED_LOGS[0]} to ${RELOCATION_LOG}, and offset at least 0`);
  const found = yield* askLog<'records'>(
    context,
    { topic: id(0), log },
    { type: 'read', offset: id(offset), bytesMax: MIB },
  );
  if (!found.ok) return found;
  const bytes = new Uint8Array(found.value.bytes);
  found.value.arenaRef?.release();
  return ok({ bytes });
}

function* batch(context: RequestContext, name: string, partition: number, from: number): Handler {
  const topic = context.metadata.topic(name);
  const log = topic?.partitions[partition];
  if (topic === undefined || log === undefined || !Number.isSafeInteger(from) || from < 0)
    return failed('INVALID_REQUEST', 'names and log must name a partition, and offset must be at least 0');
  const request = { type: 'read', offset: id<Offset>(from), bytesMax: 1 } as const;
  const found = yield* askLog<'records'>(context, { topic: topic.id, log }, request);
  if (!found.ok) return found;
  const stored = new Uint8Array(found.value.bytes);
  found.value.arenaRef?.release();
  const limits = { from, batchBytesMax: Number.POSITIVE_INFINITY };
  const { bytes } = toCopyable(stored, found.value.aborted ?? [], limits, context.crc32c);
  if (bytes.length === 0) return failed('OFFSET_OUT_OF_RANGE', `there is no batch at offset ${from}`);
  const { base, next, count, crc } = anchorOf(bytes);
  return ok({ batch: { topic: topic.id, base, next, count, crc } });
}

function* cut(context: RequestContext, known: string): Handler {
  const { documents } = context.metadata;
  if (adoptionOf(documents) !== undefined) return failed('UNAVAILABLE', 'a promotion is running at the source');
  const logs = yield* spansOf(context);
  if (!logs.ok) return logs;
  const kinds = Object.entries(DEFINITIONS);
  const positions = componentsOf(documents).all.flatMap(({ group }) => {
    const position = documents.get(`plugin-state/${pluginOfGroup(group)}`, STREAM_POSITION);
    return position ? { ...position, key: POSITION + pluginOfGroup(group) } : [];
  });
  const version = [
    ...kinds.map(([, [namespace]]) => documents.version(namespace)),
    ...positions.map((one) => one.version),
  ].join();
  const definitions = version !== known && [
    ...positions.map(({ key, json }) => [key, json] as const),
    ...kinds.flatMap(([kind, [namespace, prefix]]) =>
      documents
        .list(namespace)
        .filter(({ key }) => key.startsWith(prefix))
        .map(({ key, json }) => [`${kind}/${key.slice(prefix.length)}`, json] as const),
    ),
  ];
  const markers = documents.list(FORMATS_DOCUMENTS).map(({ key }) => key);
  const counted = [AUTH_NAMESPACE, SCHEMAS_NAMESPACE, ...kinds.map(([, [namespace]]) => namespace)];
  const counters = Object.fromEntries(counted.map((namespace) => [namespace, documents.version(namespace)]));
  // A standby has its own entries for retentions, and its copy of a deleted topic stays anyway.
  const entries = [...undoEntries(documents).values()].filter(({ kind }) => kind !== 'retention' && kind !== 'topic');
  const undoable = entries.slice(-UNDOABLE_MAX).map(({ action, subject }) => `${action} ${subject}`);
  return ok({
    cut: {
      logs: logs.value,
      markers,
      version,
      counters,
      ...(undoable.length > 0 && { undoable }),
      ...(definitions && { definitions }),
    },
  });
}

/** As in a backup's cut, the state logs are held together. The payloads that they refer to were written before. */
function* spansOf(context: RequestContext): Task<Result<LogSpan[]>> {
  const owners = actorsInUse(context.metadata).map(({ log }) => log);
  const used = owners.flatMap((log) => [
    log,
    log < FIRST_SCHEDULER_PARTITION ? RELOCATION_LOG : log + SCHEDULER_PARTITIONS,
  ]);
  const logs = COPIED_LOGS.filter((log) => used.includes(log)).map((log): LogId => ({ topic: id(0), log }));
  const held = logs.filter(({ log }) => isStateLog(log));
  const others = logs.filter(({ log }) => !isStateLog(log));
  const [begins, ends] = [new Map<PartitionId, number>(), new Map<PartitionId, number>()];
  const holder = context.freshId();
  const deadline = context.monotonic() + CUT_MS_MAX;
  const ask = (some: LogId[], message: Unnumbered<PartitionRequest>, offsets = new Map()) =>
    askAll(context, some, message, deadline, offsets);
  // A log without a quorum must not keep the others held.
  const unready = (yield* ask(logs, { type: 'find', at: 'begin' }, begins)) ?? (yield* ask(held, { type: 'confirm' }));
  if (unready !== null) return { ok: false, fault: unready };
  const unheld = yield* ask(held, { type: 'hold', holder, ms: HOLD_MS }, ends);
  const lapsed = yield* ask(held, { type: 'release', holder });
  const failure = unheld ?? lapsed ?? (yield* ask(others, { type: 'confirm' }, ends));
  if (failure !== null) return { ok: false, fault: failure };
  if (actorsInUse(context.metadata).length > owners.length) return yield* spansOf(context);
  const spans = logs.map(({ log }): LogSpan => [log, begins.get(log) ?? 0, ends.get(log) ?? 0]);
  return ok(spans.filter(([, , end]) => end > 0));
}
