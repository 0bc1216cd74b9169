/**
 * ElectLeaders: returns partitions to their preferred leaders, together with the rest of their partition groups. An
 * unclean election would risk the data of a whole group, so it is left to `callboard cluster recover`.
 */

import { CLUSTER } from '../../../model/access/access.ts';
import { ok, type Result } from '../../../model/faults.ts';
import { NO_NODE } from '../../../model/metadata/replicas.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { errorFields, NO_ERROR } from '../acls.ts';
import { electLeaders } from '../calls/elect-leaders.ts';
import { controllerErrorOf, errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import { type Broker, service } from '../service.ts';
import { placementOf } from '../topology.ts';

const PREFERRED = 0;
const UNCLEAN = 1;

export const serveElectLeaders = service(
  electLeaders,
  function* ({ electionType, topicPartitions }, { broker, access }) {
    const denied = access.authorize('alter', CLUSTER);
    if (denied !== null) return { ...errorFields(denied), replicaElectionResults: [] };
    const listed = topicPartitions === null ? yield* ask<'topics'>({ call: 'topics' }) : ok({ topics: [] });
    if (!listed.ok) return { errorCode: controllerErrorOf(listed.fault.code), replicaElectionResults: [] };
    const wanted =
      topicPartitions ??
      listed.value.topics.map(({ name, partitions }) => ({ topic: name, partitions: [...partitions.keys()] }));
    const names = [...new Set(wanted.map(({ topic }) => topic))];
    const topics = new Map(yield* lookUp(names, (name) => name));
    const results = wanted.map(({ topic, partitions }) => ({
      topic,
      partitionResult: partitions.map((partition) => check(broker, electionType, topics.get(topic), partition)),
    }));

    const needed = results.flatMap(({ topic, partitionResult }) =>
      partitionResult
        .filter(({ errorCode }) => errorCode === errors.PREFERRED_LEADER_NOT_AVAILABLE)
        .map((entry) => ({ entry, topic: topics.get(topic) })),
    );
    const partitions = needed.flatMap(({ entry, topic }) =>
      topic?.ok ? (topic.value.partitions[entry.partitionId] ?? []) : [],
    );
    if (partitions.length > 0) {
      const changed = yield* ask<'changeCluster'>({
        call: 'changeCluster',
        change: { kind: 'preferLeaders', partitions },
      });
      for (const { entry, topic } of needed) {
        const after = check(broker, electionType, changed.ok ? topic : changed, entry.partitionId);
        Object.assign(entry, after.errorCode === errors.ELECTION_NOT_NEEDED ? NO_ERROR : after);
      }
    }

    const errorCode = electionType === PREFERRED || electionType === UNCLEAN ? errors.NONE : errors.INVALID_REQUEST;
    if (topicPartitions !== null) return { errorCode, replicaElectionResults: results };
    // A request for all partitions lists only those that needed an election.
    for (const result of results)
      result.partitionResult = result.partitionResult.filter(
        (entry) => errorCode === errors.NONE && entry.errorCode !== errors.ELECTION_NOT_NEEDED,
      );
    return { errorCode, replicaElectionResults: results.filter(({ partitionResult }) => partitionResult.length > 0) };
  },
);

/** The response for a partition whose leader stays as it is now. */
function check(broker: Broker, type: number, topic: Result<Topic> | undefined, partitionId: number) {
  const entry = (errorCode: number, errorMessage: string | null) => ({ partitionId, errorCode, errorMessage });
  if (type !== PREFERRED && type !== UNCLEAN)
    return entry(errors.INVALID_REQUEST, `ElectionType must be 0 or 1, got ${type}`);
  if (topic === undefined) return entry(errors.UNKNOWN_SERVER_ERROR, null);
  if (!topic.ok) return entry(controllerErrorOf(topic.fault.code), topic.fault.message);
  const { name, partitions } = topic.value;
  if (partitions[partitionId] === undefined)
    return entry(errors.UNKNOWN_TOPIC_OR_PARTITION, `${name} has ${partitions.length} partitions`);
  const { leader, replicas, group } = placementOf(broker, topic.value, partitionId);
  if (type === PREFERRED && leader !== replicas[0])
    return entry(errors.PREFERRED_LEADER_NOT_AVAILABLE, `broker ${replicas[0]} is not an active, in-sync replica`);
  if (leader === NO_NODE)
    return entry(
      errors.ELIGIBLE_LEADERS_NOT_AVAILABLE,
      `to accept data loss, run "callboard cluster recover --group ${group}"`,
    );
  return entry(errors.ELECTION_NOT_NEEDED, `broker ${leader} is already the leader`);
}
