/** Real nodes with every listener, including TLS, WebSocket, QUIC and gRPC. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { issue } from '../../../runtime/net/certificates.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { LISTENERS, type ListenerName } from '../../../src/model/listeners.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { apiClient } from '../http.ts';
import { missing, type Need } from '../optional.ts';
import { shardsOr } from '../shards.ts';
import { takeSlots } from '../slots.ts';
import { until } from '../until.ts';
import { CONNECTIONS_MAX, greeted, type Peer } from './suite.ts';
import { openLink } from './transports.ts';

/** QUIC is mostly JavaScript on both ends, and takes more CPU time than all the other listeners together. */
export const needsOf = (name: string): Need[] => (name.endsWith('_quic') ? ['quic'] : []);
export const available = LISTENERS.filter(({ name }) => !missing(...needsOf(name)));
const authority = issue('test authority');
const folder = mkdtempSync(join(tmpdir(), 'callboard-connections-'));
for (const [name, text] of Object.entries(issue('node', authority))) writeFileSync(join(folder, name), String(text));
const nodes: TestNode[] = [];

export async function realTarget(settings: Readonly<Record<string, string>> = {}) {
  const first = await freePorts(available.length + 1);
  const node = new TestNode(1, {
    ...Object.fromEntries(available.map(({ port }, index) => [port, first + index])),
    data: mkdtempSync(join(folder, 'data-')),
    shards: shardsOr(1),
    'admin.port': first + available.length,
    'topics.durability': 'interval',
    'limits.connections': CONNECTIONS_MAX,
    'tls.cert': join(folder, 'cert'),
    'tls.key': join(folder, 'key'),
    'tls.except': 'native,kafka,rocketmq,admin',
    ...settings,
  });
  nodes.push(node);
  const release = await takeSlots(1);
  await node.start();
  await node.ready();
  const api = apiClient(node.adminUrl);
  const addresses = new Map<Peer, string>();
  const portOf = (listener: ListenerName): number => first + available.findIndex(({ name }) => name === listener);
  const target = {
    node,
    portOf,
    adminUrl: node.adminUrl,
    lateMs: 20_000,
    buffersBytes: 16 * MIB,
    now: () => performance.now(),
    sleep,
    waitFor: (what: string, condition: () => unknown, timeoutMs: number) => until(what, condition, { timeoutMs }),
    async connect(listener: ListenerName, port = portOf(listener)) {
      const { stream, localPort, close } = await openLink(listener, port, authority.cert);
      const peer = {
        received: 0,
        closed: false,
        write(bytes: Uint8Array) {
          // Native WebSocket messages have a size limit.
          for (let at = 0; at < bytes.length; at += 64 * KIB) stream.write(bytes.subarray(at, at + 64 * KIB));
        },
        async send(bytes: Uint8Array) {
          for (let at = 0; at < bytes.length; at += 64 * KIB)
            await new Promise((resolve) => stream.write(bytes.subarray(at, at + 64 * KIB), resolve));
        },
        pause: (paused: boolean) => void (paused ? stream.pause() : stream.resume()),
        destroy: close,
      };
      stream.on('data', (chunk: Buffer) => Object.assign(peer, { received: peer.received + chunk.length }));
      for (const event of ['end', 'close', 'error'])
        stream.on(event, () => {
          peer.closed = true;
          close();
        });
      addresses.set(peer, `127.0.0.1:${localPort}`);
      return peer;
    },
    isServing: async (peer: Peer) =>
      (await api('GET /clients?limit=500')).items.some(
        ({ remote }: { remote: string }) => remote === addresses.get(peer),
      ),
    stop: () => node.stop().finally(release),
  };
  // A protocol loads its modules on first use, which can outlast a handshake on a busy machine.
  for (const { name } of available) (await until(() => greeted(target, name), { retryErrors: true })).peer.destroy();
  return target;
}

export async function removeTargets(): Promise<void> {
  await Promise.all(nodes.map((node) => node.kill()));
  rmSync(folder, { recursive: true });
}
