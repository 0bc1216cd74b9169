/**
 * An ordered, flow-controlled stream of records between two shards of different nodes. Nothing is retransmitted: a
 * gap or a timeout ends the session, and the actors that depend on it are notified through their watches.
 */

import { MIB } from '../../src/model/limits.ts';
import type { Clock, Random } from '../ports.ts';
import { FRAME_HEADER_BYTES, type FrameHeader, type Hello, handshakeFrame, writeFrameHeader } from './frame.ts';
import type { PeerEndpoint, PeerTransport } from './peer-transport.ts';
import type { ReceiveBuffers } from './receive-buffers.ts';
import { SendQueue } from './send-queue.ts';

/** Bytes sent and not acknowledged. Requests are refused once as many again are queued. */
const WINDOW_BYTES = MIB;
/** Responses cannot be refused, so the session ends if a peer lets this many pile up. Also the largest record. */
const QUEUED_BYTES_MAX = 256 * MIB;
/** "No responders" must last this long before the peer is suspected. */
const UNDELIVERABLE_MS = 100;
/** Covers a failover and a client's next metadata refresh, which librdkafka makes within a second. */
const JUST_LOST_MS = 1_500;
export const LENGTH_BYTES = 4;

/** Connecting takes several attempts, so their interval must not grow with the failure timeout as that of heartbeats does. */
export const HANDSHAKE_RETRY_MS = 250;

export interface LinkOwner {
  readonly node: number;
  readonly shard: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly transport: PeerTransport;
  readonly buffers: ReceiveBuffers;
  readonly failureTimeoutMs: number;
  hello(): Hello;
  /** Returns false if the receiver's mailbox is full; the record is offered again later. */
  deliver(link: RemoteLink, record: Uint8Array): boolean;
  sessionEnded(link: RemoteLink, reason: string): void;
  reachabilityChanged(link: RemoteLink): void;
}

export class RemoteLink {
  readonly node: number;
  readonly endpoint: PeerEndpoint;
  /** True until the first handshake, and from a timeout or failed delivery until the next one. */
  suspected = true;
  readonly #owner: LinkOwner;
  readonly #heartbeatMs: number;
  #session: number;
  /** 0 while there is no session. */
  #peerSession = 0;
  #heardAt = 0;
  #sentAt = Number.NEGATIVE_INFINITY;
  #suspectedAt = Number.NEGATIVE_INFINITY;
  #undeliverableSince: number | null = null;
  #writers: (() => void)[] = [];

  #outgoing = new SendQueue();

  #received = 0;
  #acknowledged = 0;
  /** The length prefix or the record that is being assembled. */
  #assembling: Buffer;
  readonly #prefix = Buffer.alloc(LENGTH_BYTES);
  #filled = 0;
  /** Complete records that wait for mailbox space. Nothing is acknowledged meanwhile. */
  #undelivered: Uint8Array[] = [];

  constructor(owner: LinkOwner, node: number, endpoint: PeerEndpoint, heartbeatMs: number) {
    this.#owner = owner;
    this.node = node;
    this.endpoint = endpoint;
    this.#heartbeatMs = heartbeatMs;
    this.#session = this.#newSession();
    this.#assembling = this.#prefix;
  }

  get connected(): boolean {
    return this.#peerSession !== 0;
  }

  get wasJustLost(): boolean {
    return this.suspected && this.#owner.clock.monotonic() - this.#suspectedAt < JUST_LOST_MS;
  }

  get writable(): boolean {
    return this.#outgoing.queuedBytes < WINDOW_BYTES;
  }

  whenWritable(notify: () => void): void {
    if (this.writable) notify();
    else this.#writers.push(notify);
  }

  /** Copies a record into the queue. The first {@link LENGTH_BYTES} of `head` are reserved for its length. */
  enqueue(head: Buffer, body: Uint8Array | undefined): void {
    head.writeUInt32LE(head.length - LENGTH_BYTES + (body?.length ?? 0), 0);
    this.#outgoing.append(head);
    if (body !== undefined) this.#outgoing.append(body);
  }

