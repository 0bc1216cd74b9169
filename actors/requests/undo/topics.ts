/** Keeps a deleted topic for undo, and brings it back. src/core/catalog/topic-undo.ts has the catalog's side. */

import { groupBy } from '../../../src/base/collections.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import { permits } from '../../../src/core/access/rules.ts';
import { isKeepable, type Keeping } from '../../../src/core/catalog/kept-topics.ts';
import type { TopicUndoStep } from '../../../src/core/catalog/topic-undo.ts';
import { CLUSTER, type Principal } from '../../../src/model/access/access.ts';
import { appOfTopic } from '../../../src/model/budgets/app.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { nodesOf } from '../../../src/model/metadata/cluster.ts';
import { handlesMessages, NO_ANSWER } from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { messagesText } from '../../../src/model/operations/impact-text.ts';
import { shorteningsOf } from '../../../src/model/operations/shortened-retention.ts';
import type { TopicUndo } from '../../../src/model/operations/undo.ts';
import { coordinatorOfPartition } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { QueueReply } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { queueLogsInUse } from '../../delivery/in-use.ts';
import { ask, type Task, wait } from '../../messaging/task.ts';
import { type MetadataRequest, metadataCacheAddress, type UnusedReport } from '../../metadata-cache/contract.ts';
import { KEPT_PART_COMMAND, type KeptPart } from '../../queue-coordinator/contract.ts';
import { askBriefly } from '../ask-queue-coordinator.ts';
import { lengthOf, Survey } from '../dependents/survey.ts';
import { allowanceOf, catalogStep, pause, type RequestContext, together, untilFault } from '../request-context.ts';
import type { UndoKind } from './kind.ts';
import { partitionerOf, settled, TopicCopy } from './topic-copy.ts';

/** For how long an undo tries again after a failover, a conflict with another attempt, or an open transaction. */
const ATTEMPTS_MS_MAX = 20_000;
const RETRY_MS = 200;
const UNUSED_MS_MAX = 1_000;
/** The newer topic is frozen once a round of copying finds fewer offsets, or after this many rounds. */
const TAIL_OFFSETS = 10_000;
const ROUNDS_MAX = 5;

/** What the catalog needs to keep the topic. Undefined if it is empty and nothing waits for it. */
export function* keepingOf(
  context: RequestContext,
  { name, undo }: RequestOf<'deleteTopic'>,
): Task<Keeping | undefined> {
  const { metadata, security } = context;
  const topic = metadata.topic(name);
  if (undo === undefined || (topic !== undefined && !isKeepable(metadata.topic, topic))) return undefined;
  const survey = new Survey(context);
  // This shard may not know a new topic yet. What cannot be measured is kept.
  const spans = topic === undefined || (yield* isUnused(context, topic)) ? [] : yield* survey.measure([topic]);
  const messages = lengthOf(spans);
  // A topic whose retention was shortened only looks empty.
  const hidesRecords =
    topic && spans.some(({ begin }) => begin > 0) && shorteningsOf(metadata.documents, topic).length > 0;
  if (topic !== undefined && messages === 0 && !hidesRecords) {
    yield* survey.addSchedules([topic]);
    const { dependents, notes } = survey.result();
    if (dependents.length === 0 && !notes.some((note) => note.includes(NO_ANSWER))) return undefined;
  }
  const user = security.enabled ? context.principal?.()?.user : undefined;
  const bytes = spans.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  return { id: undo, at: context.now(), ...(user && { user }), messages, bytes };
}

/** Whether no replica of the topic has ever been started. Measuring it would start them, which costs more than the deletion. */
export function* isUnused({ metadata, actor, node, shards, monotonic }: RequestContext, topic: Topic): Task<boolean> {
  const places = topic.partitions.flatMap((log) => {
    const group = metadata.cluster.groupOf(log);
    return (group === undefined ? [node] : nodesOf(group)).map((holder) => {
      const count = holder === node ? shards : metadata.cluster.nodes.get(holder)?.shardTokens.length || 1;
      return { log, cache: metadataCacheAddress(holder, log % count) };
    });
  });
  const byCache = [...groupBy(places, ({ cache }) => `${cache.node} ${cache.name}`).values()];
  const checks = byCache.map((own) => {
    const request = { type: 'checkUnused', partitions: own.map(({ log }) => log) } as const;
    return ask<MetadataRequest, UnusedReport>(actor, own[0].cache, request, monotonic() + UNUSED_MS_MAX);
  });
  return (yield* together(checks)).every((response) => response.type === 'unusedReport' && response.areUnused);
}

