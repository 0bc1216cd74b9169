/** AlterReplicaLogDirs: the broker has one log directory, so the only valid move is a no-op. */

import { CLUSTER } from '../../../model/access/access.ts';
import type { Result } from '../../../model/faults.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { alterReplicaLogDirs } from '../calls/alter-replica-log-dirs.ts';
import { type ErrorCode, errorOf, errors } from '../faults.ts';
import { lookUp } from '../look-up.ts';
import { service } from '../service.ts';

export const serveAlterReplicaLogDirs = service(alterReplicaLogDirs, function* ({ dirs }, { broker, access }) {
  // Target directory by topic and partition. As in Kafka, the last entry of a repeated partition wins.
  const targets = new Map<string, Map<number, string>>();
  for (const { path, topics } of dirs)
    for (const { name, partitions } of topics) {
      const paths = targets.get(name) ?? new Map<number, string>();
      targets.set(name, paths);
      for (const partition of partitions) paths.set(partition, path);
    }
  const found = yield* lookUp([...targets], ([name]) => name);
  const denied = access.authorize('alter', CLUSTER) && errors.CLUSTER_AUTHORIZATION_FAILED;
  const results = found.map(([[topicName, paths], topic]) => ({
    topicName,
    partitions: [...paths].map(([partitionIndex, path]) => ({
      partitionIndex,
      errorCode: denied ?? (path === broker.logDir ? checkReplica(topic, partitionIndex) : errors.LOG_DIR_NOT_FOUND),
    })),
  }));
  return { results };
});

function checkReplica(topic: Result<Topic>, partition: number): ErrorCode {
  if (!topic.ok && topic.fault.code !== 'UNKNOWN_TOPIC') return errorOf(topic.fault.code);
  return topic.ok && topic.value.partitions[partition] !== undefined ? errors.NONE : errors.REPLICA_NOT_AVAILABLE;
}
