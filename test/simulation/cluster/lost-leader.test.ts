/** Kafka Metadata responses during a leader failover, in simulated time. */
import test from 'ava';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import type { Broker } from '../../../src/protocols/kafka/service.ts';
import { describePartition, listedBrokers } from '../../../src/protocols/kafka/topology.ts';
import { Scenario } from '../../support/replication/scenario.ts';

function metadataOnNode3(scenario: Scenario) {
  const broker = { node: 3, topology: { metadata: scenario.node(3).metadata, listener: 'native' } } as Broker;
  const topic: Partial<Topic> = { partitions: [scenario.partition] };
  const { leaderId, errorCode } = describePartition(broker, topic as Topic, 0);
  const brokers = listedBrokers(broker).map(({ nodeId }) => nodeId);
  return { leaderId, errorCode, brokers: brokers.sort() };
}

test('a failed broker stays listed for a moment after its successor is named', (t) => {
  const scenario = new Scenario();
  scenario.node(1).crash('process');
  scenario.until(() => metadataOnNode3(scenario).leaderId === 2);
  t.deepEqual(metadataOnNode3(scenario).brokers, [1, 2, 3]);
  scenario.wait(2_000);
  t.deepEqual(metadataOnNode3(scenario).brokers, [2, 3]);
});

test('a node that loses its link to the leader reports none, but only briefly', (t) => {
  const scenario = new Scenario();
  scenario.isolate(3);
  scenario.wait(1_500);
  t.like(metadataOnNode3(scenario), { leaderId: -1, errorCode: errors.LEADER_NOT_AVAILABLE });
  scenario.wait(2_000);
  t.like(metadataOnNode3(scenario), { leaderId: 1, errorCode: errors.NONE });
});
