/** Nodes that advertise one address must look like one broker, whichever of them a connection reaches. */
import test from 'ava';
import { scopeOf } from '../../../../src/protocols/kafka/config/default-configs.ts';
import { errors } from '../../../../src/protocols/kafka/faults.ts';
import { apiVersionsOf } from '../../../../src/protocols/kafka/serve/api-versions.ts';
import type { Broker, Peer } from '../../../../src/protocols/kafka/service.ts';
import { brokerFor, controllerOf, listedBrokers } from '../../../../src/protocols/kafka/topology.ts';

const SHARED = { host: 'broker.test', port: 9092 };
/** Node 1 has an address of its own, and node 2 is down. */
const members = [1, 2, 3, 4].map((id) => ({
  id,
  alive: id !== 2,
  rack: `rack-${id}`,
  endpoints: { kafka: id === 1 ? { ...SHARED, port: 9093 } : SHARED },
}));
const cluster = { members, nodes: new Map(members.map((member) => [member.id, member])), info: { controller: 4 } };

function brokerAt(node: number): Broker {
  const metadata = { cluster, outage: null, wasJustLost: () => false };
  return { node, cluster: 'c', topology: { metadata, listener: 'kafka', relays: node !== 1 } } as unknown as Broker;
}

function expecting(node: number, clusterId: string, nodeId: number): unknown {
  const request = { clientSoftwareName: 'test', clientSoftwareVersion: '1', clusterId, nodeId };
  const { value } = apiVersionsOf(() => [])
    .serve(request, { broker: brokerAt(node) } as Peer, 5)
    .next([]);
  return (value as { errorCode: number }).errorCode;
}

test('every node at the address presents the same broker, leader and controller', (t) => {
  for (const broker of [3, 4].map(brokerAt)) {
    t.deepEqual(listedBrokers(broker), [{ nodeId: 2, ...SHARED, rack: 'rack-2', isFenced: false }]);
    t.deepEqual([brokerFor(broker, 1), brokerFor(broker, 4), controllerOf(broker)], [2, 2, 2]);
  }
  t.deepEqual(
    listedBrokers(brokerAt(1)).map(({ nodeId }) => nodeId),
    [1, 3, 4],
  );
});

test('a node that forwards accepts the id of any node of its cluster, and another node only its own', (t) => {
  for (const id of [1, 2, 3, 4]) {
    t.is(expecting(3, 'c', id), errors.NONE);
    t.true(scopeOf(String(id), brokerAt(3)).ok);
  }
  for (const [node, clusterId, id] of [
    [3, 'c', 5],
    [3, 'other', 3],
    [1, 'c', 3],
  ] as const)
    t.is(expecting(node, clusterId, id), errors.REBOOTSTRAP_REQUIRED);
  for (const name of ['5', '02', ' 2', 'x']) t.false(scopeOf(name, brokerAt(3)).ok, name);
  t.false(scopeOf('3', brokerAt(1)).ok);
});
