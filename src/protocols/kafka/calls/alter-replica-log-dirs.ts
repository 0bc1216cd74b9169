/** AlterReplicaLogDirs: moves replicas between a broker's log directories. */
import { call } from '../codec/call.ts';
import { array, arrayOf, int16, int32, or, string } from '../codec/schema.ts';

export const alterReplicaLogDirs = call({
  key: 34,
  name: 'AlterReplicaLogDirs',
  versions: [1, 2],
  flexible: 2,
  request: { dirs: array({ path: string, topics: array({ name: string, partitions: arrayOf(int32) }) }) },
  response: {
    throttleTimeMs: or(int32, 0),
    results: array({ topicName: string, partitions: array({ partitionIndex: int32, errorCode: int16 }) }),
  },
});
