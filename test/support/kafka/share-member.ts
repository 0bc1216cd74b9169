/** A share group member made of raw requests, each of which may use another connection. */
import { shareAcknowledge } from '../../../src/protocols/kafka/calls/share-acknowledge.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import type { Wire } from './wire.ts';

interface Fetching {
  readonly maxWaitMs?: number;
  readonly maxBytes?: number;
  readonly partitions?: readonly number[];
}

export class ShareMember {
  readonly #member: { groupId: string; memberId: string; isRenewAck: boolean };
  readonly #topic: string;
  #topicId = '';

  constructor(groupId: string, topic = groupId) {
    this.#member = { groupId, memberId: 'member', isRenewAck: false };
    this.#topic = topic;
  }

  async heartbeat(wire: Wire, memberEpoch = 0) {
    const request = { ...this.#member, memberEpoch, rackId: null, subscribedTopicNames: [this.#topic] };
    const response = await wire.request(shareGroupHeartbeat, 1, request);
    this.#topicId ||= response?.assignment?.topicPartitions[0]?.topicId ?? '';
    return response;
  }

  /** Returns the acquired ranges of all partitions. */
  async fetch(wire: Wire, shareSessionEpoch: number, { partitions = [0], ...given }: Fetching = {}) {
    const limits = { maxWaitMs: 30_000, minBytes: 1, maxBytes: 1e6, maxRecords: 10, batchSize: 10, ...given };
    const wanted = partitions.map((partitionIndex) => ({ partitionIndex, acknowledgementBatches: [] }));
    const response = await wire.request(shareFetch, 2, {
      ...this.#member,
      ...limits,
      shareSessionEpoch,
      shareAcquireMode: 0,
      topics: [{ topicId: this.#topicId, partitions: wanted }],
      forgottenTopicsData: [],
    });
    return response?.responses[0]?.partitions.flatMap(({ acquiredRecords }) => acquiredRecords);
  }

  /** Gives one acknowledge type to each offset of partition 0, from 0 on. Returns the error code. */
  ack(wire: Wire, shareSessionEpoch: number, ...acknowledgeTypes: number[]) {
    return this.ackFrom(wire, shareSessionEpoch, 0, acknowledgeTypes);
  }

  async ackFrom(wire: Wire, shareSessionEpoch: number, firstOffset: number, acknowledgeTypes: number[]) {
    const batch = { firstOffset, lastOffset: firstOffset + acknowledgeTypes.length - 1, acknowledgeTypes };
    const partitions = [{ partitionIndex: 0, acknowledgementBatches: batch.lastOffset < 0 ? [] : [batch] }];
    const topics = [{ topicId: this.#topicId, partitions }];
    const response = await wire.request(shareAcknowledge, 2, { ...this.#member, shareSessionEpoch, topics });
    return response?.errorCode || response?.responses[0]?.partitions[0]?.errorCode;
  }
}
