/** Heartbeats, member lists, queue assignment and queue locks. */
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { Fields, jsonResponse } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import {
  groupName,
  messageQueue,
  topicName,
  wireName,
  wireSubscription,
} from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { groupConfig, topicConfig } from '../configs.ts';
import type { Member } from '../contract.ts';
import { allMembers, askRegistry, checkClientId } from '../memberships.ts';
import { all, attempt } from '../outcomes.ts';
import { answerChecks } from './half-messages.ts';
import { type Exchange, memberOf } from './peer.ts';

/** Every Java client has this producer group, for retries. */
const INNER_PRODUCER = 'CLIENT_INNER_PRODUCER';
/** Together longer than the 3 s after which clients give up and keep their queues. */
const LIST_RETRIES = 12;
const LIST_RETRY_MS = 300;

export function* heartbeat(exchange: Exchange): Task<Outgoing> {
  const { caller, peer } = exchange;
  const data = Fields.parse(exchange.body);
  const member = memberOf(exchange, data.text('clientID'));
  peer.clientId = member.clientId;
  function* joinAsConsumer(item: Fields): Task {
    const group = groupName(item.text('groupName'));
    caller.require('read', 'group', group);
    const subscriptions = item.objects('subscriptionDataSet').map((subscription) => ({
      topic: topicName(subscription.text('topic')),
      expressionType: subscription.text('expressionType', 'TAG'),
      subString: subscription.text('subString', '*'),
      subVersion: subscription.long('subVersion', 0),
    }));
    const consumer = {
      consumeType: item.text('consumeType', 'CONSUME_PASSIVELY'),
      messageModel: item.text('messageModel', 'CLUSTERING').toUpperCase(),
      consumeFromWhere: item.text('consumeFromWhere', 'CONSUME_FROM_LAST_OFFSET'),
      subscriptions,
    };
    if (consumer.consumeType === 'CONSUME_ACTIVELY') peer.resets.listen(caller, group);
    yield* peer.memberships.join(`consumer:${group}`, { ...member, consumer });
  }
  function* joinAsProducer(item: Fields): Task {
    const group = groupName(item.text('groupName'));
    if (group === INNER_PRODUCER) return;
    yield* peer.memberships.join(`producer:${group}`, member);
    if (peer.memberships.get(`producer:${group}`) !== undefined) answerChecks(exchange, group);
  }
  const joins = [
    ...data.objects('consumerDataSet').map(joinAsConsumer),
    ...data.objects('producerDataSet').map(joinAsProducer),
  ];
  const requester = `requester:${member.clientId}` as const;
  if (peer.memberships.get(requester) !== undefined) joins.push(peer.memberships.join(requester, member));
  yield* all(joins);
  return {};
}

export function* unregister({ fields, peer }: Exchange): Task<Outgoing> {
  for (const role of ['producer', 'consumer'] as const) {
    const name = fields.text(`${role}Group`, '');
    if (name === '') continue;
    const group = groupName(name);
    if (role === 'producer') peer.checkBacks.stop(group);
    else {
      peer.popper.abandon((pop) => pop.group === group);
      peer.resets.forgetGroup(group);
      peer.memberships.leaveAll(
        (memberList) => memberList === `pull:${group}` || memberList.startsWith(`pop:${group} `),
      );
    }
    yield* peer.memberships.leave(`${role}:${group}`);
  }
  return {};
}

/** A consumer has its SQL92 filter checked when it starts. */
export function checkClientConfig({ body, peer }: Exchange): Outgoing {
  const subscription = Fields.parse(body).object('subscriptionData');
  peer.filters.get(subscription.text('expressionType', 'TAG'), subscription.text('subString', ''));
  return {};
}

/** An empty group is an error, which makes a consumer keep its queues while the registry recovers. */
function* membersOf(caller: Caller, role: 'consumer' | 'producer', name: string): Task<Member[]> {
  const group = groupName(name);
  caller.require('describe', 'group', group);
  const members = yield* askRegistry(caller.session, { type: 'list', roster: `${role}:${group}` });
  if (members.length === 0) throw new RocketmqError('offline', `the ${role} group ${name} is not online`);
  return members;
}

