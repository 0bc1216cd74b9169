/** Builds a group's description from its state and from the partition queries needed for lag. */
import type { ClassicGroup } from '../../src/core/group/classic/classic-group.ts';
import {
  classicMembersOf,
  committedAt,
  lagOf,
  type Measured,
  membersOf,
  placesOf,
  stateOf,
} from '../../src/core/group/describe.ts';
import type { Group } from '../../src/core/group/group.ts';
import { fromTopicPartitions, type PartitionKey, partitionKey } from '../../src/core/group/partition-sets.ts';
import type { Lag } from '../../src/model/groups/group.ts';
import { id } from '../../src/model/ids.ts';
import { isStateTopic } from '../../src/model/mirror/link.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { PartitionQuery, QueryResponses } from './partition-queries.ts';
import type { GroupTopics } from './topics.ts';

type Popped = NonNullable<RequestOf<'describeGroup'>['popped']>;
type Row = Omit<ReplyOf<'describeGroup'>['partitions'][number], 'begin' | 'end' | 'lag'>;

/** Captures the group's state immediately; `reply` adds the partitions' responses later. */
export function describeGroup(
  group: Group,
  classicGroup: ClassicGroup | undefined,
  topics: GroupTopics,
  popped: Popped = [],
  userOf: (member: string) => string | undefined = () => undefined,
) {
  const state = present(group, classicGroup, topics);
  const members = state.members.map((report) => {
    const user = userOf(report.member);
    return user === undefined ? report : { ...report, user };
  });
  const head = { call: 'describeGroup', group: group.name, ...state, members } as const;
  const owners = new Map<PartitionKey, string>();
  for (const { member, owned } of head.members) for (const key of fromTopicPartitions(owned)) owners.set(key, member);
  const starts = popStarts(popped, topics);
  const rows: Row[] = [];
  const queries: PartitionQuery[] = [];
  for (const { topic, partition, key } of placesOf(group, [...owners.keys(), ...starts.keys()])) {
    const partitionId = topics.partition(topic, partition);
    const topicName = topics.byId(topic)?.name;
    // Skip a topic that was just deleted, and the hidden replacement that a mirror keeps for a topic.
    if (partitionId === undefined || topicName === undefined || isStateTopic(topicName)) continue;
    const committed = Math.max(committedAt(group, key), starts.get(key) ?? -1);
    const stored = group.offsets.get(key);
    const moved = stored?.offset === committed && { movedAt: Math.max(0, Math.floor(stored.movedAt ?? stored.at)) };
    rows.push({ topic, partition, topicName, committed, ...moved, member: owners.get(key) ?? '' });
    const offset = id<never>(Math.max(0, committed));
    queries.push({ partition: partitionId, ask: { type: 'measure', offset } });
  }
  /** @param now Unix time in ms. */
  const reply = (responses: QueryResponses, now: number): ReplyOf<'describeGroup'> => ({
    ...head,
    partitions: rows.map((row, index) => ({ ...row, ...measures(row.committed, responses[index] ?? null, now) })),
  });
  return { questions: queries, reply };
}

/** A POP group reads all partitions of its topics, but gets a queue for one only when it first pops there. */
function popStarts(popped: Popped, topics: GroupTopics): Map<PartitionKey, number> {
  const starts = new Map<PartitionKey, number>();
  for (const topic of new Set(popped.map((one) => one.topic)))
    for (let index = 0; index < (topics.byId(topic)?.partitions ?? 0); index++)
      starts.set(partitionKey(topic, index), 0);
  for (const { topic, partition, start } of popped) starts.set(partitionKey(topic, partition), start);
  return starts;
}

function present(
  group: Group,
  classicGroup: ClassicGroup | undefined,
  topics: GroupTopics,
): Pick<ReplyOf<'describeGroup'>, 'state' | 'epoch' | 'assignor' | 'members'> {
  if (classicGroup === undefined || classicGroup.members.size === 0)
    return { state: stateOf(group), epoch: group.epoch, assignor: group.assignor, members: membersOf(group) };
  const { phase: state, generation: epoch, protocol: assignor } = classicGroup;
  return { state, epoch, assignor, members: classicMembersOf(classicGroup, topics) };
}

/** `begin` and `end` are -1 if the partition did not respond in time. */
function measures(
  committed: number,
  response: QueryResponses[number],
  now: number,
): { readonly begin: number; readonly end: number; readonly lag: Lag } {
  const measured: Measured | null = response?.type === 'measured' ? response : null;
  return { begin: measured?.begin ?? -1, end: measured?.end ?? -1, lag: lagOf(committed, measured, now) };
}