export const TOPIC_KIND: UndoKind<TopicUndo> = { refusal, apply };

function refusal(context: RequestContext, entry: TopicUndo): Fault | null {
  const { security } = context;
  const user = context.principal?.();
  if (user === undefined) return null;
  const topic = { type: 'topic', name: entry.subject } as const;
  const mayNow = (['delete', 'read'] as const).every((action) => security.authorize(user, action, topic) === null);
  const isEntitled = security.authorize(user, 'alter', CLUSTER) === null || couldRead(context, entry, user);
  return mayNow && isEntitled
    ? null
    : fault('TOPIC_DENIED', 'the undo needs the delete and read rights on the topic, from before its deletion');
}

/** Whether the user has deleted the topic, or may read it by a rule that existed then. */
function couldRead(
  { security: { policy }, metadata: { documents } }: RequestContext,
  { subject: name, user: deleter, rightsVersion }: TopicUndo,
  principal: Pick<Principal, 'user' | 'groups'>,
): boolean {
  const { user, groups = [] } = principal;
  const isOld = (key: string): boolean => (documents.get(AUTH_NAMESPACE, key)?.version ?? 0) <= rightsVersion;
  if (user === deleter && isOld(documentKeys.user(user))) return true;
  const teams = policy?.teamsOf(principal).filter((app) => isOld(documentKeys.team(app))) ?? [];
  const rules = [user, '*', ...groups, ...teams].flatMap((one) => [...(policy?.rulesNaming(one) ?? [])]);
  return permits(
    rules.flatMap(([key, rule]) => (rule.effect === 'allow' && isOld(key) ? rule : [])),
    { user },
    'read',
    { type: 'topic', name },
  );
}

/** The former messages must not reach an app or a topic's creator that has got the name since. */
function checkOwners(context: RequestContext, entry: TopicUndo, newer: Topic | undefined): Fault | null {
  const { enabled, policy } = context.security;
  const topic = { type: 'topic', name: entry.subject } as const;
  const stranger = [appOfTopic(context.metadata.documents, entry.subject)?.name, newer?.createdBy].find(
    (user) =>
      enabled &&
      user !== undefined &&
      policy?.allowsUser(user, 'read', topic) &&
      !policy.allowsUser(user, 'alter', CLUSTER) &&
      !couldRead(context, entry, { user }),
  );
  if (stranger === undefined) return null;
  return {
    ...fault(
      'INVALID_REQUEST',
      `${stranger} has got the name ${entry.subject} since, and would read its former messages`,
    ),
    hint: "Take that user's right to read the topic away first.",
  };
}

function* apply(context: RequestContext, entry: TopicUndo, validateOnly: boolean): Task<Result<Impact>> {
  let deadline: number | undefined;
  for (;;) {
    const result = yield* attempt(context, entry, validateOnly);
    deadline ??= context.monotonic() + ATTEMPTS_MS_MAX;
    const isTemporary = !result.ok && (result.fault.retryable || result.fault.code === 'VERSION_CONFLICT');
    // Two attempts that run at once refuse each other's appends, and the newer topic can be deleted at any time.
    const isOvertaken = !result.ok && result.fault.code === 'UNKNOWN_PARTITION';
    if (!(isTemporary || isOvertaken) || context.monotonic() > deadline || context.isClosing?.()) return result;
    yield* pause(context, RETRY_MS);
  }
}

function* attempt(context: RequestContext, entry: TopicUndo, validateOnly: boolean): Task<Result<Impact>> {
  const { metadata } = context;
  if (metadata.topic(entry.topic) !== undefined) return ok(NO_IMPACT);
  const newer = metadata.topic(entry.subject);
  const taken = checkOwners(context, entry, newer);
  if (taken !== null) return { ok: false, fault: taken };
  const ofKept = { topic: entry.topic, allowance: allowanceOf(context) };
  const kept = yield* step(context, { action: 'check', ...ofKept });
  if (!kept.ok) return kept;
  const impact = newer === undefined ? NO_IMPACT : yield* impactOf(context, newer);
  if (validateOnly) return ok(impact);

  const logs = yield* untilFault(kept.value.partitions.map((log) => settled(context, log)));
  if (!logs.ok) return logs;
  const ends = logs.value.map(({ end }) => end);
  const done =
    newer === undefined
      ? yield* step(context, { action: 'finish', ends, ...ofKept })
      : yield* absorb(context, kept.value, newer, ends);
  return done.ok ? ok(impact) : done;
}

function* step(context: RequestContext, step: TopicUndoStep): Task<Result<Topic>> {
  const reply = yield* catalogStep<'changed'>(context, { type: 'topicUndo', step });
  return reply.ok ? ok(reply.value.topic) : reply;
}

