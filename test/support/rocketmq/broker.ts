/** Helpers for the tests with remoting requests and rocketmq-client-nodejs. */
import test from 'ava';
import type { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { portOf, Remoting } from '../rocketmq-wire.ts';
import { startNode } from '../start.ts';

export const grpcPort = await freePorts();
export const node = await startNode({
  engine: 'memory',
  'rocketmq.port': 0,
  'rocketmq.grpcPort': grpcPort,
  'rocketmq.delayLevels': '10ms',
  'rocketmq.bodyBytesMax': 65_536,
  'scheduler.checkAfterMs': 1_000,
  'scheduler.checkIntervalMs': 1_000,
  'topics.partitions': 1,
});
export const open = () => Remoting.open(portOf(node));
export const wire = await open();
export const native = await connect({ server: `127.0.0.1:${node.native.port}` });
export const clients: (Producer | SimpleConsumer)[] = [];

test.after.always(async () => {
  await Promise.all([native.close(), ...clients.map((client) => client.shutdown())]);
  await node.stop();
});
