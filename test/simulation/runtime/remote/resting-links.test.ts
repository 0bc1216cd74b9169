/** Links between shards carry heartbeats only if they are standing or in use, and lose nothing by resting. */

import test from 'ava';
import type { Address, Context, Message } from '../../../../runtime/actor.ts';
import { onNode } from '../../../../runtime/address.ts';
import type { RemoteHost } from '../../../../runtime/kernel/remote.ts';
import { RemoteRouter } from '../../../../runtime/remote/remote-router.ts';
import { PeerNetwork } from '../../../../runtime/simulated/peer-network.ts';
import { type ThreadPorts, World } from '../../../../runtime/simulated/world.ts';
import { InProcessShards } from '../../../../runtime/threads/in-process.ts';
import type { NodeId } from '../../../../src/model/ids.ts';
import { sized } from '../../../support/long.ts';
import { seedsUpTo } from '../../../support/seeds.ts';

const TIMEOUT_MS = 1_000;
const IDLE_MS = 500;
/** Heartbeats and the checks of timeouts have this interval. */
const TICK_MS = 250;
const OPTIONS = { credential: '', heartbeatMs: 50, failureTimeoutMs: TIMEOUT_MS, idleMs: IDLE_MS };
const SUPERVISION = { directive: 'stop', crashesMax: 0, windowMs: 1, backoffMs: [1, 1] } as const;

interface Probe {
  context: Context;
  received: (Message & { sender: string })[];
}

/** Every shard has an actor `probe/<shard>.`, which is known here as `<node>.<shard>`. */
class Nodes {
  readonly world: World;
  readonly network: PeerNetwork;
  readonly probes = new Map<string, Probe>();
  readonly #names: string[];
  readonly #systems = new Map<number, InProcessShards>();
  readonly #ports = new Map<string, ThreadPorts>();

  constructor(nodes: number, seed = 1) {
    this.world = new World({ seed });
    this.network = new PeerNetwork(this.world.clock, this.world.random.fork());
    this.#names = Array.from({ length: nodes }, (_, index) => String(index + 1));
  }

  readonly #tree = {
    probe: {
      supervision: SUPERVISION,
      begins: 'start',
      mailboxMax: 1_000,
      keys: (shards: number) => Array.from({ length: shards }, (_, shard) => `${shard}.`),
      make: (context: Context<never>) => {
        const probe: Probe = { context: context as Context, received: [] };
        this.probes.set(`${context.node}.${context.shard}`, probe);
        return {
          receive: (message: Message, from: Address) => void probe.received.push({ ...message, sender: from.name }),
        };
      },
    },
  } as const;

  router(host: RemoteHost): RemoteRouter {
    const name = String(host.node);
    const transport = this.network.transport(name, host.shard);
    const router = new RemoteRouter(host, transport, {
      ...OPTIONS,
      name,
      incarnationBase: this.world.random.below(2 ** 30),
    });
    this.world.clock.soon(() => router.connect('one', this.#names));
    return router;
  }

  /** Without a kernel, which takes too much memory for hundreds of shards. */
  startRouters(shards: number): RemoteRouter[] {
    const ignore = (): void => {};
    const kernel = {
      accept: () => true,
      linkLost: ignore,
      remoteWatches: () => [],
      scheduleFlush: ignore,
      peersChanged: ignore,
    };
    return this.#names.flatMap((name) =>
      Array.from({ length: shards }, (_, shard) =>
        this.router({
          ...kernel,
          node: Number(name) as NodeId,
          shard,
          shards,
          tree: this.#tree,
          ports: this.world.ports(name),
        }),
      ),
    );
  }

  start(shards: number): this {
    for (const name of this.#names) {
      const system = new InProcessShards({
        node: Number(name) as NodeId,
        shards,
        tree: this.#tree,
        init: null,
        compose: () => ({ init: null, remote: (host) => this.router(host) }),
        arenaBytes: 1 << 20,
        pipeBytes: 1 << 16,
        ports: (shard) =>
          this.#ports.set(`${name}.${shard}`, this.world.ports(name)).get(`${name}.${shard}`) as ThreadPorts,
        failed: (_shard, error) => {
          throw error;
        },
      });
      this.#systems.set(Number(name), system);
      system.start();
    }
    this.advance(TIMEOUT_MS);
    return this;
  }

  restartShard(node: number, shard: number): void {
    const system = this.#systems.get(node);
    this.#ports.get(`${node}.${shard}`)?.end();
    system?.kill(shard, () => system.replace(shard));
    this.advance(TIMEOUT_MS);
  }

  advance(ms: number): void {
    this.world.clock.advance(ms);
  }

  probe(name: string): Probe {
    return this.probes.get(name) as Probe;
  }

  address(from: string, to: string): Address {
    const [node, shard] = to.split('.');
    return onNode(this.probe(from).context.node, {
      node: Number(node) as NodeId,
      name: `probe/${shard}.`,
      incarnation: 0,
    });
  }

  send(from: string, to: string, type: string): void {
    this.probe(from).context.send(this.address(from, to), { type });
  }

  watch(from: string, to: string): void {
    this.probe(from).context.watch(this.address(from, to));
  }

  typesAt(name: string): string[] {
    return this.probe(name).received.map(({ type }) => type);
  }

  reaches(from: string, node: number): boolean | undefined {
    return this.probe(from).context.peers?.isReachable(node as NodeId);
  }

  /** The links, such as `1.2>2.0 data`, on which something is sent in the next `ms`. */
  linksUsedIn(ms: number): string[] {
    const used = new Set<string>();
    this.network.observe = (from, shard, to) => used.add(`${from}.${shard}>${to.name}.${to.shard} ${to.channel}`);
    this.advance(ms);
    return [...used];
  }

  isResting(from: string, to: string): boolean {
    return !this.linksUsedIn(2 * TICK_MS).includes(`${from}>${to} data`);
  }
}

