/** Administration of subscription groups. A group needs no configuration to be used. */

import { quoteShort } from '../../../src/base/text.ts';
import { LEASE_MS_MAX } from '../../../src/model/queues/queue-settings.ts';
import { invalid, RocketmqError, unwrap } from '../../../src/protocols/rocketmq/errors.ts';
import { Fields, INT32_MAX, jsonResponse, parseInteger } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { groupName, topicName, wireName } from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import { deleteGroupLimits } from '../../requests/group-limits.ts';
import { groupCall } from '../../requests/groups.ts';
import { keepOffsets } from '../../requests/undo/offsets.ts';
import type { Caller } from '../caller.ts';
import { GROUP_DOCUMENTS, type GroupConfig, groupConfig, writeConfig } from '../configs.ts';
import { allMembers } from '../memberships.ts';
import { attempt } from '../outcomes.ts';
import { positionsOf } from '../positions.ts';
import { replyOf } from '../session.ts';
import type { Exchange } from './peer.ts';

const RETRY_STEPS_MAX = 32;
/** A customized policy lists delay levels, of which retries skip the first two. */
const SKIPPED_LEVELS = 2;

function parseRetryPolicy(policy: Fields): number[] {
  const exponential = policy.object('exponentialRetryPolicy');
  const step = (_: unknown, retry: number): number =>
    Math.min(
      exponential.count('max', 7_200_000),
      exponential.count('initial', 5_000) * exponential.count('multiplier', 2) ** retry,
    );
  const levels = policy.object('customizedRetryPolicy').counts('next');
  const delays =
    policy.text('type', '') === 'EXPONENTIAL'
      ? Array.from({ length: RETRY_STEPS_MAX }, step)
      : levels.slice(Math.min(SKIPPED_LEVELS, levels.length - 1));
  if (delays.length > RETRY_STEPS_MAX || !delays.every((ms) => ms <= LEASE_MS_MAX))
    throw invalid(`groupRetryPolicy may have ${RETRY_STEPS_MAX} delays of up to ${LEASE_MS_MAX} ms`);
  return delays;
}

function* configure(caller: Caller, group: string, change: (current: GroupConfig) => GroupConfig): Task<Outgoing> {
  caller.requireAudited('alterGroup', 'alterConfigs', 'group', group);
  yield* writeConfig(caller, GROUP_DOCUMENTS, group, () => change(groupConfig(caller, group)));
  return {};
}

export function updateGroup({ body, caller }: Exchange): Task<Outgoing> {
  const given = Fields.parse(body);
  const config = {
    consumeEnable: given.flag('consumeEnable', true),
    consumeBroadcastEnable: given.flag('consumeBroadcastEnable', true),
    consumeMessageOrderly: given.flag('consumeMessageOrderly'),
    retryMaxTimes: parseInteger('retryMaxTimes', given.text('retryMaxTimes', 16), 0, INT32_MAX - 1),
    retryDelaysMs: parseRetryPolicy(given.object('groupRetryPolicy')),
  };
  return configure(caller, groupName(given.text('groupName')), (current) => ({ ...current, ...config }));
}

export function setConsumeMode({ body, caller }: Exchange): Task<Outgoing> {
  const given = Fields.parse(body);
  const [topic, mode] = [topicName(given.text('topic')), given.text('mode')];
  if (mode !== 'POP' && mode !== 'PULL') throw invalid(`mode must be POP or PULL, got ${quoteShort(mode)}`);
  return configure(caller, groupName(given.text('consumerGroup')), (current) => ({
    ...current,
    popTopics: [...current.popTopics.filter((other) => other !== topic), ...(mode === 'POP' ? [topic] : [])],
  }));
}

function describe(caller: Caller, group: string): object {
  const { popTopics: _, retryDelaysMs, ...config } = groupConfig(caller, group);
  const next = [...new Array(SKIPPED_LEVELS).fill(retryDelaysMs[0]), ...retryDelaysMs];
  const groupRetryPolicy = { type: 'CUSTOMIZED', ...(retryDelaysMs.length > 0 && { customizedRetryPolicy: { next } }) };
  return { groupName: wireName(group), ...config, groupRetryPolicy };
}

export function getGroup({ fields, caller }: Exchange): Outgoing {
  const group = groupName(fields.text('group'));
  caller.require('describe', 'group', group);
  return jsonResponse(describe(caller, group));
}

/** The groups that have members, offsets, POP state or a configuration. */
function* visibleGroups(caller: Caller): Task<string[]> {
  const { session } = caller;
  const names = new Set([
    ...(yield* session.call({ call: 'groups' })).groups.map(({ group }) => group),
    ...(yield* session.call({ call: 'listQueues' })).queues.map(({ queue }) => queue.name),
    ...session.connection.requestContext.metadata.documents.list(GROUP_DOCUMENTS).map(({ key }) => key),
  ]);
  return [...names].filter((group) => caller.may('describe', 'group', group));
}

export function* allGroups({ caller }: Exchange): Task<Outgoing> {
  const rows = (yield* visibleGroups(caller)).map((group) => [wireName(group), describe(caller, group)]);
  return jsonResponse({ subscriptionGroupTable: Object.fromEntries(rows) });
}

export function* groupsOfTopic({ fields, caller }: Exchange): Task<Outgoing> {
  const { id, name } = yield* caller.topic(topicName(fields.text('topic')), 'describe');
  const members = yield* allMembers(caller.session, 'consumer');
  const groupList: string[] = [];
  for (const group of yield* visibleGroups(caller))
    if (
      members.get(group)?.some(({ consumer }) => consumer?.subscriptions.some(({ topic }) => topic === name)) ||
      [...(yield* positionsOf(caller, group)).values()].some(({ topic }) => topic === id)
    )
      groupList.push(wireName(group));
  return jsonResponse({ groupList });
}

export function* deleteGroup({ fields, caller }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('groupName'));
  const { session } = caller;
  caller.requireAudited('deleteGroup', 'delete', 'group', group);
  if (fields.flag('cleanOffset') || fields.flag('removeOffset')) {
    const context = session.connection.requestContext;
    unwrap(yield* keepOffsets(context, { group, needs: 'delete' }));
    // Unlike Callboard's own request, this one also deletes a group whose consumers are connected.
    const outcome = yield* attempt(replyOf((done) => groupCall(context, { call: 'deleteGroup', group }, done)));
    if (outcome instanceof RocketmqError && outcome.kind !== 'unknownGroup') throw outcome;
    for (const { queue } of (yield* session.call({ call: 'listQueues', name: group })).queues)
      yield* session.call({ call: 'deleteQueue', queue });
    yield* deleteGroupLimits(context, group);
  }
  yield* writeConfig(caller, GROUP_DOCUMENTS, group, () => null);
  return {};
}
