/** A cluster in one thread with simulated time, and coroutines that act as its clients. A seed reproduces a run exactly. */
import { PeerNetwork } from '../../../runtime/simulated/peer-network.ts';
import { World } from '../../../runtime/simulated/world.ts';
import { ClusterState } from '../../model/metadata/cluster.ts';
import * as functions from '../../node/pool-functions.ts';
import type { ReplyOf, Request } from '../../requests/request.ts';
import { SimulatedClient } from './client.ts';
import { NATIVE_PORT, SimulatedNode, type SimulatedNodeOptions } from './node.ts';
import type { ChooseShards } from './shards.ts';

/** A coroutine. It yields functions that resume it later; compose tasks with `yield*`. */
export type Task<T = void> = Generator<(resume: () => void) => void, T, void>;

export interface SimulatedClusterOptions
  extends Partial<Pick<SimulatedNodeOptions, 'settings' | 'listeners' | 'adjustInit' | 'shares'>> {
  readonly seed: number;
  /** Runs one standalone node in place of a cluster. */
  readonly standalone?: boolean;
  /** Default: 3. */
  readonly nodes?: number;
  /** Each node's `cluster.join` ends with its own name, as in a cluster that has grown from one node. */
  readonly grown?: boolean;
  /** The rack of each node, in order. Default: none. */
  readonly racks?: readonly string[];
  /** Called at each start of a node. Default: one or two shards, which keeps scripted tests fast. */
  readonly shards?: ChooseShards;
  /** Receives every log line, disk call and injected fault. */
  readonly trace?: ((line: string) => void) | undefined;
  /** Runs the actors' costly assertions after each turn. Default: false. */
  readonly checksInvariants?: boolean;
}

export const CALL_TIMEOUT_MS = 3_000;

export class SimulatedCluster {
  readonly world: World;
  readonly network: PeerNetwork;
  readonly nodes: readonly SimulatedNode[];
  readonly standalone: boolean;
  readonly violations: string[] = [];
  readonly trace: (line: string) => void;
  readonly #shards: ChooseShards;

  constructor({
    seed,
    standalone = false,
    nodes = 3,
    grown = false,
    racks = [],
    shards = (random) => 1 + random.below(2),
    trace,
    settings = {},
    listeners = [],
    adjustInit = (init) => init,
    shares,
    checksInvariants = false,
  }: SimulatedClusterOptions) {
    const world = new World({ seed, functions, checksInvariants, ...(trace && { trace }) });
    const network = new PeerNetwork(world.clock, world.random.fork());
    const seeds = Array.from({ length: standalone ? 1 : nodes }, (_, index) => `n${index + 1}`);
    this.world = world;
    this.network = network;
    this.standalone = standalone;
    this.#shards = shards;
    this.trace = (line) => trace?.(`${world.clock.monotonic()} ${line}`);
    this.nodes = seeds.map(
      (name, index) =>
        new SimulatedNode(name, {
          world,
          membership: standalone
            ? null
            : { network, seeds: grown ? seeds.slice(0, index + 1) : seeds, rack: racks[index] ?? '' },
          settings,
          listeners,
          adjustInit,
          shares,
          violate: this.violate,
        }),
    );
    for (const node of this.nodes) this.start(node);
  }

  readonly violate = (description: string): void => {
    this.trace(`violation: ${description}`);
    this.violations.push(`at ${Math.round(this.world.clock.monotonic())} ms: ${description}`);
  };

  /** The newest metadata that any node has applied. */
  get state(): ClusterState {
    const states = this.nodes.map((node) => node.metadata?.cluster ?? new ClusterState());
    return states.reduce((a, b) => (a.info.version >= b.info.version ? a : b));
  }

  /** Describes what keeps the cluster from being fully replicated. Empty if it is. */
  get problems(): string[] {
    if (this.standalone)
      return this.nodes.every((node) => node.serving && node.metadata?.loaded) ? [] : ['not started'];
    const { info, nodes, groups, moving, assignments } = this.state;
    if (!info.formed) return ['not formed'];
    const down = this.nodes.filter(
      (node) =>
        node.gauge('cluster_ready') === 0 ||
        !node.metadata?.registered ||
        !nodes.get(node.id)?.alive ||
        nodes.get(node.id)?.impaired,
    );
    const degraded = [...groups.values()].filter(
      ({ replicas, members, inSync, target, rebuilding, unclean }) =>
        unclean ||
        target !== null ||
        rebuilding.length > 0 ||
        replicas.some((node) => !members.includes(node) || !inSync.includes(node)),
    );
    const details = [...degraded, ...[...moving].map((partition) => assignments.get(partition))];
    return [...down.map(({ name }) => `${name} is down`), ...details.map((detail) => JSON.stringify(detail))];
  }

  /** Starts a node with a newly chosen number of shards, unless it is running. */
  start(node: SimulatedNode): void {
    node.start(this.#shards(this.world.random));
  }

  pick<T>(items: readonly T[]): T {
    return items[this.world.random.below(items.length)] as T;
  }

  /** A native client that picks a random node for each connection, unless it is given one. */
  client(name: string, node?: SimulatedNode): SimulatedClient {
    const { clock, internet } = this.world;
    return new SimulatedClient({
      name,
      clock,
      address: () => ({ host: (node ?? this.pick(this.nodes)).name, port: NATIVE_PORT }),
      network: () => internet.host(name),
      heard: () => undefined,
      broken: this.violate,
    });
  }

  /** Runs a task in the background. The result tells whether it has finished. */
  spawn(task: Task<unknown>): () => boolean {
    let isDone = false;
    const step = (): void => {
      const next = task.next();
      if (next.done) isDone = true;
      else next.value(step);
    };
    step();
    return () => isDone;
  }

  /** Advances time until the condition holds or a violation occurs. Running out of time is a violation. */
  runUntil(condition: () => boolean, timeoutMs: number, waitingFor: string): void {
    for (let elapsed = 0; this.violations.length === 0 && !condition(); elapsed += 20) {
      if (elapsed >= timeoutMs) this.violate(`timed out waiting for ${waitingFor}; ${this.problems.join('; ')}`);
      this.world.clock.advance(20);
    }
  }

  *sleep(minMs: number, maxMs = minMs): Task {
    yield (resume) => this.world.clock.after(this.world.random.between(minMs, maxMs), resume);
  }

  /** Sends the requests without waiting in between. A request that is refused or lost gives null. */
  *pipeline<R extends Request>(client: SimulatedClient, requests: readonly R[]): Task<(ReplyOf<R['call']> | null)[]> {
    const replies: (ReplyOf<R['call']> | null)[] = requests.map(() => null);
    let pending = requests.length;
    yield (resume) => {
      for (const [index, request] of requests.entries()) {
        client.call(request, CALL_TIMEOUT_MS, (outcome) => {
          if (outcome.type === 'reply' && outcome.reply.call === request.call)
            replies[index] = outcome.reply as ReplyOf<R['call']>;
          else this.trace(`${request.call} failed: ${JSON.stringify(outcome)}`);
          if (--pending === 0) this.world.clock.soon(resume);
        });
      }
    };
    return replies;
  }

  /** Retries through other nodes until the request gets its response. */
  *call<R extends Request>(client: SimulatedClient, request: R): Task<ReplyOf<R['call']>> {
    for (;;) {
      const [reply] = yield* this.pipeline(client, [request]);
      if (reply) return reply;
      yield* this.reconnect(client);
    }
  }

  *reconnect(client: SimulatedClient): Task {
    client.leave(false);
    yield* this.sleep(20, 600);
  }
}