/** The Go client gives up its queues after any error, so a member's request waits for the registry to recover. */
export function* consumerIds({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const name = fields.text('consumerGroup');
  const own = peer.memberships.get(`consumer:${groupName(name)}`)?.member.clientId;
  for (let retries = own === undefined ? 0 : LIST_RETRIES; ; retries--) {
    const members = yield* attempt(caller.session.throttled(membersOf(caller, 'consumer', name)));
    const failed = members instanceof RocketmqError;
    if (failed && (retries === 0 || members.kind === 'forbidden')) throw members;
    if (!failed && (retries === 0 || members.some(({ clientId }) => clientId === own)))
      return jsonResponse({ consumerIdList: pullersOf(members) });
    peer.memberships.scheduleRejoin();
    yield* caller.session.sleep(LIST_RETRY_MS);
  }
}

/** gRPC consumers pop, so no queues may be assigned to them. */
const pullersOf = (members: readonly Member[]): string[] =>
  members.flatMap(({ clientId, grpc }) => (grpc ? [] : clientId));

export function* allProducers({ caller }: Exchange): Task<Outgoing> {
  const groups = [...(yield* allMembers(caller.session, 'producer'))].filter(([group]) =>
    caller.may('describe', 'group', group),
  );
  const rowOf = ({ clientId, clientAddr, language, version, renewedAt }: Member) => ({
    clientId,
    remoteIP: clientAddr,
    language,
    version,
    lastUpdateTimestamp: renewedAt,
  });
  return jsonResponse({
    data: Object.fromEntries(groups.map(([group, members]) => [wireName(group), members.map(rowOf)])),
  });
}

export function* connections({ fields, caller }: Exchange, role: 'consumer' | 'producer'): Task<Outgoing> {
  const members = yield* membersOf(caller, role, fields.text(`${role}Group`));
  const { subscriptions: _, ...mode } = members[0]?.consumer ?? {};
  // The newest subscription to a topic comes last, and so prevails.
  const subscriptions = members
    .flatMap(({ consumer }) => consumer?.subscriptions ?? [])
    .sort((a, b) => (a.since ?? 0) - (b.since ?? 0));
  const connectionSet = members.map(({ clientId, clientAddr, language, version }) => ({
    clientId,
    clientAddr,
    language,
    version,
  }));
  const subscriptionTable = Object.fromEntries(
    subscriptions.map((one) => [wireName(one.topic), wireSubscription(one)]),
  );
  return jsonResponse({ connectionSet, subscriptionTable, ...mode });
}

/** Server-side assignment: POP consumers share all queues, and others get them round robin. */
export function* queryAssignment({ body, caller }: Exchange): Task<Outgoing> {
  const request = Fields.parse(body);
  const group = groupName(request.text('consumerGroup'));
  caller.require('read', 'group', group);
  const topic = yield* caller.topic(topicName(request.text('topic')), 'read');
  const assign = (mode: string, ids: number[]): Outgoing =>
    jsonResponse({
      messageQueueAssignments: ids.map((queueId) => ({ messageQueue: messageQueue(topic.name, queueId), mode })),
    });
  const queueIds = Array.from({ length: topicConfig(caller, topic).readQueueNums }, (_, index) => index);
  if (request.text('messageModel', '') === 'BROADCASTING') return assign('PULL', queueIds);
  if (groupConfig(caller, group).popTopics.includes(topic.name)) return assign('POP', [-1]);
  const clients = pullersOf(yield* askRegistry(caller.session, { type: 'list', roster: `consumer:${group}` })).sort();
  const rank = clients.indexOf(request.text('clientId'));
  return assign(
    'PULL',
    queueIds.filter((queueId) => queueId % clients.length === rank),
  );
}

export function* lockQueues({ body, caller }: Exchange, type: 'lock' | 'unlock'): Task<Outgoing> {
  const request = Fields.parse(body);
  const group = groupName(request.text('consumerGroup'));
  const clientId = checkClientId(request.text('clientId'));
  caller.require('read', 'group', group);
  const queues = new Map<string, object>();
  for (const item of request.objects('mqSet')) {
    const [topic, queueId] = [topicName(item.text('topic')), item.count('queueId')];
    caller.require('read', 'topic', topic);
    queues.set(`${topic} ${queueId}`, messageQueue(topic, queueId));
  }
  const granted = yield* askRegistry(caller.session, {
    type,
    roster: `consumer:${group}`,
    clientId,
    queues: [...queues.keys()],
  });
  return type === 'lock' ? jsonResponse({ lockOKMQSet: granted.map((key) => queues.get(key)) }) : {};
}
