/** Three real nodes in different racks, with a client and shorthands for Kafka requests and commands. */

import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { alterPartitionReassignments } from '../../../src/protocols/kafka/calls/alter-partition-reassignments.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { testConsole, testDependencies } from '../console.ts';
import { Wire } from '../kafka/wire.ts';
import { startCluster } from '../start.ts';

export const timeoutMs = 60_000;

/** The client and the Kafka shorthands use node 3, which the tests leave running. */
export async function openCluster() {
  const cluster = await startCluster({
    settings: (node) => ({ 'cluster.rack': `rack-${node}` }),
  });
  const client = await connect({ server: cluster.node(3).server });
  const wire = (node: number) => Wire.connect(cluster.node(node).settings['kafka.port'] as number);

  async function callboard(line: string, expected = 0): Promise<string> {
    const console = testConsole('', { CALLBOARD_SERVER: cluster.servers.join() });
    const deadline = setTimeout(console.interrupt, timeoutMs);
    const code = await cli(line.split(' '), testDependencies(), console);
    clearTimeout(deadline);
    if (code !== expected) throw new Error(`"${line}" exited with ${code}: ${console.err()}`);
    return console.out() + console.err();
  }

  async function createOn(name: string, brokerIds: number[], configs: { name: string; value: string }[] = []) {
    const topics = [
      { name, numPartitions: -1, replicationFactor: -1, assignments: [{ partitionIndex: 0, brokerIds }], configs },
    ];
    return (await (await wire(3)).request(createTopics, 7, { topics, timeoutMs, validateOnly: false }))?.topics[0];
  }

  async function reassign(name: string, replicas: number[] | null) {
    const topics = [{ name, partitions: [{ partitionIndex: 0, replicas }] }];
    return (await (await wire(3)).request(alterPartitionReassignments, 0, { timeoutMs, topics }))?.responses[0]
      ?.partitions[0]?.errorCode;
  }

  async function consume(group: string, topic: string, count: number): Promise<string[]> {
    await using consumer = client.consumer({ group, topics: [topic], from: 'begin' });
    const values: string[] = [];
    for await (const message of consumer) {
      consumer.markProcessed(message);
      if (values.push(String(message.value)) === count) break;
    }
    await consumer.commit();
    return values;
  }

  return {
    cluster,
    client,
    admin: client.admin(),
    wire,
    callboard,
    createOn,
    reassign,
    consume,
    errorsLogged: () => cluster.nodes.flatMap(({ log }) => log.match(/.*"level":"error".*/g) ?? []),
    close: () => client.close({ signal: AbortSignal.timeout(5_000) }).finally(() => cluster.stop()),
  };
}
