/**
 * Keeps one shard's links to the shards of the other nodes, admits peers, and routes envelopes over the links.
 *
 * The links of either node's shard 0, and those between equal shard numbers, are **standing**: they always carry
 * heartbeats. So every shard notices a lost node, and shard 0 notices a hung shard. The others rest unless they are used.
 *
 * A handshake carries the sender's node id, name and cluster id, and a random number that identifies the sender's
 * process. It also says whether the sender knows the receiver as a member of its cluster.
 *
 * The receiver refuses a peer in the following cases, and tells the peer the reason:
 *
 * - Its cluster token or its cluster id differs from the receiver's.
 * - It sends no feature level, and a member is registered with a release before the previous one. Either the peer is
 *   that member, or it runs the previous release, and that member keeps it at a level that this release cannot serve.
 * - It has an empty data folder, and its id is registered under another name, or another process with its name is
 *   connected.
 * - It has data and a name that is not registered, and another node with its id is connected. Otherwise the node has
 *   moved to a new address, and the controller registers the new name.
 */
import { FEATURE_LEVEL, tooOldToRoll } from '../../src/model/features.ts';
import type { NodeId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import type { Address, Dispute, Member, Message, PeerFlow, PeerStatus } from '../actor.ts';
import { onNode, Placements } from '../address.ts';
import type { Remote, RemoteHost } from '../kernel/remote.ts';
import type { TimerHandle } from '../ports.ts';
import { type Envelope, EnvelopeWriter, readEnvelope } from '../transport/envelope.ts';
import { DOWN, REQUEST } from '../transport/link.ts';
import { accepts, type Credentials } from './credentials.ts';
import {
  FRAME_HEADER_BYTES,
  type FrameHeader,
  type Hello,
  handshakeFrame,
  readFrameHeader,
  readHello,
} from './frame.ts';
import type { Channel, PeerEndpoint, PeerTransport } from './peer-transport.ts';
import { rateLimitedWarn, type Warn } from './rate-limited-log.ts';
import { ReceiveBuffers } from './receive-buffers.ts';
import { HANDSHAKE_RETRY_MS, LENGTH_BYTES, type LinkOwner, RemoteLink } from './remote-link.ts';

const PEERS_MAX = 128;
/** The peers share this equally. The links to a peer exceed their usual windows only within its share. */
const IN_FLIGHT_BYTES_MAX = 20 * MIB;
/** For each node. */
const NAMES_KEPT_MAX = 1_024;
/** Session id of the hello that discovers a peer's node id and shard count. No link uses it. */
const DISCOVERY_SESSION = -1;
/** A link rests after one to two such periods without a record or a watch. */
const IDLE_MS = 15_000;
/** A dispute is forgotten after this long. While it lasts, each handshake renews it. */
const DISPUTE_MS = 3_000;

export interface RemoteOptions extends Credentials {
  readonly name: string;
  readonly heartbeatMs: number;
  readonly failureTimeoutMs: number;
  readonly incarnationBase: number;
  /** Simulations shorten {@link IDLE_MS}. */
  readonly idleMs?: number;
}

interface Peer {
  readonly node: NodeId;
  hello: Hello;
  readonly placements: Placements;
  /** By the peer's shard. */
  readonly data: readonly RemoteLink[];
  /** Only shard 0 has control links. */
  readonly control: RemoteLink | undefined;
  readonly links: readonly RemoteLink[];
}

export class RemoteRouter implements Remote {
  readonly incarnationBase: number;
  readonly #host: RemoteHost;
  readonly #options: RemoteOptions;
  readonly #owner: LinkOwner;
  readonly #warn: Warn;
  readonly #placements: Placements;
  readonly #aliasOfName: ReadonlyMap<string, string>;
  readonly #nameOfAlias: ReadonlyMap<string, string>;
  readonly #namesHere = new Map<NodeId, Map<string, string>>();
  readonly #writer = new EnvelopeWriter(null, 0);
  readonly #peers = new Map<number, Peer>();
  readonly #unflushed = new Set<RemoteLink>();
  readonly #disputes = new Map<string, Dispute & { readonly at: number }>();
  #names: readonly string[] = [];
  #members: readonly Member[] = [];
  #outdated: readonly NodeId[] = [];
  #cluster = '';
  #timer: TimerHandle | null = null;
  #tickedAt = 0;
  #sweptAt = 0;
  #closed = false;

  constructor(host: RemoteHost, transport: PeerTransport, options: RemoteOptions) {
    const { clock, random, logger } = host.ports;
    this.incarnationBase = options.incarnationBase;
    this.#host = host;
    this.#options = options;
    this.#warn = rateLimitedWarn(logger, clock);
    this.#placements = new Placements(host.tree, host.shards);
    this.#aliasOfName = new Map(this.#placements.aliases());
    this.#nameOfAlias = new Map(this.#placements.aliases().map(([name, alias]) => [alias, name]));
    this.#owner = {
      node: host.node,
      shard: host.shard,
      clock,
      random,
      transport,
      buffers: new ReceiveBuffers(),
      failureTimeoutMs: options.failureTimeoutMs,
      hello: (to) => ({
        name: options.name,
        shards: host.shards,
        cluster: this.#cluster,
        credential: options.credential,
        level: FEATURE_LEVEL,
        instance: options.incarnationBase,
        claims: this.#members.some(({ name }) => name === to),
      }),
      hasMemoryFor: (node) => {
        const bytes = this.#peers.get(node)?.links.reduce((sum, link) => sum + link.inFlightBytes, 0) ?? 0;
        return bytes < IN_FLIGHT_BYTES_MAX / this.#peers.size;
      },
      deliver: (link, record) => this.#deliver(link, record),
      sessionEnded: (link, reason) => {
        logger.debug({ peer: link.node, ...link.endpoint, reason }, 'link to a peer was reset');
        host.ports.counters.add('peer_link_resets', 1);
        host.linkLost((remote, local) => remote.node === link.node && this.#linkTo(remote, local) === link);
      },
      reachabilityChanged: ({ node, endpoint, suspected }) => {
        host.peersChanged();
        if (endpoint.channel !== 'control') return;
        if (suspected)
          logger.warn(
            { peer: node, address: endpoint.name, manual: 'docs/guides/troubleshooting.md#a-node-is-down' },
            'peer is unreachable',
          );
        else logger.info({ peer: node, address: endpoint.name }, 'connected to peer');
      },
    };
  }

  connect(
    cluster: string,
    seeds: readonly string[],
    members: readonly Member[] = [],
    outdated: readonly NodeId[] = [],
  ): void {
    this.#cluster = cluster;
    this.#members = members;
    this.#outdated = outdated;
    this.#names = [...seeds, ...members.map(({ name }) => name)].filter((name) => name !== this.#options.name);
    for (const peer of this.#peers.values())
      if (this.#isOtherCluster(peer.hello) || this.#isOutdated(peer.hello)) this.#remove(peer);
    if (this.#timer !== null || this.#closed) return;
    this.#owner.transport.open({
      frame: (frame) => this.#receive(frame),
      arriving: (start) => this.#arriving(start),
      unreachable: (endpoint, certain) => this.#unreachable(endpoint, certain),
    });
    this.#tick();
  }

  status(): PeerStatus[] {
    return [...this.#peers.values()].map(({ node, hello, control }) => ({
      node,
      name: hello.name,
      cluster: hello.cluster,
      connected: control?.suspected === false,
      reachable: this.isReachable(node),
    }));
  }

  disputes(): Dispute[] {
    const now = this.#owner.clock.monotonic();
    for (const [key, { at }] of this.#disputes) if (now - at > DISPUTE_MS) this.#disputes.delete(key);
    return [...this.#disputes.values()];
  }

  isReachable(node: NodeId): boolean {
    return node === this.#host.node || (this.#peers.get(node)?.links.every((link) => !link.suspected) ?? false);
  }

  wasJustLost(node: NodeId): boolean {
    return this.#peers.get(node)?.links.some((link) => link.wasJustLost) ?? false;
  }

  roundTripMs(node: NodeId): number | undefined {
    return this.#peers.get(node)?.data[0]?.roundTripMs;
  }

  flowTo({ node, name }: Address<never>): PeerFlow | undefined {
    const peer = this.#peers.get(node);
    return peer?.data[peer.placements.find(name)?.shard ?? 0];
  }

  controlFlowTo(node: NodeId): PeerFlow | undefined {
    return this.#peers.get(node)?.control;
  }

  abandon(node: NodeId): void {
    for (const link of this.#peers.get(node)?.data ?? []) link.reset('the peer is out of service');
  }

  recycle(bytes: Uint8Array): void {
    this.#owner.buffers.recycle(bytes);
  }

  transmit(kind: number, to: Address, from: Address, message: Message): 'sent' | 'full' | 'unreachable' {
    const link = this.#linkTo(to, from);
    if (link?.isResting && !isLost(this.#peers.get(to.node) as Peer)) link.wake();
    if (link === undefined || !link.acceptsRecords) return 'unreachable';
    if (kind === REQUEST && !link.writable) return 'full';
    const length = this.#writer.prepare(kind, to, renamed(from, this.#aliasOfName), message);
    const head = Buffer.allocUnsafe(LENGTH_BYTES + length - (message.bytes?.length ?? 0));
    this.#writer.write(head, LENGTH_BYTES, (body) => link.enqueue(head, body));
    this.#unflushed.add(link);
    this.#host.scheduleFlush();
    return 'sent';
  }

  whenWritable(to: Address, from: Address, notify: () => void): void {
    const link = this.#linkTo(to, from);
    if (link === undefined) notify();
    else link.whenWritable(notify);
  }

  flush(): void {
    if (this.#unflushed.size === 0) return;
    for (const link of this.#unflushed) link.flush();
    this.#unflushed.clear();
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    this.#owner.transport.close();
  }

  #linkTo(remote: Address, local: Address): RemoteLink | undefined {
    const peer = this.#peers.get(remote.node);
    const placement = peer?.placements.find(remote.name);
    if (peer === undefined || !placement) return undefined;
    const isControl = placement.kind.control && this.#placements.find(local.name)?.kind.control;
    return isControl ? peer.control : peer.data[placement.shard];
  }

  /** Data links only have to notice a hung shard within the timeout, and there are many of them. */
  #heartbeatMs(channel: Channel): number {
    const { heartbeatMs, failureTimeoutMs } = this.#options;
    return channel === 'control' ? heartbeatMs : Math.max(heartbeatMs, failureTimeoutMs / 4);
  }

  readonly #tick = (): void => {
    const { clock, transport, node, shard } = this.#owner;
    const now = clock.monotonic();
    const intervalMs = Math.min(this.#heartbeatMs(shard === 0 ? 'control' : 'data'), HANDSHAKE_RETRY_MS);
    const lateMs = Math.max(0, now - this.#tickedAt - intervalMs);
    this.#tickedAt = now;
    const undiscovered = new Set(this.#names);
    for (const peer of this.#peers.values()) {
      const isWanted = undiscovered.delete(peer.hello.name);
      for (const link of peer.links) {
        if (isLost(peer) && !this.#isStanding(link.endpoint.shard)) link.giveUp();
        if (isWanted || !link.suspected) link.tick(now, lateMs);
      }
    }
    if (now - this.#sweptAt >= (this.#options.idleMs ?? IDLE_MS)) this.#restIdleLinks(now);
    for (const name of undiscovered) {
      const sessions = { sourceSession: DISCOVERY_SESSION, targetSession: 0 };
      const frame = handshakeFrame(
        { type: 'hello', channel: 'data', node, shard, ...sessions },
        this.#owner.hello(name),
      );
      transport.send({ name, shard: 0, channel: 'data' }, frame);
    }
    this.#timer = clock.after(intervalMs, this.#tick);
  };

  #isStanding(shard: number): boolean {
    return shard === 0 || this.#host.shard === 0 || shard === this.#host.shard;
  }

  #restIdleLinks(now: number): void {
    this.#sweptAt = now;
    const idle = new Set<RemoteLink | undefined>();
    for (const { data } of this.#peers.values())
      for (const link of data) if (!this.#isStanding(link.endpoint.shard) && link.checkIdle()) idle.add(link);
    // Only heartbeats can tell a watcher that the other shard has died.
    for (const [remote, local] of this.#host.remoteWatches()) {
      if (idle.size === 0) break;
      idle.delete(this.#linkTo(remote, local));
    }
    for (const link of idle) link?.rest();
  }

  #unreachable({ name, shard, channel }: PeerEndpoint, certain: boolean): void {
    if (this.#closed) return;
    for (const peer of this.#peers.values())
      if (peer.hello.name === name) linkOf(peer, shard, channel)?.unreachable(certain);
  }

  #arriving(start: Uint8Array): void {
    const header = readFrameHeader(start);
    if (header?.type === 'data') linkOf(this.#peers.get(header.node), header.shard, header.channel)?.arriving(header);
  }

  #receive(frame: Uint8Array): void {
    if (this.#closed) return;
    const header = readFrameHeader(frame);
    const payload = frame.subarray(FRAME_HEADER_BYTES);
    if (header === null) this.#warn({}, 'dropped a malformed cluster frame');
    else if (header.type === 'refusal') this.#refused(readHello(payload));
    else if (header.type === 'hello' || header.type === 'welcome') this.#receiveHandshake(header, payload);
    else if (!linkOf(this.#peers.get(header.node), header.shard, header.channel)?.receiveData(header, payload))
      this.#host.ports.counters.add('peer_frames_dropped', 1);
  }

  #receiveHandshake(header: FrameHeader, payload: Uint8Array): void {
    const known = this.#peers.get(header.node);
    const peer = this.#admit(header, payload);
    linkOf(peer, header.shard, header.channel)?.receiveHandshake(header);
    if (peer === undefined || peer === known || !this.#names.includes(peer.hello.name)) return;
    // By the next tick, this node could be a leader whose watches fail because some of its links have never connected.
    for (const link of peer.links) link.tick(this.#owner.clock.monotonic(), 0);
  }

  #admit(header: FrameHeader, payload: Uint8Array): Peer | undefined {
    const { node } = header;
    const hello = readHello(payload);
    const reason = hello === null ? 'its handshake is malformed' : this.#rejection(node, hello);
    if (hello === null || reason !== null) {
      this.#warn({ peer: node, address: hello?.name }, `rejected a peer: ${reason}`);
      if (hello !== null && this.#host.shard === 0 && header.shard === 0) this.#refuse(header, hello, reason as string);
      return undefined;
    }
    const known = this.#peers.get(node);
    if (known?.hello.name === hello.name && known.hello.shards === hello.shards) {
      known.hello = hello;
      return known;
    }
    for (const peer of this.#peers.values()) if (peer === known || peer.hello.name === hello.name) this.#remove(peer);
    const link = (shard: number, channel: Channel): RemoteLink =>
      new RemoteLink(
        this.#owner,
        node,
        { name: hello.name, shard, channel },
        this.#heartbeatMs(channel),
        this.#isStanding(shard),
      );
    const data = Array.from({ length: hello.shards }, (_, shard) => link(shard, 'data'));
    const control = this.#host.shard === 0 ? link(0, 'control') : undefined;
    const placements = new Placements(this.#host.tree, hello.shards, true);
    const peer = { node: node as NodeId, hello, placements, data, control, links: control ? [control, ...data] : data };
    this.#peers.set(node, peer);
    return peer;
  }

  /** The reason describes the peer, and appears in the logs of both nodes. */
  #rejection(node: number, hello: Hello): string | null {
    if (!accepts(this.#options, hello.credential)) return 'its cluster.token differs';
    if (this.#isOtherCluster(hello))
      return `it belongs to cluster ${hello.cluster} and its peer to ${this.#cluster} (OTHER_CLUSTER); a node joins with an empty data folder`;
    if (this.#isOutdated(hello)) return tooOldToRoll(this.#outdated);
    const owner = node === this.#host.node ? this.#options.name : this.#members.find(({ id }) => id === node)?.name;
    const isEmpty = hello.cluster === '';
    // A member that has moved to another address brings its data. The controller then registers the new name.
    if (node === this.#host.node || (isEmpty && owner !== undefined && owner !== hello.name))
      return `node id ${node} belongs to ${owner}; start it with another --node`;
    const known = this.#peers.get(node);
    // The registered node displaces any other that has its id.
    if (known !== undefined && isLive(known) && known.hello.name !== hello.name && owner !== hello.name)
      return `node id ${node} is in use by ${known.hello.name}; start it with another --node`;
    const isNamesake = (peer: Peer): boolean =>
      peer.hello.name === hello.name && peer.hello.instance !== hello.instance && isLive(peer);
    // After the replacement of a disk, this lasts only until the links to the previous process have failed.
    if (hello.name === this.#options.name || (isEmpty && [...this.#peers.values()].some(isNamesake)))
      return `a running node has its name ${hello.name}; check its cluster.advertised`;
    return known === undefined && this.#peers.size >= PEERS_MAX ? `the limit is ${PEERS_MAX} peers` : null;
  }

  /** The frame carries the peer's own credential, so a peer with a wrong token does not learn the right one. */
  #refuse(header: FrameHeader, hello: Hello, reason: string): void {
    if (hello.claims && this.#isOtherCluster(hello) && accepts(this.#options, hello.credential))
      this.#noteDispute({ name: hello.name, kind: 'claim', detail: hello.cluster });
    const refusal = { ...hello, name: this.#options.name, reason };
    const frame = handshakeFrame({ ...header, type: 'refusal', node: this.#host.node }, refusal);
    this.#owner.transport.send({ name: hello.name, shard: 0, channel: 'data' }, frame);
  }

  #refused(refusal: Hello | null): void {
    if (refusal?.instance !== this.incarnationBase || !accepts(this.#options, refusal.credential)) return;
    const { name, reason = '' } = refusal;
    this.#warn({ address: name }, `a peer has refused this node: ${reason}`);
    this.#noteDispute({ name, kind: 'refusal', detail: reason });
  }

  #noteDispute(dispute: Dispute): void {
    if (this.disputes().length < 2 * PEERS_MAX)
      this.#disputes.set(`${dispute.kind} ${dispute.name}`, { ...dispute, at: this.#owner.clock.monotonic() });
  }

  #isOtherCluster({ cluster }: Hello): boolean {
    return cluster !== '' && this.#cluster !== '' && cluster !== this.#cluster;
  }

  #isOutdated({ level }: Hello): boolean {
    return level === undefined && this.#outdated.length > 0;
  }

  #remove(peer: Peer): void {
    for (const link of peer.links) link.reset('the peer was replaced');
    this.#peers.delete(peer.node);
    this.#namesHere.delete(peer.node);
  }

  #deliver(link: RemoteLink, record: Uint8Array): boolean {
    if (this.#closed) return true;
    const envelope = this.#decode(link, record);
    if (envelope !== null) return this.#host.accept(envelope);
    this.#warn({ peer: link.node }, 'a peer sent a malformed message');
    link.reset('malformed message');
    return true;
  }

  /** Applies {@link onNode} and the aliases. The names are cached, because each new string must be hashed for its first lookup. */
  #asSeenHere(address: Address): Address {
    const { node, incarnation } = address;
    let name = this.#namesHere.get(node)?.get(address.name);
    if (name === undefined) {
      const names = this.#namesHere.get(node) ?? new Map<string, string>();
      name = renamed(onNode(this.#host.node, address), this.#nameOfAlias).name;
      if (names.size >= NAMES_KEPT_MAX) names.clear();
      this.#namesHere.set(node, names.set(address.name, name));
    }
    return { node, name, incarnation };
  }

  #decode(link: RemoteLink, record: Uint8Array): Envelope | null {
    const { node } = this.#host;
    try {
      // The record is a private Buffer, whose slices are views: the payload is not copied again.
      const { kind, target, sender, message } = readEnvelope(record, 0, record.length, null);
      if (kind > DOWN || typeof message?.type !== 'string' || target.node !== node || sender.node !== link.node)
        return null;
      const from = this.#asSeenHere(sender);
      const { bytes } = message;
      if (bytes) Object.assign(message, { bytes: new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length) });
      if (kind === DOWN) Object.assign(message, { address: from });
      return { kind, target: this.#asSeenHere(target), sender: from, message };
    } catch {
      return null;
    }
  }
}

function renamed(address: Address, names: ReadonlyMap<string, string>): Address {
  const name = names.get(address.name);
  return name === undefined ? address : { node: address.node, name, incarnation: address.incarnation };
}

const isLive = ({ links }: Peer): boolean => links.some((link) => !link.suspected && !link.isResting);
const isLost = ({ data }: Peer): boolean => data[0]?.suspected === true;

function linkOf(peer: Peer | undefined, shard: number, channel: Channel): RemoteLink | undefined {
  return channel === 'control' ? peer?.control : peer?.data[shard];
}
