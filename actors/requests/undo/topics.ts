/** Keeps a deleted topic for undo, and brings it back. src/core/catalog/topic-undo.ts has the catalog's side. */

import { onNode } from '../../../runtime/address.ts';
import { groupBy } from '../../../src/base/collections.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../../src/core/access/policy.ts';
import { permits } from '../../../src/core/access/rules.ts';
import { isKeepable, type Keeping } from '../../../src/core/catalog/kept-topics.ts';
import type { TopicUndoStep } from '../../../src/core/catalog/topic-undo.ts';
import { CLUSTER, type Principal } from '../../../src/model/access/access.ts';
import { appOfTopic } from '../../../src/model/budgets/app.ts';
import { type Fault, failed, fault, ok, type Result } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import { nodesOf } from '../../../src/model/metadata/cluster.ts';
import { isStoredOn } from '../../../src/model/metadata/replicas.ts';
import { handlesMessages, NO_ANSWER } from '../../../src/model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../../src/model/operations/impact.ts';
import { messagesText, stillUndoing } from '../../../src/model/operations/impact-text.ts';
import { shorteningsOf } from '../../../src/model/operations/shortened-retention.ts';
import { type TopicUndo, undoEntry } from '../../../src/model/operations/undo.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { ask, type Task } from '../../messaging/task.ts';
import { type MetadataRequest, metadataCacheAddress, type UnusedReport } from '../../metadata-cache/contract.ts';
import { undoKeeperAddress } from '../../undo-keeper/contract.ts';
import { lengthOf, type Measured, Survey } from '../dependents/survey.ts';
import { allowanceOf, catalogStep, pause, type RequestContext, together } from '../request-context.ts';
import { changeEntries, type UndoKind } from './kind.ts';
import { roomsOf } from './room.ts';
import { copyBytesOf, settledAll } from './topic-copy.ts';

/** For how long a request waits for an undo that is held up, by a failover or an open transaction for example. */
const ATTEMPTS_MS_MAX = 20_000;
const RETRY_MS = 200;
const POLL_MS = 20;
const UNUSED_MS_MAX = 1_000;
const NO_LONGER_KEPT = failed('UNKNOWN_UNDO', 'the topic is no longer kept');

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
  const bytes = spans.reduce((sum, { sizeBytes, hiddenBytes }) => sum + sizeBytes + hiddenBytes, 0);
  return { id: undo, at: context.now(), ...(user && { user }), messages, bytes };
}

