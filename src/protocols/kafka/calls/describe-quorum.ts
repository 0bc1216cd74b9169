/** DescribeQuorum: reports the metadata quorum's leader, voters and their offsets. */
import { call, type RequestOf, type ResponseOf } from '../codec/call.ts';
import { NO_UUID } from '../codec/reader.ts';
import { array, int16, int32, int64, message, nullable, since, string, uint16, uuid } from '../codec/schema.ts';

const replicas = array({
  replicaId: int32,
  replicaDirectoryId: since(2, uuid, NO_UUID),
  logEndOffset: int64,
  lastFetchTimestamp: since(1, int64, -1),
  lastCaughtUpTimestamp: since(1, int64, -1),
});

export const describeQuorum = call({
  key: 55,
  name: 'DescribeQuorum',
  versions: [0, 2],
  flexible: 0,
  request: {
    topics: array({ topicName: string, partitions: array({ partitionIndex: int32 }) }),
  },
  response: {
    errorCode: int16,
    errorMessage: since(2, nullable(message), null),
    topics: array({
      topicName: string,
      partitions: array({
        partitionIndex: int32,
        errorCode: int16,
        errorMessage: since(2, nullable(message), null),
        leaderId: int32,
        leaderEpoch: int32,
        highWatermark: int64,
        currentVoters: replicas,
        observers: replicas,
      }),
    }),
    nodes: since(2, array({ nodeId: int32, listeners: array({ name: string, host: string, port: uint16 }) }), []),
  },
});
export type DescribeQuorumRequest = RequestOf<typeof describeQuorum>;
export type DescribeQuorumResponse = ResponseOf<typeof describeQuorum>;
