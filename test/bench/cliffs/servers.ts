/** Starts the servers of a workload on free loopback ports. */
import { join } from 'node:path';
import { connect } from '../../../src/client/index.ts';
import { flagName } from '../../../src/settings/settings.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { ServerProcess } from '../server-process.ts';
import { mosquitto } from '../small/servers.ts';
import { type CallboardSpec, type Case, LISTENERS, MOSQUITTO, PASSWORD, type Ports, type Server } from './workload.ts';

export interface Site {
  /** Parent of the data folders. */
  readonly below: string;
  /** The root of the checkout to run. */
  readonly checkout: string;
  readonly nodes: number;
  /** Flags for Node, such as --cpu-prof. */
  readonly nodeFlags: readonly string[];
  /** Stops the servers and closes their clients. */
  readonly cleanup: AsyncDisposableStack;
}

class Node extends ServerProcess<'callboard'> {
  async start({ checkout, nodeFlags }: Site, ports: Ports, settings: object): Promise<void> {
    const settingOf = (name: string): string => (name === 'management' ? 'amqp.managementPort' : `${name}.port`);
    const listeners = Object.fromEntries(LISTENERS.map((name) => [settingOf(name), ports[name]]));
    const all = { data: join(this.folder, 'data'), shards: 1, 'log.level': 'warn', ...listeners, ...settings };
    const flags = Object.entries(all).map(([key, value]) => `${flagName(key)}=${value}`);
    const args = [...nodeFlags, join(checkout, 'bin', 'callboard.js'), 'start', ...flags];
    const answers = async (): Promise<boolean> =>
      (await fetch(`http://127.0.0.1:${ports.admin}/health/ready`, { method: 'HEAD' }).catch(() => null))?.ok === true;
    await this.run({ program: process.execPath, args, answers, pollMs: 50 });
  }
}

export async function startServer(site: Site, spec: Case['server']): Promise<Server> {
  const defer = (close: () => unknown): void => site.cleanup.defer(async () => void (await close()));
  if (spec !== MOSQUITTO) return await startCallboard(site, spec, defer);
  const peer = await mosquitto(site);
  defer(peer.stop);
  const ports = peer.ports as Ports;
  const refuse = (): Promise<never> => Promise.reject(new Error('Mosquitto has no native protocol'));
  return { ports, nodes: [ports], pids: peer.pids, connect: refuse, defer };
}

async function startCallboard(site: Site, spec: CallboardSpec, defer: Server['defer']): Promise<Server> {
  const nodes: Ports[] = [];
  const members: string[] = [];
  while (nodes.length < site.nodes) {
    const first = await freePorts(LISTENERS.length);
    nodes.push(Object.fromEntries(LISTENERS.map((name, index) => [name, first + index])) as Ports);
    members.push(`127.0.0.1:${await freePorts(spec.settings?.shards ?? 1)}`);
  }
  const hasAccounts = spec.settings?.['auth.enabled'] === true;
  const pids = await Promise.all(
    members.map(async (member, index) => {
      const node = new Node('callboard', site.below);
      // Node writes a profile only when it exits by itself.
      defer(() => node.dispose(site.nodeFlags.length > 0 ? 'SIGTERM' : 'SIGKILL'));
      await node.start(site, nodes[index] as Ports, {
        ...(site.nodes > 1 && {
          'cluster.port': member.split(':')[1],
          'cluster.advertised': member,
          'cluster.join': members.join(),
        }),
        ...(hasAccounts && { 'admin.password': PASSWORD }),
        ...spec.settings,
      });
      return node.pid;
    }),
  );
  const ports = nodes[0] as Ports;
  const login = hasAccounts && { user: 'admin', password: PASSWORD };
  const server: Server = {
    ports,
    nodes,
    pids,
    defer,
    connect: async () => site.cleanup.use(await connect({ server: `127.0.0.1:${ports.native}`, ...login })),
  };
  await spec.prepare?.(server);
  return server;
}
