/**
 * ConsumerGroupDescribe (KIP-848): describes groups with server-side assignment, including groups of native clients.
 */
import type { Result } from '../../../model/faults.ts';
import type { ConsumerReport, InspectedPartitions } from '../../../model/groups/group.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { type ConsumerGroupDescribeResponse, consumerGroupDescribe } from '../calls/consumer-group-describe.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { type Peer, service } from '../service.ts';
import { inspectGroups } from './describe-groups.ts';

export const CONSUMER_STATES: Readonly<Record<ConsumerReport['state'], string>> = {
  empty: 'Empty',
  assigning: 'Assigning',
  reconciling: 'Reconciling',
  stable: 'Stable',
};

/** Values of the MemberType field. */
const CLASSIC_MEMBER = 0;
const CONSUMER_MEMBER = 1;

type ResponseEntry = ConsumerGroupDescribeResponse['groups'][number];
type MemberResponse = ResponseEntry['members'][number];

export const serveConsumerGroupDescribe = service(consumerGroupDescribe, function* (request, peer) {
  const describe = (group: string, found: Result<ReplyOf<'inspectGroup'>>) => response(group, found, peer);
  return { groups: yield* inspectGroups(request.groupIds, request.includeAuthorizedOperations, peer, describe) };
});

function response(groupId: string, found: Result<ReplyOf<'inspectGroup'>>, peer: Peer): ResponseEntry {
  if (groupId === '') return refused(groupId, errors.INVALID_GROUP_ID, 'GroupId must not be empty');
  if (!found.ok) return refused(groupId, coordinatorErrorOf(found.fault.code), found.fault.message);
  const { report } = found.value;
  if (report.kind !== 'consumer') return refused(groupId, errors.GROUP_ID_NOT_FOUND, `${groupId} is a classic group`);
  return {
    errorCode: errors.NONE,
    groupId,
    groupState: CONSUMER_STATES[report.state],
    groupEpoch: report.epoch,
    assignmentEpoch: report.targetEpoch,
    assignorName: report.assignor === 'sticky' ? 'uniform' : report.assignor,
    members: report.members.map((member) => memberOf(member, peer)),
  };
}

function refused(groupId: string, errorCode: number, errorMessage: string): ResponseEntry {
  const nothing = { groupState: '', groupEpoch: 0, assignmentEpoch: 0, assignorName: '', members: [] };
  return { errorCode, errorMessage, groupId, ...nothing };
}

function memberOf(member: ConsumerReport['members'][number], peer: Peer): MemberResponse {
  return {
    memberId: member.member,
    instanceId: member.instance ?? null,
    rackId: member.rack ?? null,
    memberEpoch: member.epoch,
    clientId: member.client,
    clientHost: `/${member.host}`,
    subscribedTopicNames: member.topics,
    subscribedTopicRegex: member.pattern ?? null,
    assignment: toAssignment(member.owned, peer),
    targetAssignment: toAssignment(member.target, peer),
    memberType: member.classic ? CLASSIC_MEMBER : CONSUMER_MEMBER,
  };
}

export const toAssignment = (assigned: readonly InspectedPartitions[], { topics }: Peer) => ({
  topicPartitions: assigned.map(({ topic, name, partitions }) => ({
    topicId: topics.ids.uuidOf(topic),
    topicName: name,
    partitions,
  })),
});