/** Whether no replica of the topic has ever been started. Measuring it would start them, which costs more than the deletion. */
export function* isUnused({ metadata, actor, node, shards, monotonic }: RequestContext, topic: Topic): Task<boolean> {
  const places = topic.partitions.flatMap((log) => {
    const group = metadata.cluster.groupOf(log);
    return (group === undefined ? [node] : nodesOf(group)).map((holder) => {
      const count = holder === node ? shards : metadata.cluster.nodes.get(holder)?.shardTokens.length || 1;
      return { log, cache: onNode(node, metadataCacheAddress(holder, log % count)) };
    });
  });
  const byCache = [...groupBy(places, ({ cache }) => cache.name).values()];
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
export function checkOwners(context: RequestContext, entry: TopicUndo, newer: Topic | undefined): Result<never> | null {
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
  const message = `${stranger} has got the name ${entry.subject} since, and would read its former messages`;
  return {
    ok: false,
    fault: { ...fault('INVALID_REQUEST', message), hint: "Take that user's right to read the topic away first." },
  };
}

/** Two attempts that run at once refuse each other's appends, and the newer topic can be deleted at any time. */
export const isTemporary = ({ retryable, code }: Fault): boolean =>
  retryable || code === 'VERSION_CONFLICT' || code === 'UNKNOWN_PARTITION';

function* apply(context: RequestContext, entry: TopicUndo, validateOnly: boolean): Task<Result<Impact>> {
  const deadline = context.monotonic() + ATTEMPTS_MS_MAX;
  for (;;) {
    const begun = yield* begin(context, entry.id, validateOnly);
    const result = begun.ok && !validateOnly ? yield* outcomeOf(context, entry, begun.value) : begun;
    if (result.ok || context.metadata.topic(entry.topic) !== undefined) return result.ok ? result : ok(NO_IMPACT);
    const isOver = result.fault.code === 'DISK_FULL' || context.monotonic() > deadline || context.isClosing?.();
    if (begun.ok || isOver || !isTemporary(result.fault)) return result;
    yield* pause(context, RETRY_MS);
  }
}

/** Gives the name back if it is free. Otherwise the undo keeper takes the work over. */
function* begin(context: RequestContext, undo: string, validateOnly: boolean): Task<Result<Impact>> {
  const { metadata, actor, node } = context;
  const entry = undoEntry(metadata.documents, undo);
  if (entry?.kind !== 'topic') return NO_LONGER_KEPT;
  const newer = metadata.topic(entry.subject);
  const ofKept = { topic: entry.topic, allowance: allowanceOf(context) };
  const kept = checkOwners(context, entry, newer) ?? (yield* topicStep(context, { action: 'check', ...ofKept }));
  if (!kept.ok) return kept;
  if (newer === undefined) {
    if (validateOnly) return ok(NO_IMPACT);
    const logs = yield* settledAll(context, kept.value);
    if (!logs.ok) return logs;
    const finished = yield* topicStep(context, { action: 'finish', ends: logs.value.map(({ end }) => end), ...ofKept });
    return finished.ok ? ok(NO_IMPACT) : finished;
  }

  const survey = new Survey(context);
  const spans = yield* survey.measure([newer]);
  const impact = yield* impactOf(survey, newer, spans);
  if (entry.merge !== undefined && entry.merge.failure === undefined) return ok(impact);
  const { ranges = [], copied = 0 } = entry.merge?.newer === newer.id ? entry.merge : {};
  const total = lengthOf(spans);
  const bytes = (yield* copyBytesOf(context, newer, spans)) * Math.max(0, 1 - copied / (total || 1));
  const shortage = yield* checkRoom(context, kept.value, bytes);
  if (shortage !== null) return { ok: false, fault: shortage };
  if (validateOnly)
    return ok({
      ...impact,
      notes: [
        ...impact.notes,
        `Copying them takes about ${mibText(bytes)} of disk space for each replica, until the undo is done.`,
      ],
    });
  const merge = { node, newer: newer.id, ranges, copied, total };
  const begun = yield* changeEntries(context, { action: 'update', entry: { ...entry, isApplying: true, merge } });
  actor.send(undoKeeperAddress(node), { type: 'wake' });
  return begun.ok ? ok(impact) : begun;
}

const mibText = (bytes: number): string => `${Math.ceil(bytes / MIB)} MiB`;

/** The copy must fit without pushing out other entries. */
function* checkRoom(context: RequestContext, { name, partitions }: Topic, bytes: number): Task<Fault | null> {
  for (const { node, diskBytes } of yield* roomsOf(context)) {
    const replicas = partitions.filter((log) => isStoredOn(context.metadata.cluster, log, node)).length;
    const needed = Math.ceil((bytes * replicas) / partitions.length);
    const room = Math.max(0, Math.floor(diskBytes));
    if (needed > room)
      return {
        ...fault(
          'DISK_FULL',
          `the undo has to copy the new topic ${name}, which takes about ${mibText(needed)} on node ${node}, and only ${mibText(room)} can be spared there`,
        ),
        hint: 'The deleted topic is still kept. Free some disk space, or save the new messages and delete the new topic with --final.',
      };
  }
  return null;
}

/** Waits until the topic is back, or the undo has failed or stands still. */
function* outcomeOf(context: RequestContext, { id, topic }: TopicUndo, impact: Impact): Task<Result<Impact>> {
  const { metadata } = context;
  for (let movedAt = context.monotonic(); metadata.topic(topic) === undefined; yield* pause(context, POLL_MS)) {
    const entry = undoEntry(metadata.documents, id);
    if (entry === undefined && metadata.loaded) return NO_LONGER_KEPT;
    const merge = entry?.kind === 'topic' ? entry.merge : undefined;
    if (merge?.failure !== undefined) return { ok: false, fault: merge.failure };
    if (merge?.waitsFor === undefined) movedAt = context.monotonic();
    if (context.isClosing?.() || context.monotonic() > movedAt + ATTEMPTS_MS_MAX)
      return failed('TIMED_OUT', stillUndoing(id, merge ?? {}));
  }
  return ok(impact);
}

export function* topicStep(context: RequestContext, step: TopicUndoStep): Task<Result<Topic>> {
  const reply = yield* catalogStep<'changed'>(context, { type: 'topicUndo', step });
  return reply.ok ? ok(reply.value.topic) : reply;
}

/** AMQP queues and MQTT sessions have had only some of the records, and do not remember how many. */
function* impactOf(survey: Survey, newer: Topic, spans: Measured[]): Task<Impact> {
  const offsets = yield* survey.addTopics([newer], spans);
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
      `Topic ${newer.name} was created again. The undo appends its ${messagesText(offsets)} to the former ones, and its settings and partitions are replaced.`,
      ...(effects.some(({ kind }) => kind === 'group')
        ? ['A running Kafka consumer can get further messages twice, until it has joined its group again.']
        : []),
      ...(isMapped ? ['AMQP queues and MQTT sessions that have received some of these messages get them again.'] : []),
      ...notes,
    ],
  };
}
