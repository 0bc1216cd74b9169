/**
 * Registers the node whenever it or one of its shards has started, reports its health and which peers it reaches, takes
 * it out of service while it cannot do its job, and hands over its leaderships before a clean shutdown. Kind
 * `membership`, started with a cluster node.
 * Lives on: shard 0. View: this node, its disk and its links.
 */
import type { Actor, Address, Context, Down, Drain, PeerStatus, PeersChanged } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { FatalError } from '../../src/base/assert.ts';
import { isSetAsideName, SET_ASIDE_FOLDER } from '../../src/core/log/format/set-aside.ts';
import type { HeapAccount } from '../../src/model/budgets/heap-account.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { ClusterNode } from '../../src/model/metadata/cluster.ts';
import { addressProblem } from '../../src/model/metadata/endpoints.ts';
import { type Impairment, isDisabling, OUTAGE_CAUSES, OUTAGES, type Outage } from '../../src/model/metadata/health.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import type { StorageInit } from '../journal/contract.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { type MetadataChanged, metadataCacheAddress } from '../metadata-cache/contract.ts';
import { MQTT_EXTENSION, RETAINED_SCOPE, type SaveCommand } from '../mqtt/contract.ts';
import { ShardReplicas } from '../partition/replication/contract.ts';
import {
  HAND_OVER_MS_MAX,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../queue-coordinator/contract.ts';
import {
  type ClusterInit,
  type DescribeStaleness,
  LISTEN_MS,
  membershipAddress,
  type NodeReport,
  RaftStatus,
  type Staleness,
  type Standing,
} from './contract.ts';
import { DiskProbe } from './disk-probe.ts';
import { ServiceStatus } from './service-status.ts';

type Inbox =
  | MetadataChanged
  | CatalogResponse
  | QueueCoordinatorResponse
  | Standing
  | DescribeStaleness
  | PeersChanged
  | Down
  | Drain
  | Continuation
  | { readonly type: 'tick' }
  | { readonly type: 'checkHealth' };
type MembershipInit = ClusterInit & StorageInit & { readonly mqtt: MqttOptions; readonly heap: HeapAccount };

const RETRY_MS = 50;
/** Unchanged reports are repeated, because a link reset may have lost one. */
const REPORT_MS = 500;
const WARN_MS = 10_000;
const SET_ASIDE_MS = 2_000;
/** How long a shutdown waits for the retained MQTT values that are only in memory. */
const SAVE_MS_MAX = 2_000;
/** Health is checked four times per failure timeout, but disks are not held to a shorter timeout than the default. */
const CHECK_MS_MIN = 250;

const ONLY_SEED =
  'cluster.join names only this node. Add the others, or it may create a second cluster if it loses its disk while they are away';

export const makeMembership = (context: Context<Inbox>, _key: string, init: MembershipInit): Actor<Inbox> =>
  new Membership(context, init);

class Membership implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: MembershipInit;
  readonly #probe: DiskProbe;
  readonly #status: ServiceStatus;
  /** By the name of each shard's metadata cache. */
  readonly #shardTokens = new Map<string, string>();
  /** What was last sent. Cleared to send it again. */
  #lastReport = '';
  readonly #lastStandings = new Map<NodeId, ClusterNode>();
  #lastHealth = '';
  /** The cause that the log and the metrics show. */
  #shownCause: Outage | null = null;
  #setAside: number | undefined;
  #addressProblem: string | null = null;
  #rejection: string | undefined;
  #warnAt: number;
  #listenedMs = 0;
  /** When this node last had a controller, or started. */
  #controlledAt: number;
  #stopDeadline: number | null = null;

  constructor(context: Context<Inbox>, init: MembershipInit) {
    this.#context = context;
    this.#init = init;
    this.#warnAt = context.monotonic() + WARN_MS / 2;
    this.#controlledAt = context.monotonic();
    this.#probe = new DiskProbe(context as Context<Continuation>);
    this.#status = new ServiceStatus(context, init.metadata);
    for (const cause of OUTAGE_CAUSES) context.gauge(`cluster_node_fault.${cause}`, 0);
    this.#tick();
    this.#checkHealth();
    this.#countSetAside();
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'tick') this.#tick();
    else if (message.type === 'resume') message.run();
    else if (message.type === 'checkHealth') this.#checkHealth();
    else if (message.type === 'standing') this.#heard(from.node, message);
    else if (message.type === 'describeStaleness') this.#describeStaleness(message, from);
    else if (message.type === 'metadataChanged') this.#shardTokens.set(from.name, message.shardToken ?? '');
    else if (message.type === 'down') this.#shardTokens.delete(message.address.name);
    else if (message.type === 'peersChanged') this.#repeat();
    else if (message.type === 'refused' && !message.fault.retryable) this.#rejection = message.fault.message;
    else if (message.type === 'drain') this.#drain();
  }

  afterTurn(): void {
    const own = this.#registered;
    if (this.#stopDeadline === null) this.#updateStatus(own !== undefined);
    const { impairment, outage } = this.#status;
    const reachable = this.#context.peers?.status().flatMap((peer) => (peer.reachable ? [peer.node] : [])) ?? [];
    const report: NodeReport = {
      type: 'report',
      incarnation: own?.incarnation ?? 0,
      reachable,
      stopping: this.#stopDeadline !== null,
      impaired: impairment === 'disk-stalled' && this.#probe.isShared ? undefined : this.#reportedImpairment,
      setAside: this.#setAside,
    };
    const text = JSON.stringify(report);
    if (text !== this.#lastReport) this.#broadcast({ ...report, room: this.#init.heap.nodeRoom });
    this.#lastReport = text;
    this.#sendStandings();
    const { info, members } = this.#init.metadata.cluster;
    const isInService = outage === null && !isDisabling(impairment) && this.#context.time.isSet;
    this.#context.gauge('cluster_ready', Number(info.formed && own?.alive === true && isInService));
    this.#context.gauge(
      'cluster_controller',
      Number(info.controller === this.#context.node && RaftStatus.of(this.#init).hasController()),
    );
    this.#context.gauge(
      'cluster_nodes_unreachable',
      members.filter(({ id }) => !this.#context.peers?.isReachable(id)).length,
    );
    if (this.#stopDeadline === null) return;
    const deadline = this.#stopDeadline + (RaftStatus.of(this.#init).hasController() ? HAND_OVER_MS_MAX : 0);
    // The record that marks this node as down also appoints its successors.
    if (!own?.alive || reachable.length === 0 || this.#context.monotonic() >= deadline) this.#context.stop();
  }

  inspect(): unknown {
    return { registered: this.#registered !== undefined, peers: this.#context.peers?.status() };
  }

  /** This node's entry, if it describes the shards that are running now. */
  get #registered(): ClusterNode | undefined {
    const own = this.#init.metadata.cluster.nodes.get(this.#context.node);
    const isCurrent = own?.directory === RaftStatus.of(this.#init).directory;
    return isCurrent && own?.shardTokens.join() === this.#tokens.join() ? own : undefined;
  }

  get #reportedImpairment(): Impairment | undefined {
    return this.#status.impairment ?? (this.#probe.comparison.isSlow ? 'disk-slow' : undefined);
  }

  get #tokens(): string[] {
    return [...this.#shardTokens.values()].sort();
  }

  /** A coordinator can no longer write once its successor is appointed, so it saves first. */
  #drain(): void {
    const { metadata, mqtt } = this.#init;
    const log = coordinatorOfScope(RETAINED_SCOPE);
    if (mqtt.qos0 !== 'memory' || !metadata.leads(log) || !queueLogsInUse(metadata).includes(log)) {
      this.#handOver();
      return;
    }
    const command: SaveCommand = { op: 'save' };
    this.#context.ask(
      queueCoordinatorAddress(this.#context.node, log),
      { type: 'queueRequest', ask: { call: 'queueCommand', extension: MQTT_EXTENSION, scope: '', command } },
      () => this.#handOver(),
      this.#context.monotonic() + SAVE_MS_MAX,
    );
  }

  #handOver(): void {
    this.#stopDeadline ??= this.#context.monotonic() + this.#init.cluster.failureTimeoutMs;
  }

  #checkHealth(): void {
    this.#probe.tick(this.#status.arePeersWaiting);
    if (this.#probe.isWaiting) this.#lastStandings.clear();
    this.#status.tick();
    this.#context.after(Math.max(CHECK_MS_MIN, this.#init.cluster.failureTimeoutMs / 4), { type: 'checkHealth' });
  }

  /** Operators restore and delete these files, so they are counted again and again. */
  #countSetAside(): void {
    const context = this.#context;
    context.disk.list(SET_ASIDE_FOLDER, (error, entries = []) =>
      resume(() => {
        if (error === null || error.code === 'ENOENT') {
          this.#setAside = entries.filter(({ name }) => isSetAsideName(name)).length;
          context.gauge('replication_set_aside_files', this.#setAside);
        }
        context.after(SET_ASIDE_MS, () => this.#countSetAside());
      }),
    );
  }

  #updateStatus(isRegistered: boolean): void {
    const context = this.#context;
    const isFull = ShardReplicas.of(this.#init).diskFull !== null;
    const disk = this.#probe.impairment ?? (isFull ? 'disk-full' : undefined);
    const hasController = RaftStatus.of(this.#init).hasController();
    if (hasController) this.#controlledAt = context.monotonic();
    this.#status.update({ isRegistered, disk, hasController });
    const { outage } = this.#status;
    const impairment = this.#reportedImpairment;
    const health = `${outage} ${impairment}`;
    if (health !== this.#lastHealth)
      for (let shard = 0; shard < context.shards; shard++)
        context.send(metadataCacheAddress(context.node, shard), { type: 'outage', outage, impairment });
    this.#lastHealth = health;
    const cause = outage ?? impairment ?? null;
    if (cause === this.#shownCause) return;
    if (this.#shownCause !== null) context.gauge(`cluster_node_fault.${this.#shownCause}`, 0);
    this.#shownCause = cause;
    if (cause === null) context.log.info({}, 'this node is healthy again');
    else {
      context.gauge(`cluster_node_fault.${cause}`, 1);
      context.log.warn(
        { cause, manual: 'docs/reference/cluster.md#partly-broken-nodes' },
        `this node cannot do its job: ${OUTAGES[cause]}`,
      );
    }
  }

  get #connected(): PeerStatus[] {
    return this.#context.peers?.status().filter(({ connected }) => connected) ?? [];
  }

  #describeStaleness({ request }: DescribeStaleness, to: Address): void {
    const emptyNodes = this.#connected.map(({ node }) => node).filter((node) => this.#status.isEmpty(node));
    if (!this.#init.metadata.loaded) emptyNodes.push(this.#context.node);
    emptyNodes.sort((a, b) => a - b);
    const staleMs = Math.round(this.#context.monotonic() - this.#controlledAt);
    this.#context.reply(to, { type: 'staleness', request, staleMs, emptyNodes } satisfies Staleness);
  }

  /**
   * A node that lost its data while its peers were away may have created a second cluster. It must stop acknowledging
   * writes once they return. Fewer claims than members stop nothing, because they may come from a forgotten machine.
   */
  #stopIfClaimed(): void {
    const { info, members } = this.#init.metadata.cluster;
    const claims = this.#context.peers?.disputes().filter(({ kind }) => kind === 'claim') ?? [];
    if (claims.length === 0 || claims.length < members.length) return;
    throw new FatalError(
      `this node is a member of cluster ${claims[0]?.detail} according to ${claims.map(({ name }) => name).join(', ')}, ` +
        `but its data folder belongs to cluster ${info.id}. To rejoin, keep this folder for the records that only it has, ` +
        'and start with an empty one. To stay apart, give this node another cluster.token. ' +
        'See docs/reference/symptoms.md#a-node-has-created-a-second-cluster.',
    );
  }

  #heard(node: NodeId, standing: Standing): void {
    this.#status.record(node, standing);
    if (standing.writeMs !== undefined)
      this.#probe.comparison.reported(node, standing.writeMs, this.#context.monotonic());
  }

  #sendStandings(): void {
    const { node, peers } = this.#context;
    const { info, nodes } = this.#init.metadata.cluster;
    for (const entry of nodes.values()) {
      const { id, alive, impaired } = entry;
      if (id === node || this.#lastStandings.get(id) === entry || !peers?.isReachable(id)) continue;
      this.#lastStandings.set(id, entry);
      const { writeMs } = this.#probe.comparison;
      const standing: Standing = {
        type: 'standing',
        version: info.version,
        alive,
        impaired,
        writeMs,
        ...(this.#probe.isWaiting && { isWaiting: true }),
      };
      this.#context.send(onNode(node, membershipAddress(id)), standing);
    }
  }

  #repeat(): void {
    this.#lastReport = '';
    this.#lastStandings.clear();
    this.#lastHealth = '';
  }

  #tick(): void {
    const context = this.#context;
    const { registration, hostCrashed, starts, seeds } = this.#init.cluster;
    const isRegistered = this.#registered !== undefined;
    this.#repeat();
    this.#stopIfClaimed();
    const intervalMs = isRegistered || this.#rejection ? REPORT_MS : RETRY_MS;
    context.after(intervalMs, { type: 'tick' });
    if (isRegistered) {
      this.#warnOfAddresses();
      return;
    }
    for (let shard = 0; shard < context.shards; shard++) {
      const cache = metadataCacheAddress(context.node, shard);
      if (this.#shardTokens.has(cache.name)) continue;
      context.watch(cache);
      context.send(cache, { type: 'watchMetadata' });
    }
    const connected = this.#connected;
    const standing: Standing = { type: 'standing', version: 0, alive: false };
    if (!this.#init.metadata.loaded)
      for (const { node } of connected) context.send(onNode(context.node, membershipAddress(node)), standing);
    // A node on its own leads as soon as it registers, so it first listens for the claims of another cluster.
    this.#listenedMs += intervalMs;
    const hasListened = connected.length > 0 || this.#listenedMs > LISTEN_MS;
    // An unregistered node may not know the controller, so it asks every node.
    const { directory } = RaftStatus.of(this.#init);
    // It also needs the cluster's time, which only a cluster that has formed can have.
    const hasTime = context.time.isSet || !this.#init.metadata.cluster.info.formed;
    if (hasListened && hasTime && directory !== null && this.#shardTokens.size === context.shards) {
      const node = { ...registration, directory, start: starts.at(-1), shardTokens: this.#tokens };
      this.#broadcast({ type: 'cluster', request: 0, command: { kind: 'register', node, hostCrashed, starts } });
    }
    if (context.monotonic() < this.#warnAt) return;
    this.#warnAt = context.monotonic() + WARN_MS;
    const refusals = context.peers?.disputes().filter(({ kind }) => kind === 'refusal') ?? [];
    const removed = [...this.#init.metadata.cluster.nodes.values()].filter(({ state }) => state === 'removed');
    const known = [registration, ...connected, ...refusals, ...removed].map(({ name }) => name);
    const unreachable = seeds.filter((name) => !known.includes(name));
    const waitsForQuorum = connected.length > 0 && !RaftStatus.of(this.#init).hasController();
    const reason =
      this.#rejection ?? refusals[0]?.detail ?? (waitsForQuorum ? 'no controller has contacted it' : undefined);
    context.log.warn({ unreachable, reason }, 'waiting to join the cluster');
  }

  #warnOfAddresses(): void {
    const { cluster, node } = this.#init.metadata;
    const { seeds, registration } = this.#init.cluster;
    const isOnlySeed = seeds.join() === registration.name && cluster.members.length > 1;
    const problem = addressProblem(cluster, node) ?? (isOnlySeed ? ONLY_SEED : null);
    if (problem !== null && problem !== this.#addressProblem) this.#context.log.warn({}, problem);
    this.#addressProblem = problem;
  }

  #broadcast(message: NodeReport | CatalogRequest): void {
    const { node } = this.#context;
    for (const target of [node, ...this.#connected.map((peer) => peer.node)])
      this.#context.send(onNode(node, catalogAddress(target)) as Address<typeof message>, message);
  }
}
