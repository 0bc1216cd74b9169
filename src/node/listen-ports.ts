/**
 * Checks a node's TCP ports before it starts and picks free ones where a setting is 0. The shards listen with
 * SO_REUSEPORT, so without this check they would silently share a port with another broker.
 */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import type { Listener, ListenerStatus } from '../model/listeners.ts';
import { usesEmbeddedEndpoint } from '../settings/cluster.ts';
import { enabledListeners, isOptional } from '../settings/listeners.ts';
import type { Settings } from '../settings/settings.ts';

/** Free ports are picked below the ephemeral range, where an outgoing connection could take one before the shards bind it. */
const FREE_PORTS_FROM = 20_000;
const FREE_PORTS = 12_000;
const FREE_PORT_TRIES = 20;

const ADMIN = { protocol: 'admin', port: 'admin.port' } as const;
const CLUSTER = { protocol: 'cluster', port: 'cluster.port' } as const;

type Endpoint = Listener | typeof ADMIN | typeof CLUSTER;

export interface ListenPorts {
  /** Port numbers by setting. Disabled and skipped listeners are absent. */
  readonly ports: Partial<Record<Endpoint['port'], number>>;
  /** The client listeners, including optional ones that cannot be opened. */
  readonly listeners: ListenerStatus[];
}

/**
 * @param started ends the reservation of the picked ports. Abort it once they are bound, or the start has failed.
 * @throws Error with one line for each required address that cannot be bound.
 */
export async function resolvePorts(settings: Settings, started: AbortSignal): Promise<ListenPorts> {
  const endpoints: Endpoint[] = [
    ...enabledListeners(settings),
    ADMIN,
    ...(usesEmbeddedEndpoint(settings) ? [CLUSTER] : []),
  ];
  const reserved = new Set(endpoints.map(({ port }) => settings[port]));
  const { ports, listeners }: ListenPorts = { ports: {}, listeners: [] };
  const problems: string[] = [];
  for (const endpoint of endpoints) {
    const host = settings[`${endpoint.protocol}.host`];
    const wanted = settings[endpoint.port];
    try {
      const check = endpoint.port.endsWith('.quicPort') ? probeUdp : probe;
      const port = await (wanted === 0 ? pickFree(host, reserved, started) : check(host, wanted));
      ports[endpoint.port] = port;
      reserved.add(port);
      if ('name' in endpoint) listeners.push({ name: endpoint.name, title: endpoint.title, host, port });
    } catch (cause) {
      const error = `can't listen on ${host}:${wanted}: ${explain(endpoint, cause as NodeJS.ErrnoException)}`;
      if ('name' in endpoint && isOptional(settings, endpoint))
        listeners.push({ name: endpoint.name, title: endpoint.title, host, port: wanted, error });
      else problems.push(error);
    }
  }
  if (problems.length > 0) throw new Error(problems.join('\n'));
  return { ports, listeners };
}

function explain(endpoint: Endpoint, error: NodeJS.ErrnoException): string {
  const { protocol, port } = endpoint;
  const disable =
    'title' in endpoint && protocol !== 'native'
      ? `, or turn ${endpoint.title} off with ${protocol}.enabled: false`
      : '';
  return error.code === 'EADDRINUSE'
    ? `the port is in use. Stop the other process, or choose another ${port}${disable}.`
    : `${error.message}. Choose another ${protocol}.host or ${port}${disable}.`;
}

async function pickFree(host: string, reserved: ReadonlySet<number>, started: AbortSignal): Promise<number> {
  for (let tries = 0; tries < FREE_PORT_TRIES; tries++) {
    const port = FREE_PORTS_FROM + Math.floor(Math.random() * FREE_PORTS);
    if (reserved.has(port) || !(await reserve(port, started))) continue;
    if ((await probe(host, port).catch(() => 0)) !== 0) return port;
  }
  return probe(host, 0);
}

/**
 * A picked port looks free until the shards bind it. The loopback UDP port of the same number tells other starting
 * nodes that it is taken. Returns false if one of them holds it.
 */
async function reserve(port: number, until: AbortSignal): Promise<boolean> {
  const socket = (await import('node:dgram')).createSocket({ type: 'udp4', signal: until });
  return new Promise((resolve) => {
    socket.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code !== 'EADDRINUSE'));
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(true));
  });
}

/** Binds the port exclusively, releases it, and returns its number. */
async function probe(host: string, port: number): Promise<number> {
  // A reconnecting client may arrive during the probe, and close() would wait for it.
  const server = createServer((socket) => socket.destroy());
  await once(server.listen({ host, port, exclusive: true }), 'listening');
  const bound = (server.address() as AddressInfo).port;
  await once(server.close(), 'close');
  return bound;
}

async function probeUdp(host: string, port: number): Promise<number> {
  const socket = (await import('node:dgram')).createSocket(host.includes(':') ? 'udp6' : 'udp4');
  return new Promise((resolve, reject) => {
    socket.once('error', (error) => socket.close(() => reject(error)));
    socket.bind(port, host, () => socket.close(() => resolve(port)));
  });
}
