/** Builds the member details for Kafka's DescribeGroups and ConsumerGroupDescribe. */
import type { ClassicReport, ConsumerReport, InspectedMember, InspectedPartitions } from '../../model/groups/group.ts';
import type { ClassicGroup } from './classic/classic-group.ts';
import { NO_BYTES } from './classic/member.ts';
import { stateOf } from './describe.ts';
import { type Group, isClassicMember, type Member } from './group.ts';
import type { Groups, Topics } from './groups.ts';
import { type PartitionKey, toTopicPartitions } from './partition-sets.ts';

/** Returns undefined if the group does not exist. */
export function inspect(groups: Groups, topics: Topics, name: string): ClassicReport | ConsumerReport | undefined {
  const classicGroup = groups.classicGroups.get(name);
  if (classicGroup !== undefined && classicGroup.members.size > 0) return classic(classicGroup);
  const group = groups.get(name);
  if (group === undefined) return undefined;
  if (group.kind === 'consumer') return consumer(group, topics);
  const protocolType = group.generation?.protocolType ?? '';
  return { kind: 'classic', state: 'empty', protocolType, protocol: '', members: [] };
}

function classic(classicGroup: ClassicGroup): ClassicReport {
  const { phase: state, protocolType } = classicGroup;
  const stable = state === 'stable';
  const members = [...classicGroup.members.values()].map((member) => {
    const { id, client, host, assignment, instance } = member;
    // During a rebalance there is no selected protocol, and so no metadata to report.
    const metadata = stable ? (classicGroup.protocolOf(member)?.metadata ?? NO_BYTES) : NO_BYTES;
    const report = { member: id, client, host, metadata, assignment: stable ? assignment : NO_BYTES };
    return instance === null ? report : { ...report, instance };
  });
  return { kind: 'classic', state, protocolType, protocol: stable ? classicGroup.protocol : '', members };
}

function consumer(group: Group, topics: Topics): ConsumerReport {
  const { epoch, assignor } = group;
  const members = [...group.members.values()].map((member) => inspectMember(member, topics));
  return { kind: 'consumer', state: stateOf(group), epoch, targetEpoch: epoch, assignor, members };
}

function inspectMember(member: Member, topics: Topics): InspectedMember {
  const { id, epoch, subscription, assigned, revoking, target } = member;
  const { client, host, instance, rack, pattern } = subscription;
  const owned = inspectPartitions([...assigned, ...revoking], topics);
  return {
    ...{ member: id, client, host, epoch, topics: subscription.topics },
    ...{ owned, target: inspectPartitions(target, topics), classic: isClassicMember(member) },
    ...(instance === null ? {} : { instance }),
    ...(rack === '' ? {} : { rack }),
    ...(pattern === '' ? {} : { pattern }),
  };
}

/** Omits deleted topics, whose partitions are about to be revoked. */
function inspectPartitions(keys: Iterable<PartitionKey>, topics: Topics): InspectedPartitions[] {
  return toTopicPartitions(keys).flatMap(({ topic, partitions }) => {
    const known = topics.byId(topic);
    return known === undefined ? [] : [{ topic, name: known.name, partitions }];
  });
}