  /** Sends queued records as far as the window allows. */
  flush(): void {
    if (this.#outgoing.queuedBytes > QUEUED_BYTES_MAX) this.reset('the peer does not read its responses');
    const outgoing = this.#outgoing;
    while (outgoing.queuedBytes > 0 && outgoing.sent - outgoing.acknowledged < WINDOW_BYTES)
      this.#sendData(outgoing.takeFrame());
    if (this.writable) for (const notify of this.#writers.splice(0)) notify();
  }

  /** @param wasPaused this thread was stalled, so the silence says nothing about the peer. */
  tick(now: number, wasPaused: boolean): void {
    if (wasPaused) this.#heardAt = now;
    if (!this.suspected && now - this.#heardAt > this.#owner.failureTimeoutMs) this.#suspect('timeout');
    const intervalMs = this.connected ? this.#heartbeatMs : Math.min(this.#heartbeatMs, HANDSHAKE_RETRY_MS);
    if (now - this.#sentAt < 0.9 * intervalMs) return;
    if (this.connected) this.#sendData();
    else this.#sendHandshake('hello', 0);
  }

  unreachable(certain: boolean): void {
    if (this.suspected) return;
    const now = this.#owner.clock.monotonic();
    this.#undeliverableSince ??= now;
    if (certain || now - this.#undeliverableSince >= UNDELIVERABLE_MS) this.#suspect('unreachable');
  }

  /** A session starts once the peer has echoed this side's random session id. */
  receiveHandshake({ type, sourceSession, targetSession }: FrameHeader): void {
    if (this.connected && sourceSession !== this.#peerSession) this.reset('the peer started a new session');
    const connects = !this.connected && targetSession === this.#session;
    if (connects) {
      this.#peerSession = sourceSession;
      this.#heard();
    }
    if (!this.connected) this.#sendHandshake('hello', sourceSession);
    else if (type === 'hello') this.#sendHandshake('welcome', sourceSession);
    if (!connects) return;
    this.suspected = false;
    this.#owner.reachabilityChanged(this);
  }

  /** Returns false for a frame of another session. */
  receiveData(header: FrameHeader, payload: Uint8Array): boolean {
    if (!this.connected || header.sourceSession !== this.#peerSession || header.targetSession !== this.#session)
      return false;
    if (header.position < this.#received) return true;
    if (header.position !== this.#received) {
      this.reset('a frame was lost');
      this.#sendHandshake('hello', 0);
      return true;
    }
    this.#heard();
    this.#received += payload.length;
    const wasBlocked = this.#undelivered.length > 0;
    this.#outgoing.acknowledge(header.acknowledged);
    this.#assemble(payload);
    if (!wasBlocked) this.#deliver();
    this.flush();
    return true;
  }

  reset(reason: string): void {
    if (!this.connected) return;
    this.#session = this.#newSession();
    this.#peerSession = 0;
    this.#outgoing = new SendQueue();
    this.#undelivered = [];
    this.#assembling = this.#prefix;
    this.#received = this.#acknowledged = this.#filled = 0;
    this.#owner.sessionEnded(this, reason);
    for (const notify of this.#writers.splice(0)) notify();
  }

  #newSession(): number {
    return 1 + this.#owner.random.below(2 ** 47);
  }

  #heard(): void {
    this.#heardAt = this.#owner.clock.monotonic();
    this.#undeliverableSince = null;
  }

  #suspect(reason: string): void {
    this.suspected = true;
    this.#suspectedAt = this.#owner.clock.monotonic();
    this.reset(reason);
    this.#owner.reachabilityChanged(this);
  }

  #assemble(payload: Uint8Array): void {
    for (let at = 0; at < payload.length; ) {
      const part = payload.subarray(at, at + this.#assembling.length - this.#filled);
      this.#assembling.set(part, this.#filled);
      this.#filled += part.length;
      at += part.length;
      if (this.#filled < this.#assembling.length) return;
      this.#filled = 0;
      if (this.#assembling !== this.#prefix) {
        this.#undelivered.push(this.#assembling);
        this.#assembling = this.#prefix;
        continue;
      }
      const length = this.#prefix.readUInt32LE(0);
      if (length === 0 || length > QUEUED_BYTES_MAX) {
        this.reset(`invalid record length ${length}`);
        return;
      }
      this.#assembling = this.#owner.buffers.take(length);
    }
  }

  #deliver(): void {
    const records = this.#undelivered;
    let count = 0;
    for (const record of records) {
      if (!this.#owner.deliver(this, record)) break;
      if (!this.connected) return;
      count++;
    }
    records.splice(0, count);
    if (records.length > 0) this.#owner.clock.after(1, () => this.#deliver());
    else if (this.#received - this.#acknowledged >= WINDOW_BYTES / 4) this.#sendData();
  }

  /** The default frame has no payload, and serves as a heartbeat or an acknowledgement. */
  #sendData(frame: Buffer = Buffer.allocUnsafe(FRAME_HEADER_BYTES)): void {
    if (this.#undelivered.length === 0) this.#acknowledged = this.#received;
    writeFrameHeader(frame, {
      type: 'data',
      channel: this.endpoint.channel,
      node: this.#owner.node,
      shard: this.#owner.shard,
      sourceSession: this.#session,
      targetSession: this.#peerSession,
      position: this.#outgoing.sent - (frame.length - FRAME_HEADER_BYTES),
      acknowledged: this.#acknowledged,
    });
    this.#transmit(frame);
  }

  #sendHandshake(type: 'hello' | 'welcome', targetSession: number): void {
    const { node, shard } = this.#owner;
    const header = { type, channel: this.endpoint.channel, node, shard, sourceSession: this.#session, targetSession };
    this.#transmit(handshakeFrame(header, this.#owner.hello()));
  }

  #transmit(frame: Uint8Array): void {
    this.#sentAt = this.#owner.clock.monotonic();
    this.#owner.transport.send(this.endpoint, frame);
  }
}
