/** Creates, changes, lists and deletes named queues. */

import { delegate, needsSources } from '../../../src/core/access/queue-definitions.ts';
import { redefine } from '../../../src/core/delivery/definition.ts';
import { unmarkFilter } from '../../../src/filter/filter.ts';
import { findApp, takenByApp } from '../../../src/model/budgets/app.ts';
import { stateRefusal } from '../../../src/model/components/ownership.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionIndex } from '../../../src/model/ids.ts';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { ABSENT, documentVersion, versionConflict } from '../../../src/model/metadata/versions.ts';
import { JOB_DELAY_MS_MAX } from '../../../src/model/queues/job.ts';
import { limitedTopicsOf } from '../../../src/model/queues/kept-jobs.ts';
import {
  declaredSettings,
  definitionOf,
  NAMED_QUEUES_MAX,
  QUEUE_DOCUMENTS,
  type QueueDefinition,
  WHOLE_BACKLOG,
} from '../../../src/model/queues/named-queue.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import { hasOwnName } from '../../../src/model/topics/holders.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { NamedQueueRequest } from '../../../src/requests/calls/named-queues.ts';
import type { Reply, RequestOf } from '../../../src/requests/request.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import { limitGroup } from '../group-limits.ts';
import { queueCall } from '../queues.ts';
import {
  allOk,
  allowanceOf,
  type Done,
  handle,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
  respondTo,
  type Serving,
  together,
  topicWithId,
} from '../request-context.ts';
import { groupCallWithRocketmq } from '../rocketmq-groups.ts';
import { keepDefinition } from '../undo/queues.ts';
import { declareAdded } from './added-partitions.ts';
import { checkAddedTopics } from './added-topics.ts';
import { askQueues, listParts, sourcesOf, updateDocument } from './parts.ts';
import { receive } from './receive.ts';
import { shareSession } from './share-session.ts';

export function namedQueueCall(context: RequestContext, request: NamedQueueRequest, done: Done): void {
  const { loaded, documents } = context.metadata;
  const conflict = loaded && 'ifVersion' in request && conflictOf(documents, request);
  if (!loaded) refuse(done, fault('UNAVAILABLE', 'the metadata is loading'));
  else if (conflict) refuse(done, conflict);
  else if (request.call === 'receive') receive(context, request, done);
  else if (request.call === 'shareSession') shareSession(context, request, done);
  else if (request.call === 'queueDefinitions') done(listDefinitions(context, request), NO_HOLDS);
  else if (request.call === 'defineQueue') runTask(define(context, withUnmarkedFilter(request)), respondTo(done));
  else if (request.call === 'dropQueue') runTask(drop(context, request), respondTo(done));
  else
    runTask(limitGroup(context, request, handle(context, groupCallWithRocketmq, { call: 'groups' })), respondTo(done));
}

function listDefinitions(context: RequestContext, { call, name, unused }: RequestOf<'queueDefinitions'>): Reply {
  const { documents } = context.metadata;
  const names = name === undefined ? documents.list(QUEUE_DOCUMENTS).map(({ key }) => key) : [name];
  const definitions = names
    .map((one) => withoutUser(definitionOf(documents, one)))
    .filter(({ kind }) => kind !== 'unused' || unused || name !== undefined);
  const ownedJobs = { delayMsMax: context.settings?.delayMsMax() ?? JOB_DELAY_MS_MAX };
  // The 0.6.0 client takes the presence of both fields for capability flags.
  const owned = name !== undefined && { ownedJobs, jobQuestions: true, version: versionOf(documents, name) };
  return { call, definitions, now: Math.floor(context.now()), ...owned };
}

function withUnmarkedFilter(request: RequestOf<'defineQueue'>): RequestOf<'defineQueue'> {
  const { filter } = request.settings ?? {};
  return filter ? { ...request, settings: { ...request.settings, filter: unmarkFilter(filter) } } : request;
}

const withoutUser = ({ runAs: _, ...definition }: QueueDefinition): QueueDefinition => definition;

const versionOf = (documents: Documents, name: string): string =>
  definitionOf(documents, name).kind === 'unused' ? ABSENT : documentVersion(documents.get(QUEUE_DOCUMENTS, name));

/** Checked before any side effect, and again for each attempt to write the definition, which is a compare-and-set. */
const conflictOf = (documents: Documents, { name, ifVersion }: RequestOf<'defineQueue' | 'dropQueue'>): Fault | null =>
  versionConflict(`queue ${name}`, versionOf(documents, name), ifVersion);

type Sources = readonly (string | undefined)[];

