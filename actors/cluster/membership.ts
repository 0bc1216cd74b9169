/**
 * Registers the node whenever it or one of its shards has started, reports which peers it reaches, and hands over its
 * leaderships before a clean shutdown. Kind `membership`, started with a cluster node.
 * Lives on: shard 0. View: this node and its links.
 */
import type { Actor, Address, Context, Down, Drain, PeersChanged } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { ClusterNode } from '../../src/model/metadata/cluster.ts';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../catalog/contract.ts';
import { type MetadataChanged, metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { ClusterInit, NodeReport } from './contract.ts';

type Inbox = MetadataChanged | CatalogResponse | PeersChanged | Down | Drain | { readonly type: 'tick' };

const RETRY_MS = 50;
/** Unchanged reports are repeated, because a link reset may have lost one. */
const REPORT_MS = 500;
const WARN_MS = 10_000;

export const makeMembership = (context: Context<Inbox>, _key: string, init: unknown): Actor<Inbox> =>
  new Membership(context, init as ClusterInit);

class Membership implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: ClusterInit;
  /** By the name of each shard's metadata cache. */
  readonly #shardTokens = new Map<string, string>();
  #lastReport = '';
  #rejection: string | undefined;
  #warnAt: number;
  #stopDeadline: number | null = null;

  constructor(context: Context<Inbox>, init: ClusterInit) {
    this.#context = context;
    this.#init = init;
    this.#warnAt = context.monotonic() + WARN_MS / 2;
    this.#tick();
  }

  receive(message: Inbox, from: Address): void {
    if (message.type === 'tick') this.#tick();
    else if (message.type === 'metadataChanged') this.#shardTokens.set(from.name, message.shardToken ?? '');
    else if (message.type === 'down') this.#shardTokens.delete(message.address.name);
    else if (message.type === 'peersChanged') this.#lastReport = '';
    else if (message.type === 'refused' && !message.fault.retryable) this.#rejection = message.fault.message;
    else if (message.type === 'drain')
      this.#stopDeadline = this.#context.monotonic() + this.#init.cluster.failureTimeoutMs;
  }

  afterTurn(): void {
    const own = this.#registered;
    const reachable = this.#context.peers?.status().flatMap((peer) => (peer.reachable ? [peer.node] : [])) ?? [];
    const report: NodeReport = {
      type: 'report',
      incarnation: own?.incarnation ?? 0,
      reachable,
      stopping: this.#stopDeadline !== null,
    };
    const text = JSON.stringify(report);
    if (text !== this.#lastReport) this.#broadcast(report);
    this.#lastReport = text;
    const { info, members } = this.#init.metadata.cluster;
    this.#context.gauge('cluster_ready', Number(info.formed && own?.alive === true));
    this.#context.gauge('cluster_controller', Number(info.controller === this.#context.node));
    this.#context.gauge(
      'cluster_nodes_unreachable',
      members.filter(({ id }) => !this.#context.peers?.isReachable(id)).length,
    );
    if (this.#stopDeadline === null) return;
    // The record that marks this node as down also appoints its successors.
    if (!own?.alive || reachable.length === 0 || this.#context.monotonic() >= this.#stopDeadline) this.#context.stop();
  }

  inspect(): unknown {
    return { registered: this.#registered !== undefined, peers: this.#context.peers?.status() };
  }

  /** This node's entry, if it describes the shards that are running now. */
  get #registered(): ClusterNode | undefined {
    const own = this.#init.metadata.cluster.nodes.get(this.#context.node);
    return own?.shardTokens.join() === this.#tokens.join() ? own : undefined;
  }

  get #tokens(): string[] {
    return [...this.#shardTokens.values()].sort();
  }

  #tick(): void {
    const context = this.#context;
    const { registration, hostCrashed, seeds } = this.#init.cluster;
    const isRegistered = this.#registered !== undefined;
    this.#lastReport = '';
    context.after(isRegistered || this.#rejection ? REPORT_MS : RETRY_MS, { type: 'tick' });
    if (isRegistered) return;
    for (let shard = 0; shard < context.shards; shard++) {
      const cache = metadataCacheAddress(context.node, shard);
      if (this.#shardTokens.has(cache.name)) continue;
      context.watch(cache);
      context.send(cache, { type: 'watchMetadata' });
    }
    // An unregistered node may not know the controller, so it asks every node.
    const node = { ...registration, shardTokens: this.#tokens };
    if (node.shardTokens.length === context.shards)
      this.#broadcast({ type: 'cluster', request: 0, command: { kind: 'register', node, hostCrashed } });
    if (context.monotonic() < this.#warnAt) return;
    this.#warnAt = context.monotonic() + WARN_MS;
    const connected = context.peers?.status().flatMap((peer) => (peer.connected ? [peer.name] : [])) ?? [];
    const unreachable = seeds.filter((name) => name !== registration.name && !connected.includes(name));
    context.log.warn({ unreachable, reason: this.#rejection }, 'waiting to join the cluster');
  }

  #broadcast(message: NodeReport | CatalogRequest): void {
    const { node, peers } = this.#context;
    const others = peers?.status().flatMap((peer) => (peer.connected ? [peer.node] : [])) ?? [];
    for (const target of [node, ...others])
      this.#context.send(onNode(node, catalogAddress(target)) as Address<typeof message>, message);
  }
}