test('nodes that start connect all their standing links without waiting for a tick', (t) => {
  const nodes = new Nodes(3);
  const routers = nodes.startRouters(4);
  nodes.advance(TICK_MS / 10);
  t.deepEqual(
    routers.map((router) => router.status().filter(({ reachable }) => reachable).length),
    routers.map(() => 2),
  );
});

for (const count of [3, 9, 30])
  for (const shards of [1, 4, 16])
    test(`the standing links of ${count} nodes with ${shards} shards are linear in both`, (t) => {
      const nodes = new Nodes(count);
      const routers = nodes.startRouters(shards);
      nodes.advance(2 * TICK_MS + 10);
      const links = Map.groupBy(nodes.linksUsedIn(TICK_MS), (link) => link.split('.')[0]);
      t.true(routers.every((router) => router.status().filter(({ reachable }) => reachable).length === count - 1));
      t.is(links.size, count);
      for (const { length } of links.values()) t.true(length <= 3 * (count - 1) * shards, `${length} links`);
    });

test('a link wakes for a message without waiting for a timer, and rests again', (t) => {
  const nodes = new Nodes(2).start(3);
  for (const round of ['first', 'second']) {
    t.true(nodes.isResting('1.1', '2.2'));
    nodes.send('1.1', '2.2', round);
    nodes.advance(10);
    t.is(nodes.typesAt('2.2').at(-1), round);
    t.false(nodes.isResting('1.1', '2.2'));
    nodes.advance(3 * IDLE_MS);
    t.true(nodes.isResting('2.2', '1.1'));
  }
});

test('messages that race with the resting of their link arrive once and in order', (t) => {
  for (const seed of seedsUpTo(sized(8, 20))) {
    const nodes = new Nodes(2, seed).start(3);
    const { random, clock } = nodes.world;
    Object.assign(nodes.network, { latencyMsMax: random.between(1, 150) });
    const sent = { '1.1': [] as string[], '2.2': [] as string[] };
    for (const [from, to] of [
      ['1.1', '2.2'],
      ['2.2', '1.1'],
    ] as const)
      for (let at = 0; at < 120_000; at += random.between(0, 8 * IDLE_MS))
        clock.after(at, () => nodes.send(from, to, `message ${sent[to].push(`message ${sent[to].length + 1}`)}`));
    let rests = 0;
    while (clock.monotonic() < 125_000) if (nodes.isResting('1.1', '2.2')) rests++;
    t.deepEqual({ '1.1': nodes.typesAt('1.1'), '2.2': nodes.typesAt('2.2') }, sent, `seed ${seed}`);
    t.true(rests > 10, `seed ${seed}`);
  }
});

