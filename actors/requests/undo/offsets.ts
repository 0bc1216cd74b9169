/**
 * Keeps a group's positions before an operator resets or deletes them, and commits them again. They are in the entry
 * itself, which is stored before the change and deleted again if the change is refused.
 */

import { groupBy } from '../../../src/base/collections.ts';
import type { Action } from '../../../src/model/access/access.ts';
import { componentsOf } from '../../../src/model/components/components.ts';
import { type Fault, failed, ok, type Result } from '../../../src/model/faults.ts';
import { groupLimitsOf } from '../../../src/model/groups/group-limits.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { Impact } from '../../../src/model/operations/impact.ts';
import { countText } from '../../../src/model/operations/impact-text.ts';
import {
  type KeptOffset,
  mayProceedUnkept,
  newUndoId,
  type OffsetsUndo,
  undoEntries,
  undoEntry,
} from '../../../src/model/operations/undo.ts';
import type { Reply, ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import type { TopicIdPartition } from '../../../src/requests/topic-id-partition.ts';
import type { GroupRequest } from '../../coordinator/contract.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import { restoreGroupLimits } from '../group-limits.ts';
import { type Done, handle, type RequestContext, respondTo } from '../request-context.ts';
import { denyAfterWait } from '../request-guard.ts';
import { groupCallWithRocketmq, isFromOutside, keyOf } from '../rocketmq-groups.ts';
import { changeEntries, deletedTopicOf, keepMsOf, type UndoKind } from './kind.ts';

type Change = Extract<GroupRequest, { readonly call: 'resetGroup' | 'deleteGroup' | 'dropOffsets' | 'commitOffsets' }>;
type Position = ReplyOf<'committed'>['parts'][number];

export interface OffsetsChange {
  readonly group: string;
  readonly needs: OffsetsUndo['needs'];
  readonly id?: string;
  /** Absent if the whole group is deleted. `offset` is the new position, where that is known in advance. */
  readonly places?: readonly (TopicIdPartition & { readonly offset?: number })[];
}

/** Beyond this, an entry leaves out the metadata of the commits. A document then holds about 30,000 partitions. */
const WITH_METADATA_CHARS_MAX = 256 * KIB;
/** The default client id of Kafka's admin client, and so of `kafka-consumer-groups`. */
const ADMIN_CLIENT = /^adminclient-/;

/** An admin tool commits like a consumer that assigns its own partitions, so each connection is judged by how it begins. */
const roles = new WeakMap<RequestContext, 'tool' | 'application' | 'undecided'>();

const ask = <R extends GroupRequest>(context: RequestContext, request: R) =>
  handle<R>(context, groupCallWithRocketmq, request);

const faultsIn = (reply: object | null): (Fault | undefined)[] =>
  ((reply !== null && 'parts' in reply ? reply.parts : [reply]) as ({ fault?: Fault } | null)[]).map(
    (part) => part?.fault,
  );

/** Serves the calls that change a group's positions, and the one by which an admin tool shows itself. */
export function undoableGroupCall(context: RequestContext, request: GroupRequest, done: Done): void {
  const { call } = request;
  if (!roles.has(context))
    roles.set(context, call === 'inspectGroup' || ADMIN_CLIENT.test(context.client()) ? 'tool' : 'undecided');
  const isUndecided = roles.get(context) === 'undecided';
  if (call === 'commitOffsets' && isUndecided && isFromOutside(request) && keepMsOf(context) > 0) {
    runTask(isReset(context, request), (isTool) => {
      roles.set(context, isTool ? 'tool' : 'application');
      undoableGroupCall(context, request, done);
    });
    return;
  }
  const isChange =
    call === 'resetGroup' || call === 'deleteGroup' || call === 'dropOffsets' || call === 'commitOffsets';
  const change = isChange ? operatorsChange(context, request) : null;
  const allowed =
    call === 'resetGroup' && wasDeleted(context, request.group) ? { ...request, creates: true as const } : request;
  if (change === null) groupCallWithRocketmq(context, allowed, done);
  else runTask(changeUndoably(context, allowed, change), respondTo(done));
}

/** Whether a commit from outside is for a group that consumers have joined, or moves an offset back. */
function* isReset(context: RequestContext, { group, offsets }: RequestOf<'commitOffsets'>): Task<boolean> {
  const inspected = yield* ask(context, { call: 'inspectGroup', group });
  if (!inspected.ok) return false;
  const { report } = inspected.value;
  if (report.kind === 'consumer' || report.protocolType !== '') return true;
  const committed = yield* ask(context, { call: 'committed', group });
  const present = new Map(committed.ok ? committed.value.parts.map((part) => [keyOf(part), part.offset]) : []);
  return offsets.some((place) => place.offset < (present.get(keyOf(place)) ?? -1));
}

const entriesOf = ({ metadata }: RequestContext, group: string): OffsetsUndo[] =>
  [...undoEntries(metadata.documents).values()].filter(
    (entry): entry is OffsetsUndo => entry.kind === 'offsets' && entry.subject === group,
  );

/** A reset of any other unknown group is refused, because the name is probably misspelt. */
const wasDeleted = (context: RequestContext, group: string): boolean => entriesOf(context, group).length > 0;

/** Only an operator commits for a component from outside. Without offsets, a component is at the beginning. */
const isOwned = ({ metadata }: RequestContext, group: string): boolean =>
  componentsOf(metadata.documents).ownerOfGroup(group) !== undefined;

/** Null for what an application does. */
function operatorsChange(context: RequestContext, request: Change): OffsetsChange | null {
  const { group } = request;
  if (request.call === 'commitOffsets') {
    const isTool = isFromOutside(request) && (roles.get(context) === 'tool' || isOwned(context, group));
    return isTool ? { group, needs: 'read', places: request.offsets } : null;
  }
  if (request.undo === undefined || request.validateOnly) return null;
  const needs = request.call === 'resetGroup' ? 'read' : 'delete';
  return { group, id: request.undo, needs, ...('places' in request && { places: request.places }) };
}

function* changeUndoably(context: RequestContext, request: GroupRequest, change: OffsetsChange): Task<Result<Reply>> {
  const kept = yield* keepOffsets(context, change);
  if (!kept.ok) return kept;
  const { previous, created } = kept.value;
  const reply = yield* ask(context, request);
  const faults = reply.ok ? faultsIn(reply.value) : [reply.fault];
  // After a timeout or a failover, the change may have been made.
  const isRefused = faults.every((one) => one?.retryable === false || one?.code === 'GROUP_NOT_EMPTY');
  if (isRefused && created !== undefined) yield* changeEntries(context, { action: 'forget', ids: [created.id] });
  // An undo of a command that was slow may have used the entry up before the change.
  else if (created !== undefined && undoEntry(context.metadata.documents, created.id) === undefined)
    yield* changeEntries(context, { action: 'keep', entry: created });
  const principal = context.principal?.();
  if (request.call === 'commitOffsets' && principal !== undefined && previous.length > 0)
    context.security.audit(principal, {
      operation: 'resetGroup',
      resource: { type: 'group', name: change.group },
      details: {
        previous: previous.map(({ topic, partition, offset }) => [topic, partition, offset]),
        offsets: request.offsets.map(({ topic, partition, offset }) => [topic, partition, offset]),
        topics: [...new Set(previous.map(({ topic }) => context.metadata.topic(topic)?.name))],
      },
      error: faults.every(Boolean) ? faults[0]?.code : undefined,
    });
  return reply as Result<Reply>;
}

/**
 * Stores the positions that a change will replace. If the entry cannot be stored, the change goes ahead without one.
 * @returns those positions, or none for a routine change, and the entry if this call has created it.
 */
export function* keepOffsets(
  context: RequestContext,
  { group, needs, places, id: given }: OffsetsChange,
): Task<Result<{ readonly previous: readonly Position[]; readonly created?: OffsetsUndo }>> {
  const isKept = keepMsOf(context) > 0;
  if (!isKept && !context.security.audits) return ok({ previous: [] });
  const committed = yield* ask(context, { call: 'committed', group });
  if (!committed.ok) return committed;
  const present = new Map(committed.value.parts.map((part) => [keyOf(part), part]));
  const at = ({ topic, partition }: TopicIdPartition): Position =>
    present.get(keyOf({ topic, partition })) ?? { topic, partition, offset: -1, metadata: '' };
  const previous = places?.filter((place) => place.offset !== at(place).offset).map(at) ?? [...present.values()];
  const earlier = entriesOf(context, group);
  // A program such as MirrorMaker advances groups with an admin client all day.
  const advances = places?.every((place) => (place.offset ?? -2) >= at(place).offset) === true;
  if (advances && earlier.some(({ advancedBy }) => advancedBy === context.openedAt)) return ok({ previous: [] });
  const hasPositions =
    needs === 'delete' ? previous.some(({ offset }) => offset >= 0) : present.size > 0 || isOwned(context, group);
  const limits = needs === 'delete' && places === undefined && groupLimitsOf(context.metadata.documents, group);
  const hasState = limits || (previous.length > 0 && hasPositions);
  if (!isKept || !hasState || earlier.some((one) => one.id === given)) return ok({ previous });

  const user = context.principal?.()?.user;
  const lacksMetadata = JSON.stringify(pack(previous, true)).length > WITH_METADATA_CHARS_MAX;
  const entry: OffsetsUndo = {
    kind: 'offsets',
    id: given ?? newUndoId(context.freshId()),
    action: needs === 'read' ? 'group reset' : places === undefined ? 'group delete' : 'offset delete',
    subject: group,
    at: context.now(),
    ...(user !== undefined && { user }),
    messages: 0,
    bytes: 0,
    needs,
    offsets: pack(previous, !lacksMetadata),
    ...(lacksMetadata && previous.some(({ metadata }) => metadata !== '') && { lacksMetadata }),
    ...(limits && { limits }),
    ...(advances && { advancedBy: context.openedAt }),
  };
  const stored = yield* changeEntries(context, { action: 'keep', entry });
  if (!stored.ok && !mayProceedUnkept(stored.fault)) return stored;
  return ok({ previous, ...(stored.ok && { created: entry }) });
}

function pack(positions: readonly Position[], withMetadata: boolean): OffsetsUndo['offsets'] {
  const byTopic = groupBy(positions, ({ topic }) => topic);
  const packed = ({ partition, offset, leaderEpoch = -1, metadata }: Position): KeptOffset =>
    withMetadata && (leaderEpoch >= 0 || metadata !== '')
      ? [partition, offset, leaderEpoch, metadata]
      : [partition, offset];
  return [...byTopic].map(([topic, parts]) => [topic, parts.map(packed)]);
}

/** Leaves out the topics that no longer exist. */
const unpack = (context: RequestContext, { offsets }: OffsetsUndo) =>
  offsets.flatMap(([topic, parts]) =>
    (context.metadata.topic(topic) === undefined ? [] : parts).map(
      ([partition, offset, leaderEpoch = -1, metadata = '']) => ({
        topic,
        partition,
        offset: offset as Offset,
        leaderEpoch,
        metadata,
      }),
    ),
  );

export const OFFSETS_KIND: UndoKind<OffsetsUndo> = {
  refusal({ security, metadata, principal }, { subject, needs, offsets }) {
    const user = principal?.();
    const onGroup = (action: Action) => ({ action, type: 'group', name: subject }) as const;
    const topics = offsets.map(([topic]) => topic).filter((topic) => metadata.topic(topic) !== undefined);
    const onTopics = topics.map((name) => ({ action: 'read', type: 'topic', name }) as const);
    return user === undefined ? null : denyAfterWait(security, user, [onGroup(needs), onGroup('read'), ...onTopics]);
  },

  *apply(context, entry, validateOnly) {
    const { subject: group } = entry;
    const topics = entry.offsets.map(([topic]) => topic);
    const waiting = deletedTopicOf(context, topics);
    if (waiting !== null) return { ok: false, fault: waiting };
    // A deletion has the conditions of a reset, and its dry run also checks for RocketMQ's consumers.
    const vacant = yield* ask(context, { call: 'deleteGroup', group, validateOnly: true });
    if (!vacant.ok && vacant.fault.code !== 'UNKNOWN_GROUP') return vacant;
    const described = yield* ask(context, { call: 'describeGroup', group });
    if (!described.ok && described.fault.code !== 'UNKNOWN_GROUP') return described;
    const kept = unpack(context, entry);
    const impact = impactOf(entry, kept, described.ok ? described.value : undefined);
    if (validateOnly) return ok(impact);

    const { limits } = entry;
    const limited = limits && (yield* restoreGroupLimits(context, group, limits));
    if (limited?.ok === false) return limited;
    const offsets = kept.filter(({ offset }) => offset >= 0);
    const places = kept.filter(({ offset }) => offset < 0);
    const requests: GroupRequest[] = [];
    if (offsets.length > 0) requests.push({ call: 'commitOffsets', group, member: '', generation: -1, offsets });
    if (places.length > 0 && described.ok) requests.push({ call: 'dropOffsets', group, places });
    for (const request of requests) {
      // A repeat may have overtaken this attempt, and the group may have moved on since.
      if (undoEntry(context.metadata.documents, entry.id) === undefined)
        return failed('UNKNOWN_UNDO', `${entry.id} was undone or given up meanwhile`);
      const reply = yield* ask(context, request);
      const fault = reply.ok ? faultsIn(reply.value).find(Boolean) : reply.fault;
      if (fault?.code === 'UNKNOWN_MEMBER') return failed('GROUP_NOT_EMPTY', `group ${group} has members`);
      if (fault !== undefined) return { ok: false, fault };
    }
    const forgotten = yield* changeEntries(context, { action: 'forget', ids: [entry.id] });
    return forgotten.ok ? ok(impact) : forgotten;
  },
};

function impactOf(
  entry: OffsetsUndo,
  kept: readonly (TopicIdPartition & { readonly offset: number })[],
  group: ReplyOf<'describeGroup'> | undefined,
): Impact {
  const present = new Map(group?.partitions.map((part) => [keyOf(part), part]));
  const effect = { ...(group?.owner ?? { kind: 'group' as const, name: entry.subject }), dropped: 0, repeated: 0 };
  for (const former of kept) {
    const { committed = -1, begin = 0 } = present.get(keyOf(former)) ?? {};
    const isUnknown = committed < 0 || (former.offset < 0 && group?.owner === undefined);
    const distance = isUnknown ? 0 : Math.max(begin, former.offset) - Math.max(begin, committed);
    effect.dropped += Math.max(0, distance);
    effect.repeated += Math.max(0, -distance);
  }
  const gone = entry.offsets.reduce((sum, [, parts]) => sum + parts.length, 0) - kept.length;
  const notes = [
    `The group continues where it was before the command, in ${countText(kept.length, 'partition')}.`,
    ...(effect.repeated > 0 ? ['Of the repeated messages, it has had only those that it consumed since.'] : []),
    ...(effect.dropped > 0 ? ['It had consumed the dropped messages before the command.'] : []),
    ...(gone > 0
      ? [`The offsets of ${countText(gone, 'partition')} are left out, because their topics are deleted.`]
      : []),
    ...(entry.limits ? ['Its pause and rate limits return, unless it has new ones.'] : []),
    ...(entry.lacksMetadata ? ["The metadata of the group's commits was too large to be kept."] : []),
  ];
  return { deleted: 0, effects: [effect], notes };
}
