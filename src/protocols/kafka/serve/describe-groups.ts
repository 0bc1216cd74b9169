/** DescribeGroups: describes classic groups. Any other group is reported as Dead, with an error from version 6. */
import type { Result } from '../../../model/faults.ts';
import type { ClassicReport, Phase as ClassicState } from '../../../model/groups/group.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { operationsOn } from '../acls.ts';
import { type DescribeGroupsResponse, describeGroups } from '../calls/describe-groups.ts';
import { NO_OPERATIONS } from '../codec/call.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { askEach, type HandlerSteps } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';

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
  const describe = (group: string, found: Result<ReplyOf<'inspectGroup'>>) => response(group, found, version);
  return { groups: yield* inspectGroups(request.groups, request.includeAuthorizedOperations, peer, describe) };
});

/** Returns a response entry for each group. An entry without an error also gets the authorized operations. */
export function* inspectGroups<Entry extends { readonly errorCode: number }>(
  groups: readonly string[],
  withOperations: boolean,
  { access }: Peer,
  describe: (group: string, found: Result<ReplyOf<'inspectGroup'>>) => Entry,
): HandlerSteps<Entry[]> {
  const inspected = yield* askEach(groups, (group) => ({ call: 'inspectGroup', group }));
  return inspected.map(([group, found]) => {
    const entry = describe(group, found);
    const authorizedOperations = withOperations ? operationsOn(access, 'group', group) : NO_OPERATIONS;
    return entry.errorCode === errors.NONE ? { ...entry, authorizedOperations } : entry;
  });
}

function response(group: string, found: Result<ReplyOf<'inspectGroup'>>, version: number): ResponseEntry {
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
