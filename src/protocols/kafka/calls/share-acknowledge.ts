/** ShareAcknowledge: acknowledges records (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import {
  array,
  arrayOf,
  boolean,
  int8,
  int32,
  int64,
  nullable,
  or,
  since,
  string,
  struct,
  uuid,
} from '../codec/schema.ts';

export const shareAcknowledge = call({
  key: 79,
  name: 'ShareAcknowledge',
  versions: [1, 2],
  flexible: 1,
  request: {
    groupId: nullable(string),
    memberId: nullable(string),
    shareSessionEpoch: int32,
    isRenewAck: since(2, boolean),
    topics: array({
      topicId: uuid,
      partitions: array({
        partitionIndex: int32,
        acknowledgementBatches: array({ firstOffset: int64, lastOffset: int64, acknowledgeTypes: arrayOf(int8) }),
      }),
    }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    ...ERROR_FIELDS,
    acquisitionLockTimeoutMs: since(2, int32),
    responses: array({
      topicId: uuid,
      partitions: array({
        partitionIndex: int32,
        ...ERROR_FIELDS,
        currentLeader: or(struct({ leaderId: int32, leaderEpoch: int32 }), { leaderId: -1, leaderEpoch: -1 }),
      }),
    }),
    nodeEndpoints: or(array({ nodeId: int32, host: string, port: int32, rack: nullable(string) }), []),
  },
});
