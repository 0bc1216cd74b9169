/** The connection suite in simulated time, on the listeners that use plain TCP. */
import assert from 'node:assert/strict';
import test from 'ava';
import type { LoadProtocol, ProtocolSetup } from '../../../actors/listener/listener.ts';
import type { Socket } from '../../../runtime/ports.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import { setUpProtocols } from '../../../src/node/protocol-loaders.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { LiveSettings } from '../../../src/settings/live.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { NATIVE_PORT, type SimulatedNode } from '../../../src/testing/simulation/node.ts';
import {
  CONNECTIONS_MAX,
  checkLimit,
  checkShutdown,
  handshakesOf,
  type Peer,
  QUICK,
  SLOW,
  type Target,
} from '../../support/connections/suite.ts';

const LISTENERS = ['native', 'kafka', 'mqtt', 'amqp', 'rocketmq'] as const;
const portOf = (name: string): number => NATIVE_PORT + (LISTENERS as readonly string[]).indexOf(name);
const settings = {
  'limits.connections': CONNECTIONS_MAX,
  'mqtt.enabled': true,
  'amqp.enabled': true,
  'topics.engine': 'memory',
} as const;

const { loaders } = setUpProtocols(
  new LiveSettings(
    resolveSettings({ flags: settings, machine: { cores: 1, memoryBytes: GIB, terminal: false } }).settings,
  ),
  { version: '0.0.0', batchBytesLimit: 4 * MIB, accepting: 1 },
);
const load = (loader: LoadProtocol) => new Promise<unknown>((resolve) => loader(resolve)) as Promise<ProtocolSetup>;
const listeners = await Promise.all(
  LISTENERS.slice(1).map(async (name) => {
    const setup = await load(loaders[name]);
    return { name, port: portOf(name), setup: () => setup };
  }),
);

function simulatedTarget(): Target {
  const cluster = new SimulatedCluster({ seed: 1, nodes: 1, settings, listeners });
  const { clock, internet } = cluster.world;
  const node = cluster.nodes[0] as SimulatedNode;
  const sockets = new Map<Peer, Socket>();
  node.crash('process');
  node.start(1);
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the start');

  async function waitFor(what: string, condition: () => unknown, timeoutMs: number): Promise<void> {
    for (const deadline = clock.monotonic() + timeoutMs; !(await condition()); clock.advance(20))
      if (clock.monotonic() > deadline) throw new Error(`timed out after ${timeoutMs} ms waiting for ${what}`);
    assert.deepEqual(cluster.violations, []);
  }

  return {
    lateMs: 500,
    buffersBytes: 4 * MIB,
    waitFor,
    now: () => clock.monotonic(),
    sleep: async (ms) => clock.advance(ms),
    async connect(listener) {
      const peer = {
        received: 0,
        closed: false,
        write: (bytes: Uint8Array) => sockets.get(peer)?.write([bytes], () => undefined),
        pause: (paused: boolean) => sockets.get(peer)?.[paused ? 'pause' : 'resume'](),
        destroy: () => sockets.get(peer)?.destroy(),
      };
      const handlers = {
        data: (chunk: Uint8Array) => void Object.assign(peer, { received: peer.received + chunk.length }),
        closed: () => void Object.assign(peer, { closed: true }),
      };
      internet
        .host('client')
        .connect(node.name, portOf(listener), handlers, (_error, socket) => socket && sockets.set(peer, socket));
      await waitFor('the connection', () => sockets.has(peer), 1_000);
      return peer;
    },
    isServing: async (peer) =>
      JSON.stringify(node.shards[0]?.inspect()).includes(`"remote":"${sockets.get(peer)?.local}"`),
    async stop() {
      // Listeners, then connections. The deadline is long, so that it is not what ends them.
      for (const phase of [0, 1]) {
        let isDrained = false;
        node.shards[0]?.drain(phase, 60_000, () => {
          isDrained = true;
        });
        await waitFor('the shutdown', () => isDrained, 60_000);
      }
    },
  };
}

for (const listener of LISTENERS) {
  const cases = {
    ...QUICK,
    ...handshakesOf(listener),
    ...SLOW,
    'connections above the limit are refused until others close': checkLimit,
  };
  for (const [title, check] of Object.entries(cases))
    test.serial(`${listener}: ${title}`, (t) => check(t, simulatedTarget(), listener));
  test.serial(`${listener}: no client can stall a shutdown`, (t) => checkShutdown(t, simulatedTarget(), [listener]));
}