/** The steps that precede a change of the definition. Returns the queue's present topics, if the rights depend on them. */
function* prepare(
  context: RequestContext,
  change: RequestOf<'defineQueue'>,
  topics: readonly Topic[],
): Task<Result<Sources>> {
  const { security, metadata } = context;
  const current = definitionOf(metadata.documents, change.name);
  const next = redefine(current, change);
  if (!next.ok) return next;
  const refusal =
    (yield* checkAddedTopics(context, change, next.value, topics)) ??
    (yield* startAddedPartitions(context, change, topics));
  if (refusal !== null) return { ok: false, fault: refusal };
  const isChecked = security.enabled && current.kind !== 'unused' && next.value.settings.deadLetterTopic;
  if (!isChecked || !needsSources(security, { current, next: next.value, change })) return ok([]);
  const parts = yield* listParts(context, change.name);
  return parts.ok ? ok(sourcesOf(context, parts.value).get(change.name) ?? []) : parts;
}

/** Every worker repeats its `from` when it starts, which must not skip the records of a partition that was added meanwhile. */
function* startAddedPartitions(
  context: RequestContext,
  { name, from = 'begin', validateOnly }: RequestOf<'defineQueue'>,
  topics: readonly Topic[],
): Task<Fault | null> {
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  for (const { id: topic } of from === 'begin' || validateOnly ? [] : topics) {
    const declared = yield* declareAdded(context, { name, topic }, new Set([0]), deadline);
    if (!declared.ok) return declared.fault;
  }
  return null;
}

function* define(context: RequestContext, request: RequestOf<'defineQueue'>): Serving {
  const found = allOk(yield* together([...new Set(request.topics)].map((topic) => topicWithId(context, topic))));
  if (!found.ok) return found;
  const topics = found.value;
  const sources = yield* prepare(context, request, topics);
  if (!sources.ok) return sources;
  const { name } = request;
  const before = definitionOf(context.metadata.documents, name);
  const decide = (): Result<QueueDefinition | null> => {
    const conflict = conflictOf(context.metadata.documents, request);
    if (conflict !== null) return { ok: false, fault: conflict };
    const current = definitionOf(context.metadata.documents, name);
    const next = redefine(current, request);
    if (!next.ok) return next;
    const { kind, settings, share } = next.value;
    if (kind === 'unused' && request.share === undefined)
      return failed('UNKNOWN_QUEUE', `queue ${name} does not exist`);
    const isNew = current.kind === 'unused' && kind !== 'unused';
    if (isNew && findApp(context.metadata.documents, name) !== undefined && context.user?.() !== name)
      return { ok: false, fault: takenByApp(name) };
    const taken = takenOutcomeName(context.metadata.documents, next.value);
    if (taken !== undefined)
      return failed('INVALID_SETTING', `a queue named ${taken} cannot exist while that topic's jobs have a keep limit`);
    if (topics.some((topic) => topic.name === settings.deadLetterTopic))
      return failed('INVALID_SETTING', `queue ${name} cannot consume its own dead-letter topic`);
    const owned = stateRefusal(context.metadata.documents, request.settings?.deadLetterTopic ?? '');
    if (owned !== null) return { ok: false, fault: owned };
    if (kind === 'unused' && Object.keys({ ...settings, ...share }).length === 0) return ok(null);
    const full = context.metadata.documents.checkCount(QUEUE_DOCUMENTS, name, NAMED_QUEUES_MAX, allowanceOf(context));
    if (full) return { ok: false, fault: full };
    const consumed = [...sources.value, ...topics.map((topic) => topic.name)];
    return delegate(context.security, context.principal?.(), { current, next: next.value, change: request }, consumed);
  };
  const replyWith = (definition: QueueDefinition | null): Result<Reply> =>
    ok({ call: 'defineQueue', definition: withoutUser(definition ?? before) });
  if (request.validateOnly === true) {
    const decided = decide();
    return decided.ok ? replyWith(decided.value) : decided;
  }
  const { deadLetterTopic = before.settings.deadLetterTopic } = request.settings ?? {};
  if (deadLetterTopic !== before.settings.deadLetterTopic && decide().ok) {
    const kept = yield* keepDeadLetters(context, name);
    if (!kept.ok) return kept;
  }
  const written = yield* updateDocument(context, { namespace: QUEUE_DOCUMENTS, key: name }, decide);
  if (!written.ok) return written;
  const definition = written.value;
  if (definition === null || definition.kind === 'unused') return replyWith(definition);
  const hasChanged = before.kind !== 'unused' && JSON.stringify(before) !== JSON.stringify(definition);
  const declared = yield* declareParts(context, request, definition, topics, hasChanged);
  return declared.ok ? replyWith(definition) : declared;
}

