/** Creates, changes, lists and deletes named queues. */

import { unreachable } from '../../../src/base/assert.ts';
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
import type { RequestOf } from '../../../src/requests/request.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import { limitGroup } from '../group-limits.ts';
import {
  allowanceOf,
  type Done,
  gatherWhole,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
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
  if (!loaded) {
    refuse(done, fault('UNAVAILABLE', 'the metadata is loading'));
    return;
  }
  const conflict = 'ifVersion' in request && conflictOf(documents, request);
  if (conflict) return void refuse(done, conflict);
  switch (request.call) {
    case 'receive':
      receive(context, request, done);
      break;
    case 'shareSession':
      shareSession(context, request, done);
      break;
    case 'defineQueue': {
      const topics = [...new Set(request.topics)];
      const { filter } = request.settings ?? {};
      const change = filter ? { ...request, settings: { ...request.settings, filter: unmarkFilter(filter) } } : request;
      const settle = gatherWhole<Topic>(topics.length, done, (found) =>
        runTask(prepare(context, change, found), (sources) =>
          sources.ok ? define(context, change, found, sources.value, done) : refuse(done, sources.fault),
        ),
      );
      for (const [index, topic] of topics.entries()) context.topics.lookUp(topic, (found) => settle(index, found));
      break;
    }
    case 'queueDefinitions': {
      const definitions =
        request.name === undefined
          ? documents
              .list(QUEUE_DOCUMENTS)
              .map(({ key }) => definitionOf(documents, key))
              .filter(({ kind }) => kind !== 'unused' || request.unused)
          : [definitionOf(documents, request.name)];
      const delayMsMax = context.settings?.delayMsMax() ?? JOB_DELAY_MS_MAX;
      // The 0.6.0 client takes the presence of both fields for capability flags.
      const owned = request.name !== undefined && {
        ownedJobs: { delayMsMax },
        jobQuestions: true,
        version: versionOf(documents, request.name),
      };
      const now = Math.floor(context.now());
      done({ call: request.call, definitions: definitions.map(withoutUser), now, ...owned }, NO_HOLDS);
      break;
    }
    case 'dropQueue':
      if (request.validateOnly) checkDrop(context, request.name, done);
      else
        keepDeadLetters(context, request.name, done, () =>
          runTask(keepDefinition(context, request.name, request.undo), (undo) =>
            undo.ok ? drop(context, request, undo.value, done) : refuse(done, undo.fault),
          ),
        );
      break;
    case 'limitGroup':
      limitGroup(context, request, (listed) => groupCallWithRocketmq(context, { call: 'groups' }, listed), done);
      break;
    default:
      unreachable(request);
  }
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

function define(
  context: RequestContext,
  request: RequestOf<'defineQueue'>,
  topics: readonly Topic[],
  sources: Sources,
  done: Done,
): void {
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
    return (
      checkRoom(context, QUEUE_DOCUMENTS, name, NAMED_QUEUES_MAX) ??
      delegate(context.security, context.principal?.(), { current, next: next.value, change: request }, [
        ...sources,
        ...topics.map((topic) => topic.name),
      ])
    );
  };
  const respond = (definition: QueueDefinition | null): void =>
    done({ call: 'defineQueue', definition: withoutUser(definition ?? before) }, NO_HOLDS);
  if (request.validateOnly === true) {
    const decided = decide();
    if (decided.ok) respond(decided.value);
    else refuse(done, decided.fault);
    return;
  }
  const apply = (definition: QueueDefinition | null): void => {
    if (definition === null || definition.kind === 'unused') return void respond(definition);
    const settings = declaredSettings(definition);
    const { documents } = context.metadata;
    // A worker that starts during a change of the settings must not bring the old ones back.
    const version = documents.get(QUEUE_DOCUMENTS, name)?.json === JSON.stringify(definition) && {
      definitionsVersion: documents.version(QUEUE_DOCUMENTS),
    };
    const declare = (queues: readonly QueueRef[], then = (): void => respond(definition)): void =>
      askQueues(
        context,
        queues.map((queue) => ({
          call: 'declareQueue' as const,
          queue,
          settings,
          from: request.from ?? 'begin',
          ...version,
        })),
        done,
        then,
      );
    const added = topics.flatMap(({ id, partitions }) =>
      partitions.map((_, index) => ({ name, topic: id, partition: index as PartitionIndex })),
    );
    const from = (request.from ?? 'begin') === 'begin' ? WHOLE_BACKLOG : request.from;
    const backlog = typeof from === 'object' && { since: from.timestamp };
    const bindings = topics.map(({ id }) => ({ call: 'bind' as const, queue: { name }, topic: id, ...backlog }));
    if (definition.kind === 'indexed')
      declare([{ name }], () => askQueues(context, bindings, done, () => respond(definition)));
    else if (before.kind === 'unused' || JSON.stringify(before) === JSON.stringify(definition)) declare(added);
    else withParts(context, { name }, done, (parts) => declare([...parts, ...added]));
  };
  const update = (): void => updateDocument(context, { namespace: QUEUE_DOCUMENTS, key: name }, decide, done, apply);
  const { deadLetterTopic = before.settings.deadLetterTopic } = request.settings ?? {};
  if (deadLetterTopic === before.settings.deadLetterTopic || !decide().ok) update();
  else keepDeadLetters(context, name, done, update);
}

