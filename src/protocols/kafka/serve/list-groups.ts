/** ListGroups: lists classic, consumer and share groups, including groups of native clients. */

import type { Fault } from '../../../model/faults.ts';
import type { GroupState } from '../../../model/groups/group.ts';
import { listGroups } from '../calls/list-groups.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { uniqueBy } from '../repeated-names.ts';
import { service } from '../service.ts';
import { listShareGroups } from '../share/membership.ts';
import { CONSUMER_STATES } from './consumer-group-describe.ts';
import { CLASSIC_STATES } from './describe-groups.ts';

const STATES: Readonly<Record<GroupState, string>> = { ...CONSUMER_STATES, ...CLASSIC_STATES };

/** The Java admin client does not retry NOT_COORDINATOR here, since the request goes to every broker. */
const refused = ({ code }: Fault) => ({
  errorCode: code === 'NOT_LEADER' ? errors.COORDINATOR_LOAD_IN_PROGRESS : coordinatorErrorOf(code),
  groups: [],
});

export const serveListGroups = service(listGroups, function* (request, { broker }) {
  const listed = yield* ask<'groups'>({ call: 'groups' });
  if (!listed.ok) return refused(listed.fault);
  const states = new Set(request.statesFilter.map((state) => state.toLowerCase()));
  const types = new Set(request.typesFilter.map((type) => type.toLowerCase()));
  const shared = yield* listShareGroups(broker);
  if (!shared.ok) return refused(shared.fault);
  const others = listed.value.groups.map(({ group, state, kind, protocolType }) => ({
    groupId: group,
    // Kafka's tools list only groups of this type as consumer groups.
    protocolType: protocolType === 'rocketmq' ? 'consumer' : protocolType,
    groupState: STATES[state],
    groupType: kind,
  }));
  const matching = [...others, ...shared.value].filter(
    ({ groupState, groupType }) =>
      (states.size === 0 || states.has(groupState.toLowerCase())) && (types.size === 0 || types.has(groupType)),
  );
  // A native queue may have the name of a consumer group.
  return { errorCode: errors.NONE, groups: uniqueBy(matching, ({ groupId }) => groupId) };
});
