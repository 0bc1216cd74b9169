/** DescribeGroups: describes classic groups. Any other group is reported as Dead, with an error from version 6. */
import type { Result } from '../../../model/faults.ts';
import type { ClassicReport, ClassicState, InspectGroupReply } from '../../../requests/classic.ts';
import { operationsOn } from '../acls.ts';
import { type DescribeGroupsResponse, describeGroups } from '../calls/describe-groups.ts';
import { NO_OPERATIONS } from '../codec/call.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { resultOf } from '../handler-steps.ts';
import { service } from '../service.ts';

/** First version that returns GROUP_ID_NOT_FOUND. */
const NOT_FOUND_SINCE = 6;

export const CLASSIC_STATES: Readonly<Record<ClassicState, string>> = {
  preparing: 'PreparingRebalance',
  completing: 'CompletingRebalance',
  stable: 'Stable',
  empty: 'Empty',
};

type ResponseEntry = DescribeGroupsResponse['groups'][number];

export const serveDescribeGroups = service(describeGroups, function* (request, peer, version) {
  const { groups, includeAuthorizedOperations } = request;
  const replies = groups.length === 0 ? [] : yield groups.map((group) => ({ call: 'inspectGroup', group }));
  return {
    groups: groups.map((group, index) => {
      const described = response(group, resultOf<'inspectGroup'>('inspectGroup', replies[index]), version);
      const authorizedOperations = includeAuthorizedOperations
        ? operationsOn(peer.access, 'group', group)
        : NO_OPERATIONS;
      return described.errorCode === errors.NONE ? { ...described, authorizedOperations } : described;
    }),
  };
});

function response(group: string, found: Result<InspectGroupReply>, version: number): ResponseEntry {
  if (found.ok && found.value.report.kind === 'classic') return described(group, found.value.report);
  if (found.ok || found.fault.code === 'UNKNOWN_GROUP') {
    const cause = found.ok ? `${group} is not a classic group` : found.fault.message;
    return version >= NOT_FOUND_SINCE ? dead(group, errors.GROUP_ID_NOT_FOUND, cause) : dead(group, errors.NONE, null);
  }
  return dead(group, coordinatorErrorOf(found.fault.code), found.fault.message);
}

function dead(groupId: string, errorCode: number, errorMessage: string | null): ResponseEntry {
  return { errorCode, errorMessage, groupId, groupState: 'Dead', protocolType: '', protocolData: '', members: [] };
}

function described(groupId: string, { state, protocolType, protocol, members }: ClassicReport): ResponseEntry {
  return {
    errorCode: errors.NONE,
    groupId,
    groupState: CLASSIC_STATES[state],
    protocolType,
    protocolData: protocol,
    members: members.map((each) => ({
      memberId: each.member,
      groupInstanceId: each.instance ?? null,
      clientId: each.client,
      clientHost: `/${each.host}`,
      memberMetadata: each.metadata,
      memberAssignment: each.assignment,
    })),
  };
}
