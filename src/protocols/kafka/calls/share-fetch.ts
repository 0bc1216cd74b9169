/** ShareFetch: acknowledges and acquires records (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import {
  array,
  arrayOf,
  boolean,
  int8,
  int16,
  int32,
  int64,
  message,
  nullable,
  or,
  records,
  since,
  string,
  struct,
  uuid,
} from '../codec/schema.ts';

export const shareFetch = call({
  key: 78,
  name: 'ShareFetch',
  versions: [1, 2],
  flexible: 1,
  request: {
    groupId: nullable(string),
    memberId: nullable(string),
    shareSessionEpoch: int32,
    maxWaitMs: int32,
    minBytes: int32,
    maxBytes: int32,
    maxRecords: int32,
    batchSize: int32,
    shareAcquireMode: since(2, int8),
    isRenewAck: since(2, boolean),
    topics: array({
      topicId: uuid,
      partitions: array({
        partitionIndex: int32,
        acknowledgementBatches: array({ firstOffset: int64, lastOffset: int64, acknowledgeTypes: arrayOf(int8) }),
      }),
    }),
    forgottenTopicsData: array({ topicId: uuid, partitions: arrayOf(int32) }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    ...ERROR_FIELDS,
    acquisitionLockTimeoutMs: int32,
    responses: array({
      topicId: uuid,
      partitions: array({
        partitionIndex: int32,
        ...ERROR_FIELDS,
        acknowledgeErrorCode: int16,
        acknowledgeErrorMessage: or(nullable(message), null),
        currentLeader: or(struct({ leaderId: int32, leaderEpoch: int32 }), { leaderId: -1, leaderEpoch: -1 }),
        records: records,
        acquiredRecords: array({ firstOffset: int64, lastOffset: int64, deliveryCount: int16 }),
      }),
    }),
    nodeEndpoints: or(array({ nodeId: int32, host: string, port: int32, rack: nullable(string) }), []),
  },
});
