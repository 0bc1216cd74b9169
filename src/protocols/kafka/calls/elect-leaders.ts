/** ElectLeaders: triggers preferred or unclean leader elections. */
import { call } from '../codec/call.ts';
import { array, arrayOf, int8, int16, int32, message, nullable, or, since, string } from '../codec/schema.ts';

export const electLeaders = call({
  key: 43,
  name: 'ElectLeaders',
  versions: [0, 2],
  flexible: 2,
  request: {
    electionType: since(1, int8, 0),
    topicPartitions: nullable(array({ topic: string, partitions: arrayOf(int32) })),
    timeoutMs: int32,
  },
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: since(1, int16, 0),
    replicaElectionResults: array({
      topic: string,
      partitionResult: array({ partitionId: int32, errorCode: int16, errorMessage: nullable(message) }),
    }),
  },
});