/** Before a queue gives up a dead-letter topic with a name of its own, the queue that tracks its dead letters must exist. */
function keepDeadLetters(context: RequestContext, queue: string, done: Done, then: () => void): void {
  const { metadata } = context;
  const { deadLetterTopic: name = '' } = definitionOf(metadata.documents, queue).settings;
  const topic = hasOwnName(name) && definitionOf(metadata.documents, name).kind === 'unused' && metadata.topic(name);
  if (!topic) return void then();
  const parts = topic.partitions.map((_, index) => ({ name, topic: topic.id, partition: index as PartitionIndex }));
  askQueues(
    context,
    parts.map((part) => ({ call: 'declareQueue' as const, queue: part })),
    done,
    then,
  );
}

/** An outcome queue that is trimmed must not be a part of a named queue. */
function takenOutcomeName(documents: Documents, { name, kind, settings }: QueueDefinition): string | undefined {
  const owner = definitionOf(documents, name.replace(/\.[^.]*$/, ''));
  if (kind !== 'unused' && limitedTopicsOf(owner.name, owner.settings).includes(name)) return name;
  return limitedTopicsOf(name, settings).find((topic) => definitionOf(documents, topic).kind !== 'unused');
}

/** The definition goes first, so that consumers stop declaring parts. Repeating the request finishes an interrupted one. */
function drop(context: RequestContext, request: RequestOf<'dropQueue'>, undo: string | undefined, done: Done): void {
  const { name } = request;
  const existed = definitionOf(context.metadata.documents, name).kind !== 'unused';
  updateDocument(
    context,
    { namespace: QUEUE_DOCUMENTS, key: name },
    () => {
      const conflict = conflictOf(context.metadata.documents, request);
      return conflict === null ? ok(null) : { ok: false, fault: conflict };
    },
    done,
    () =>
      withParts(context, { name, dropsDormant: { undo } }, done, (parts) => {
        if (!existed && parts.length === 0) refuse(done, fault('UNKNOWN_QUEUE', `queue ${name} does not exist`));
        else
          askQueues(
            context,
            parts.map((queue) => ({ call: 'deleteQueue' as const, queue, ...(undo && { undo }) })),
            done,
            () => done({ call: 'dropQueue' }, NO_HOLDS),
          );
      }),
  );
}

function checkDrop(context: RequestContext, name: string, done: Done): void {
  withParts(context, { name }, done, (parts) => {
    if (parts.length > 0 || definitionOf(context.metadata.documents, name).kind !== 'unused')
      done({ call: 'dropQueue' }, NO_HOLDS);
    else refuse(done, fault('UNKNOWN_QUEUE', `queue ${name} does not exist`));
  });
}

function withParts(
  context: RequestContext,
  query: { name: string; dropsDormant?: { undo: string | undefined } },
  done: Done,
  then: (parts: QueueRef[]) => void,
): void {
  askQueues(context, [{ call: 'listQueues', ...query }], done, (lists) =>
    then(lists.flatMap(({ queues }) => queues.map(({ queue }) => queue))),
  );
}

function checkRoom(context: RequestContext, namespace: string, key: string, countMax: number): Result<never> | null {
  const full = context.metadata.documents.checkCount(namespace, key, countMax, allowanceOf(context));
  return full && { ok: false, fault: full };
}
