/** Reads back, through the Kafka API, what recording/populate.ts stored. */

import { consumerGroupDescribe } from '../../src/protocols/kafka/calls/consumer-group-describe.ts';
import { describeClientQuotas } from '../../src/protocols/kafka/calls/describe-client-quotas.ts';
import { describeGroups } from '../../src/protocols/kafka/calls/describe-groups.ts';
import { metadata } from '../../src/protocols/kafka/calls/metadata.ts';
import { offsetFetch } from '../../src/protocols/kafka/calls/offset-fetch.ts';
import { append, batch, fetched } from '../clients/kafka/asking.ts';
import { resources, told } from '../clients/kafka/config-asking.ts';
import { open, read } from '../clients/kafka/transaction-asking.ts';
import { Wire } from '../clients/kafka/wire.ts';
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
      metadata: await wire.ask(metadata, 12, { topics: null }),
      classicGroup: await wire.ask(describeGroups, 5, { groups: ['classic'] }),
      consumerGroup: await wire.ask(consumerGroupDescribe, 1, {
        groupIds: ['consumer'],
        includeAuthorizedOperations: false,
      }),
      offsets: await wire.ask(offsetFetch, 9, { groups }),
      orders: await records('orders', 1),
      compacted: await records('compacted', 0),
      transactions: await read(wire, 'payments', 1),
      topicConfigs: await told(wire, resources.TOPIC, 'compacted', ['cleanup.policy', 'segment.ms', 'retention.ms']),
      groupConfigs: await told(wire, resources.GROUP, 'consumer'),
      clusterConfigs: await told(wire, resources.NODE, ''),
      quotas: await wire.ask(describeClientQuotas, 1, { components: [], strict: false }),
      nextAppend: await append(wire, 'payments', batch()),
    };
    return toJson(data, ['port']);
  } finally {
    wire.end();
  }
}
