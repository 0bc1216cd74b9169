/** The nodes that third-party clients run against: one standalone node, or a cluster. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Settings } from '../../../src/settings/settings.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { shardsOr } from '../../support/shards.ts';
import { withSlots } from '../../support/slots.ts';
import { startCluster } from '../../support/start.ts';
import { addBystanders } from './bystanders.ts';

/** Settings of every node, or of the node with the given id. A `*.port` of 0 becomes a free port. */
export type NodeSettings = Partial<Settings> | ((node: number) => Partial<Settings>);
type PortSetting = keyof Settings & (`${string}.port` | `${string}Port`);

export class Deployment {
  readonly nodes: readonly TestNode[];
  readonly stop: () => Promise<void>;
  #crashes = 0;

  constructor(nodes: readonly TestNode[], stop: () => Promise<void>) {
    this.nodes = nodes;
    this.stop = stop;
  }

  /** Addresses for the Callboard client. */
  get servers(): string[] {
    return this.nodes.map(({ server }) => server);
  }

  /** Kafka's `bootstrap.servers`. */
  get kafka(): string {
    return this.nodes.map(({ broker }) => broker).join();
  }

  /** The port of a listener on each node. */
  ports(setting: PortSetting): number[] {
    return this.nodes.map(({ settings }) => settings[setting] as number);
  }

  /** Kills a node and waits until it is ready again. The default is the next node in turn. */
  async crash(node = this.nodes[this.#crashes++ % this.nodes.length] as TestNode): Promise<void> {
    await node.kill();
    await node.start();
    await node.ready();
  }
}

/**
 * Starts `count` nodes, and adds the state of other protocols that a shared installation has. With `auth.enabled`, that
 * needs `admin.password`, and the native, Kafka, MQTT, AMQP and admin listeners without TLS.
 */
export async function deploy(count: number, settings: NodeSettings = {}): Promise<Deployment> {
  const settingsOf = (node: number): Partial<Settings> => ({
    shards: shardsOr(count === 1 ? 2 : 1),
    'mqtt.port': 0,
    'amqp.port': 0,
    ...(typeof settings === 'function' ? settings(node) : settings),
  });
  const deployment = await (count === 1 ? withSlots(1, () => standalone(settingsOf(1))) : clustered(count, settingsOf));
  try {
    await addBystanders(deployment.nodes);
    return deployment;
  } catch (error) {
    await deployment.stop();
    throw error;
  }
}

async function clustered(nodes: number, settings: NodeSettings): Promise<Deployment> {
  const cluster = await startCluster({ nodes, settings });
  return new Deployment(cluster.nodes, () => cluster.stop());
}

async function standalone(given: Partial<Settings>): Promise<Deployment> {
  const data = await mkdtemp(join(tmpdir(), 'callboard-'));
  const settings: Record<string, unknown> = { data, 'native.port': 0, 'kafka.port': 0, 'admin.port': 0, ...given };
  for (const key of Object.keys(settings))
    if (key.endsWith('.port') && settings[key] === 0) settings[key] = await freePorts();
  const node = new TestNode(1, settings);
  await node.start();
  await node.ready();
  return new Deployment([node], () => node.kill().then(() => rm(data, { recursive: true, force: true })));
}