function* absorb(context: RequestContext, kept: Topic, newer: Topic, ends: number[]): Task<Result<Topic>> {
  const ofKept = { topic: kept.id, allowance: allowanceOf(context) };
  const isAlike = kept.partitions.length === newer.partitions.length;
  const partitioner = isAlike ? undefined : yield* partitionerOf(context, kept);
  if (partitioner?.ok === false) return partitioner;
  const absorbed = {
    topic: newer.id,
    logs: newer.partitions,
    from: ends,
    ...(partitioner && { partitioner: partitioner.value }),
  };
  const target = yield* step(context, { action: 'absorb', absorbed, ...ofKept });
  if (!target.ok) return target;

  const copy = new TopicCopy(context, newer, target.value);
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const copied = yield* copy.run();
    if (!copied.ok) return copied;
    if (copied.value < TAIL_OFFSETS) break;
  }
  const frozen = yield* step(context, { action: 'freeze', ...ofKept });
  if (!frozen.ok) return frozen;
  const finished = yield* finishFrozen(context, target.value, frozen.value, newer, copy);
  if (!finished.ok) yield* step(context, { action: 'thaw', topic: newer.id, version: frozen.value.version });
  return finished;
}

function* finishFrozen(
  context: RequestContext,
  kept: Topic,
  frozen: Topic,
  copied: Topic,
  copy: TopicCopy,
): Task<Result<Topic>> {
  if (frozen.id !== copied.id || frozen.partitions.length !== copied.partitions.length)
    return failed('VERSION_CONFLICT', `topic ${kept.name} has changed during the undo`);
  const tail = yield* copy.run(frozen.version);
  if (!tail.ok) return tail;
  const ends = kept.absorbed?.from ?? [];
  const added = yield* addParts(context, kept, frozen, ends);
  if (!added.ok) return added;
  const ofKept = { topic: kept.id, allowance: allowanceOf(context) };
  return yield* step(context, { action: 'finish', ends, frozenVersion: frozen.version, ...ofKept });
}

/** A queue that has only known the newer topic continues where that topic's records begin in the kept one. */
function* addParts(context: RequestContext, kept: Topic, newer: Topic, ends: readonly number[]): Task<Result<unknown>> {
  const send = (log: PartitionId, command: KeptPart | { readonly topic: number }): Task<Result<QueueReply>> => {
    const request = { call: 'queueCommand', extension: KEPT_PART_COMMAND, scope: '', command } as const;
    return wait((resume) => askBriefly(context, log, request, resume));
  };
  const queues = new Map<string, KeptPart['settings']>();
  for (const log of queueLogsInUse(context.metadata)) {
    const listed = yield* send(log, { topic: newer.id });
    if (!listed.ok) return listed;
    for (const [name, settings] of (listed.value as { result: typeof queues }).result) queues.set(name, settings);
  }
  for (const [name, settings] of queues)
    for (const [index, log] of kept.partitions.entries()) {
      const ref = { name, topic: kept.id, partition: id<never>(index) };
      const added = yield* send(coordinatorOfPartition(log), { ref, settings, start: [log, ends[index] ?? 0] });
      if (!added.ok) return added;
    }
  return ok(null);
}

/** AMQP queues and MQTT sessions have had only some of the records, and do not remember how many. */
function* impactOf(context: RequestContext, newer: Topic): Task<Impact> {
  const survey = new Survey(context);
  const offsets = yield* survey.addTopics([newer]);
  const { dependents, notes } = survey.result();
  const effects = dependents.flatMap(({ unconsumed, ...consumer }) => {
    const repeated = (consumer.consumers ?? 1) * offsets - unconsumed;
    const isCounted = handlesMessages(consumer) && consumer.kind !== 'amqp queue' && consumer.kind !== 'mqtt session';
    return isCounted && repeated > 0 ? { ...consumer, dropped: 0, repeated } : [];
  });
  const isMapped = offsets > 0 && (newer.settings.mqttPrefix || newer.settings.amqpExchange);
  return {
    deleted: 0,
    effects,
    notes: [
      `Topic ${newer.name} was created again. Its ${messagesText(offsets)} follow the former ones, and its settings and partitions are replaced.`,
      ...(effects.some(({ kind }) => kind === 'group')
        ? ['A running Kafka consumer can get further messages twice, until it has joined its group again.']
        : []),
      ...(isMapped ? ['AMQP queues and MQTT sessions that have received some of these messages get them again.'] : []),
      ...notes,
    ],
  };
}