const partsIn = (name: string, { id, partitions }: Topic): QueueRef[] =>
  partitions.map((_, index) => ({ name, topic: id, partition: index as PartitionIndex }));

/** Starts the queue in the added topics. If its definition has changed, its present parts get the new settings too. */
function* declareParts(
  context: RequestContext,
  { name, from = 'begin' }: RequestOf<'defineQueue'>,
  definition: QueueDefinition,
  topics: readonly Topic[],
  hasChanged: boolean,
): Task<Result<unknown>> {
  const settings = declaredSettings(definition);
  const { documents } = context.metadata;
  // A worker that starts during a change of the settings must not bring the old ones back.
  const version = documents.get(QUEUE_DOCUMENTS, name)?.json === JSON.stringify(definition) && {
    definitionsVersion: documents.version(QUEUE_DOCUMENTS),
  };
  const declaration = (queue: QueueRef) => ({ call: 'declareQueue', queue, settings, from, ...version }) as const;
  if (definition.kind === 'indexed') {
    const start = from === 'begin' ? WHOLE_BACKLOG : from;
    const backlog = typeof start === 'object' && { since: start.timestamp };
    const bindings = topics.map(({ id }) => ({ call: 'bind' as const, queue: { name }, topic: id, ...backlog }));
    const declared = yield* askQueues(context, [declaration({ name })]);
    return declared.ok ? yield* askQueues(context, bindings) : declared;
  }
  const present = hasChanged ? yield* findParts(context, { name }) : ok<QueueRef[]>([]);
  if (!present.ok) return present;
  const added = topics.flatMap((topic) => partsIn(name, topic));
  return yield* askQueues(context, [...present.value, ...added].map(declaration));
}

/** Before a queue gives up a dead-letter topic with a name of its own, the queue that tracks its dead letters must exist. */
function keepDeadLetters(context: RequestContext, owner: string): Task<Result<unknown>> {
  const { metadata } = context;
  const { deadLetterTopic: name = '' } = definitionOf(metadata.documents, owner).settings;
  const topic = hasOwnName(name) && definitionOf(metadata.documents, name).kind === 'unused' && metadata.topic(name);
  const declarations = (topic ? partsIn(name, topic) : []).map((queue) => ({ call: 'declareQueue' as const, queue }));
  return askQueues(context, declarations);
}

/** An outcome queue that is trimmed must not be a part of a named queue. */
function takenOutcomeName(documents: Documents, { name, kind, settings }: QueueDefinition): string | undefined {
  const owner = definitionOf(documents, name.replace(/\.[^.]*$/, ''));
  if (kind !== 'unused' && limitedTopicsOf(owner.name, owner.settings).includes(name)) return name;
  return limitedTopicsOf(name, settings).find((topic) => definitionOf(documents, topic).kind !== 'unused');
}

/** The definition goes first, so that consumers stop declaring parts. Repeating the request finishes an interrupted one. */
function* drop(context: RequestContext, request: RequestOf<'dropQueue'>): Serving {
  const { call, name } = request;
  const isDefined = (): boolean => definitionOf(context.metadata.documents, name).kind !== 'unused';
  const unknown = failed('UNKNOWN_QUEUE', `queue ${name} does not exist`);
  if (request.validateOnly) {
    const parts = yield* findParts(context, { name });
    if (!parts.ok) return parts;
    return parts.value.length > 0 || isDefined() ? ok({ call }) : unknown;
  }
  const letters = yield* keepDeadLetters(context, name);
  const kept = letters.ok ? yield* keepDefinition(context, name, request.undo) : letters;
  if (!kept.ok) return kept;
  const undo = kept.value;
  const existed = isDefined();
  const removed = yield* updateDocument(context, { namespace: QUEUE_DOCUMENTS, key: name }, () => {
    const conflict = conflictOf(context.metadata.documents, request);
    return conflict === null ? ok(null) : { ok: false, fault: conflict };
  });
  const parts = removed.ok ? yield* findParts(context, { name, dropsDormant: { undo } }) : removed;
  if (!parts.ok) return parts;
  if (!existed && parts.value.length === 0) return unknown;
  const deletions = parts.value.map((queue) => ({ call: 'deleteQueue' as const, queue, ...(undo && { undo }) }));
  const deleted = yield* askQueues(context, deletions);
  return deleted.ok ? ok({ call }) : deleted;
}

function* findParts(context: RequestContext, query: Omit<RequestOf<'listQueues'>, 'call'>): Task<Result<QueueRef[]>> {
  const listed = yield* handle(context, queueCall, { call: 'listQueues', ...query });
  return listed.ok ? ok(listed.value.queues.map(({ queue }) => queue)) : listed;
}
