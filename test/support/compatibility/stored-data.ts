/** Reads back, through the Kafka API, what recording/populate.ts stored. */

import { consumerGroupDescribe } from '../../../src/protocols/kafka/calls/consumer-group-describe.ts';
import { describeClientQuotas } from '../../../src/protocols/kafka/calls/describe-client-quotas.ts';
import { describeGroups } from '../../../src/protocols/kafka/calls/describe-groups.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { configValues, resources } from '../kafka/config-requests.ts';
import { append, batch, fetched } from '../kafka/requests.ts';
import { open, read } from '../kafka/transaction-requests.ts';
import { Wire } from '../kafka/wire.ts';
import { toJson } from './compare.ts';

export async function readStoredData(kafkaPort: number): Promise<unknown> {
  const wire = await Wire.connect(kafkaPort);
  const records = async (topic: string, fetchOffset: number) =>
    (await fetched(wire, topic, [{ partition: 0, fetchOffset }], { maxWaitMs: 30_000 })).parts;
  try {
    // Abort the transaction that was open at the kill, so that the result is the same before and after its timeout.
    const { producerId } = await open(wire, 'unfinished');
    const groups = ['classic', 'consumer', 'billing'].map((groupId) => ({ groupId, topics: null }));
    const data = {
      producerId,
      metadata: await wire.request(metadata, 12, { topics: null }),
      classicGroup: await wire.request(describeGroups, 5, { groups: ['classic'] }),
      consumerGroup: await wire.request(consumerGroupDescribe, 1, {
        groupIds: ['consumer'],
        includeAuthorizedOperations: false,
      }),
      offsets: await wire.request(offsetFetch, 9, { groups }),
      orders: await records('orders', 1),
      compacted: await records('compacted', 0),
      transactions: await read(wire, 'payments', 1),
      topicConfigs: await configValues(wire, resources.TOPIC, 'compacted', [
        'cleanup.policy',
        'segment.ms',
        'retention.ms',
      ]),
      groupConfigs: await configValues(wire, resources.GROUP, 'consumer'),
      clusterConfigs: await configValues(wire, resources.NODE, ''),
      quotas: await wire.request(describeClientQuotas, 1, { components: [], strict: false }),
      nextAppend: await append(wire, 'payments', batch()),
    };
    return toJson(data, ['port']);
  } finally {
    wire.end();
  }
}
