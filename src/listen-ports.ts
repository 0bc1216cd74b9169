/**
 * Checks a node's TCP ports before it starts and picks free ones where a setting is 0. The shards listen with
 * SO_REUSEPORT, so without this check they would silently share a port with another broker.
 */

import { type AddressInfo, createServer } from 'node:net';
import { usesEmbeddedEndpoint } from './settings/cluster.ts';
import { hasOutsideListener, type Settings } from './settings.ts';

/** Free ports are picked below the ephemeral range, where an outgoing connection could take one before the shards bind it. */
const FREE_PORTS_FROM = 20_000;
const FREE_PORTS = 12_000;
const FREE_PORT_TRIES = 20;

const LISTENERS = [
  { host: 'native.host', port: 'native.port', enabled: () => true },
  { host: 'kafka.host', port: 'kafka.port', enabled: (settings: Settings) => settings['kafka.enabled'] },
  { host: 'kafka.host', port: 'kafka.outsidePort', enabled: hasOutsideListener },
  { host: 'admin.host', port: 'admin.port', enabled: () => true },
  { host: 'cluster.host', port: 'cluster.port', enabled: usesEmbeddedEndpoint },
] as const;

type Listener = (typeof LISTENERS)[number];

/** Port numbers by setting. Disabled listeners are absent. */
export type ListenPorts = Partial<Record<Listener['port'], number>>;

/** @throws Error with one line for each address that cannot be bound. */
export async function resolvePorts(settings: Settings): Promise<ListenPorts> {
  const listeners = LISTENERS.filter(({ enabled }) => enabled(settings));
  const reserved = new Set(listeners.map(({ port }) => settings[port]));
  const ports: ListenPorts = {};
  const problems: string[] = [];
  for (const listener of listeners) {
    const host = settings[listener.host];
    const wanted = settings[listener.port];
    try {
      const port = await (wanted === 0 ? pickFree(host, reserved) : probe(host, wanted));
      ports[listener.port] = port;
      reserved.add(port);
    } catch (error) {
      problems.push(`can't listen on ${host}:${wanted}: ${explain(listener, error as NodeJS.ErrnoException)}`);
    }
  }
  if (problems.length > 0) throw new Error(problems.join('\n'));
  return ports;
}

function explain({ host, port }: Listener, error: NodeJS.ErrnoException): string {
  const disable = host === 'kafka.host' ? ', or turn Kafka off with kafka.enabled: false' : '';
  return error.code === 'EADDRINUSE'
    ? `the port is in use. Stop the other process, or choose another ${port}${disable}.`
    : `${error.message}. Choose another ${host} or ${port}${disable}.`;
}

async function pickFree(host: string, reserved: ReadonlySet<number>): Promise<number> {
  for (let tries = 0; tries < FREE_PORT_TRIES; tries++) {
    const port = FREE_PORTS_FROM + Math.floor(Math.random() * FREE_PORTS);
    if (!reserved.has(port) && (await probe(host, port).catch(() => 0)) !== 0) return port;
  }
  return probe(host, 0);
}

/** Binds the port exclusively, releases it, and returns its number. */
function probe(host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    // A reconnecting client may arrive during the probe, and close() would wait for it.
    const server = createServer((socket) => socket.destroy());
    server.once('error', reject);
    server.listen({ host, port, exclusive: true }, () => {
      const bound = (server.address() as AddressInfo).port;
      server.close(() => resolve(bound));
    });
  });
}
