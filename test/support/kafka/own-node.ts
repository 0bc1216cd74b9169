/** Starts one node for a test file: in-process for raw requests, or as a child process for consumer group tests. */
import test from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { TestNode } from '../node.ts';
import { shardsOr } from '../shards.ts';
import { type RunningNode, startNode } from '../start.ts';
import { Wire } from './wire.ts';

interface Ending {
  teardown(run: () => void): void;
}

/** Starts an in-process node, by default with the memory engine. */
export function inProcessNode(settings: Parameters<typeof startNode>[0] = {}) {
  let node: RunningNode;
  test.before(async () => {
    node = await startNode({ engine: 'memory', 'topics.partitions': 2, ...settings });
  });
  test.after.always(() => node?.stop());
  return {
    get node(): RunningNode {
      return node;
    },
    async wire(t: Ending): Promise<Wire> {
      const opened = await Wire.connect(node.kafka?.port ?? 0);
      t.teardown(() => opened.end());
      return opened;
    },
  };
}

/** Partitions per topic in the group tests. */
export const PARTITIONS = 4;
/** Limit on polls, 25 ms apart. Counting polls instead of time tolerates a stalled machine. */
export const POLLS_MAX = 3_000;

/** A KIP-848 rebalance takes several heartbeats, which are 5 s apart by default. */
const FAST_HEARTBEATS = ['--groups-heartbeat-ms=500', '--groups-heartbeat-ms-min=500'];

export function groupTestNode() {
  let node: TestNode;
  let client: Client;
  test.before(async () => {
    const flags = ['--topics-partitions', String(PARTITIONS), '--log-level', 'warn', ...FAST_HEARTBEATS];
    node = await TestNode.start({ shards: shardsOr(2), flags });
    client = await connect({ server: node.server });
  });
  test.after.always(async () => {
    await client?.close();
    await node?.dispose();
  });
  return {
    get node(): TestNode {
      return node;
    },
    get client(): Client {
      return client;
    },
  };
}