test('when frames are lost, a watcher learns of every message that did not arrive', (t) => {
  for (const seed of seedsUpTo(sized(8, 20))) {
    const nodes = new Nodes(2, seed).start(3);
    Object.assign(nodes.network, { latencyMsMax: 20, duplication: 0.1 });
    for (let round = 0; round < 20; round++) {
      const [from, to] = nodes.world.random.chance(0.5) ? ['1.1', '2.2'] : ['2.2', '1.1'];
      const downs = nodes.typesAt(from).length;
      nodes.network.loss = 0.2;
      nodes.watch(from, to);
      nodes.send(from, to, `message ${round}`);
      nodes.advance(TICK_MS);
      nodes.network.loss = 0;
      nodes.advance(3 * TIMEOUT_MS);
      const arrivals = nodes.typesAt(to).filter((type) => type === `message ${round}`).length;
      t.true(
        arrivals === 1 || (arrivals === 0 && nodes.typesAt(from)[downs] === 'down'),
        `seed ${seed}, round ${round}`,
      );
      nodes.probe(from).context.unwatch(nodes.address(from, to));
      nodes.advance(nodes.world.random.between(0, 4 * IDLE_MS));
    }
    nodes.advance(3 * IDLE_MS);
    t.true(nodes.isResting('1.1', '2.2') && nodes.reaches('1.1', 2), `seed ${seed}`);
  }
});

test('the first message after the restart of a shard arrives, although its link has rested with the old session', (t) => {
  const nodes = new Nodes(2).start(3);
  nodes.send('1.1', '2.2', 'before');
  nodes.advance(4 * IDLE_MS);
  nodes.restartShard(2, 2);
  nodes.watch('1.1', '2.2');
  nodes.send('1.1', '2.2', 'after');
  nodes.advance(10);
  t.deepEqual([nodes.typesAt('1.1'), nodes.typesAt('2.2')], [[], ['after']]);
});

test('a link with a watch does not rest, so the watcher notices a hung shard within the timeout', (t) => {
  const nodes = new Nodes(2).start(3);
  nodes.watch('1.1', '2.2');
  nodes.advance(10 * IDLE_MS);
  nodes.network.silence('2', 2);
  nodes.advance(TIMEOUT_MS + TICK_MS);
  t.deepEqual(nodes.typesAt('1.1'), ['down']);
});

test('shard 0 notices a hung shard that has no link in use, and so does a shard that sends to it', (t) => {
  const nodes = new Nodes(2).start(3);
  nodes.network.silence('2', 2);
  nodes.advance(TIMEOUT_MS + TICK_MS);
  t.false(nodes.reaches('1.0', 2));
  nodes.watch('1.1', '2.2');
  nodes.advance(2 * TIMEOUT_MS + TICK_MS);
  t.deepEqual(nodes.typesAt('1.1'), ['down']);
  t.false(nodes.reaches('1.1', 2));
  nodes.network.heal();
  nodes.advance(TIMEOUT_MS);
  t.true(nodes.reaches('1.0', 2) && nodes.reaches('1.1', 2));
});

test('every shard notices a lost node within the timeout, and only standing links dial it', (t) => {
  const nodes = new Nodes(2).start(3);
  nodes.watch('1.1', '2.2');
  nodes.advance(10);
  for (const shard of [0, 1, 2]) nodes.network.silence('2', shard);
  nodes.advance(TIMEOUT_MS + TICK_MS);
  t.deepEqual(
    ['1.0', '1.1', '1.2'].map((shard) => nodes.reaches(shard, 2)),
    [false, false, false],
  );
  nodes.advance(TICK_MS);
  nodes.watch('1.1', '2.2');
  t.true(nodes.isResting('1.1', '2.2'));
  t.deepEqual(nodes.typesAt('1.1'), ['down', 'down']);
  nodes.network.heal();
  nodes.advance(TIMEOUT_MS);
  nodes.send('1.1', '2.2', 'back');
  nodes.advance(10);
  t.is(nodes.typesAt('2.2').at(-1), 'back');
});
