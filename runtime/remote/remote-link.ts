/**
 * An ordered, flow-controlled stream of records between two shards of different nodes. Nothing is retransmitted: a
 * gap or a timeout ends the session, and the actors that depend on it are notified through their watches.
 *
 * An unused link may **rest**: it sends no heartbeats and expects none, but keeps its session. So each end can begin to
 * rest on its own, and a record that is already on its way is still accepted. A link that wakes holds its records until
 * a handshake has shown that the peer still has the session, or has started another.
 */

import { MIB } from '../../src/model/limits.ts';
import type { PeerFlow } from '../actor.ts';
import type { Clock, Random } from '../ports.ts';
import { FRAME_HEADER_BYTES, type FrameHeader, type Hello, handshakeFrame, writeFrameHeader } from './frame.ts';
import { LinkWindow, USUAL_WINDOW_BYTES } from './link-window.ts';
import type { PeerEndpoint, PeerTransport } from './peer-transport.ts';
import type { ReceiveBuffers } from './receive-buffers.ts';
import { SendQueue } from './send-queue.ts';

/** Requests are refused while this much waits for the window. */
const WRITABLE_BYTES = MIB;
/** A NATS server forwards only whole frames, so frames shrink with the window. */
const FRAMES_PER_WINDOW = 4;
/** Responses cannot be refused, so the session ends if a peer lets this many pile up. Also the largest record. */
const QUEUED_BYTES_MAX = 256 * MIB;
/** "No responders" must last this long before the peer is suspected. */
const UNDELIVERABLE_MS = 100;
/** Covers a failover and a client's next metadata refresh, which librdkafka makes within a second. */
const JUST_LOST_MS = 1_500;
/** A link that wakes needs several round trips, so it waits for this many failure timeouts. */
const WAKING_TIMEOUTS = 2;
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
  hello(to: string): Hello;
  /** Whether the links to this node may have more than the usual window in flight. */
  hasMemoryFor(node: number): boolean;
  /** Returns false if the receiver's mailbox is full; the record is offered again later. */
  deliver(link: RemoteLink, record: Uint8Array): boolean;
  sessionEnded(link: RemoteLink, reason: string): void;
  reachabilityChanged(link: RemoteLink): void;
}

export class RemoteLink implements PeerFlow {
  readonly node: number;
  readonly endpoint: PeerEndpoint;
  /** True from a timeout or failed delivery until the next handshake. A standing link starts like that. */
  suspected: boolean;
  #state: 'awake' | 'resting' | 'waking';
  #wasUsed = false;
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
  #window: LinkWindow;
  /** The peer's latest probe, and the latest that has been echoed. */
  #peerProbe = 0;
  #echoed = 0;

  #received = 0;
  #acknowledged = 0;
  /** The length prefix or the record that is being assembled. */
  #assembling: Buffer;
  readonly #prefix = Buffer.alloc(LENGTH_BYTES);
  #filled = 0;
  /** Complete records that wait for mailbox space. Nothing is acknowledged meanwhile. */
  #undelivered: Uint8Array[] = [];

  constructor(owner: LinkOwner, node: number, endpoint: PeerEndpoint, heartbeatMs: number, isStanding: boolean) {
    this.suspected = isStanding;
    this.#state = isStanding ? 'awake' : 'resting';
    this.#owner = owner;
    this.node = node;
    this.endpoint = endpoint;
    this.#heartbeatMs = heartbeatMs;
    this.#window = new LinkWindow(owner.failureTimeoutMs);
    this.#session = this.#newSession();
    this.#assembling = this.#prefix;
  }

  get connected(): boolean {
    return this.#peerSession !== 0;
  }

  get isResting(): boolean {
    return this.#state === 'resting';
  }

  /** Whether {@link enqueue} may be called. */
  get acceptsRecords(): boolean {
    return this.#state === 'waking' || (this.#state === 'awake' && this.connected);
  }

  get wasJustLost(): boolean {
    return this.suspected && this.#owner.clock.monotonic() - this.#suspectedAt < JUST_LOST_MS;
  }

  get writable(): boolean {
    return this.#outgoing.queuedBytes < WRITABLE_BYTES;
  }

  get windowBytes(): number {
    return this.#window.bytes;
  }

  get isThin(): boolean {
    return this.windowBytes < USUAL_WINDOW_BYTES;
  }

  get queuedBytes(): number {
    return this.#outgoing.queuedBytes;
  }

  get inFlightBytes(): number {
    return this.#outgoing.sent - this.#outgoing.acknowledged;
  }

  get isTransferring(): boolean {
    return this.inFlightBytes >= Math.min(this.windowBytes, USUAL_WINDOW_BYTES) || this.#assembling !== this.#prefix;
  }

  get roundTripMs(): number | undefined {
    return this.#window.roundTripMs;
  }

  get #hasRoom(): boolean {
    const bytes = this.inFlightBytes;
    return bytes < this.windowBytes && (bytes < USUAL_WINDOW_BYTES || this.#owner.hasMemoryFor(this.node));
  }

  whenWritable(notify: () => void): void {
    if (this.writable) notify();
    else this.#writers.push(notify);
  }

  /** Copies a record into the queue. The first {@link LENGTH_BYTES} of `head` are reserved for its length. */
  enqueue(head: Buffer, body: Uint8Array | undefined): void {
    head.writeUInt32LE(head.length - LENGTH_BYTES + (body?.length ?? 0), 0);
    this.#wasUsed = true;
    this.#outgoing.append(head);
    if (body !== undefined) this.#outgoing.append(body);
  }

  /** Sends queued records as far as the window allows. */
  flush(): void {
    if (this.#outgoing.queuedBytes > QUEUED_BYTES_MAX) this.reset('the peer does not read its responses');
    if (this.#state !== 'awake') return;
    const outgoing = this.#outgoing;
    while (outgoing.queuedBytes > 0 && this.#hasRoom)
      this.#sendData(outgoing.takeFrame(Math.ceil(this.windowBytes / FRAMES_PER_WINDOW)));
    if (this.writable) for (const notify of this.#writers.splice(0)) notify();
  }

  /** Starts the handshake of a link that rests. */
  wake(): void {
    if (this.#state !== 'resting') return;
    this.#startWaking();
    this.#sendHandshake('hello', 0);
  }

  /** Whether no record has crossed the link since the last call, and none is on its way from this end. */
  checkIdle(): boolean {
    const { queuedBytes, sent, acknowledged } = this.#outgoing;
    const isEmpty = queuedBytes === 0 && sent === acknowledged && this.#undelivered.length === 0;
    const isIdle = this.#state === 'awake' && this.connected && isEmpty && !this.#wasUsed;
    this.#wasUsed = false;
    return isIdle;
  }

  /** The link must be idle, and no watch may depend on it. */
  rest(): void {
    this.#state = 'resting';
  }

  /** Stops dialling, because the whole peer is lost. */
  giveUp(): void {
    if (this.#state === 'resting' || (this.#state === 'awake' && this.connected)) return;
    this.reset('the peer is unreachable');
    this.#state = 'resting';
    this.suspected = false;
  }

  /** @param lateMs how long this thread was stalled. It has yet to read the frames that have arrived meanwhile. */
  tick(now: number, lateMs: number): void {
    if (this.#state === 'resting') return;
    if (lateMs > this.#owner.failureTimeoutMs / 2) this.#heardAt = now;
    const timeoutMs = this.#owner.failureTimeoutMs * (this.#state === 'waking' ? WAKING_TIMEOUTS : 1);
    const lagMs = this.#owner.transport.lagMs?.(this.endpoint.channel) ?? 0;
    if (!this.suspected && now - lateMs - lagMs - this.#heardAt > timeoutMs) this.#suspect('timeout');
    const isOpen = this.#state === 'awake' && this.connected;
    const intervalMs = isOpen ? this.#heartbeatMs : Math.min(this.#heartbeatMs, HANDSHAKE_RETRY_MS);
    if (now - this.#sentAt < 0.9 * intervalMs) return;
    if (isOpen) this.#sendData();
    else this.#sendHandshake('hello', 0);
  }

  unreachable(certain: boolean): void {
    if (this.suspected || this.#state === 'resting') return;
    const now = this.#owner.clock.monotonic();
    this.#undeliverableSince ??= now;
    if (certain || now - this.#undeliverableSince >= UNDELIVERABLE_MS) this.#suspect('unreachable');
  }

  /** A session starts once the peer has echoed this side's random session id. */
  receiveHandshake({ type, sourceSession, targetSession }: FrameHeader): void {
    if (this.#state === 'resting') this.#startWaking();
    if (this.connected && sourceSession !== this.#peerSession) {
      // Nothing depends on the session of a link that was resting, and its new records have not been sent.
      if (this.#state === 'waking') this.#endSession();
      else this.reset('the peer started a new session');
    }
    const connects = !this.connected && targetSession === this.#session;
    if (connects) {
      this.#peerSession = sourceSession;
      this.#heard();
    }
    if (!this.connected) this.#sendHandshake('hello', sourceSession);
    else if (type === 'hello') this.#sendHandshake('welcome', sourceSession);
    if (this.connected && this.#state === 'waking') {
      this.#state = 'awake';
      this.#heard();
      this.flush();
    }
    if (!connects) return;
    this.suspected = false;
    this.#owner.reachabilityChanged(this);
  }

  /** A part of a frame is a sign of life too, because the frame may have been sized for a faster path. */
  arriving({ sourceSession, targetSession }: FrameHeader): void {
    if (sourceSession === this.#peerSession && targetSession === this.#session) this.#heard();
  }

  /** Returns false for a frame of another session. */
  receiveData(header: FrameHeader, payload: Uint8Array): boolean {
    if (!this.connected || header.sourceSession !== this.#peerSession || header.targetSession !== this.#session) {
      // The handshake tells the peer that its session has ended.
      this.wake();
      return false;
    }
    if (header.position < this.#received) return true;
    this.#peerProbe = header.probe ?? 0;
    this.#window.echoed(header.echo ?? 0, this.#owner.clock.monotonic());
    if (this.#state === 'resting' && header.position === this.#received && payload.length === 0) {
      if (header.type === 'data') this.#sendData(undefined, 'resting');
      return true;
    }
    this.#state = 'awake';
    this.#wasUsed ||= payload.length > 0;
    if (header.position !== this.#received) {
      this.#heard();
      this.reset('a frame was lost');
      this.#sendHandshake('hello', 0);
      return true;
    }
    this.#heard();
    this.#received += payload.length;
    const wasBlocked = this.#undelivered.length > 0;
    const hasProgress = header.acknowledged > this.#outgoing.acknowledged;
    this.#outgoing.acknowledge(header.acknowledged);
    this.#assemble(payload);
    if (!wasBlocked) this.#deliver();
    this.flush();
    // A window that has shrunk may still be full, and would otherwise wait for the peer's next heartbeat.
    const needsAck = hasProgress && this.queuedBytes > 0 && this.#window.requestProbe();
    if (needsAck || this.#echoed !== this.#peerProbe) this.#sendData();
    return true;
  }

  reset(reason: string): void {
    if (!this.acceptsRecords) return;
    this.#state = 'awake';
    this.#window.lost(this.inFlightBytes);
    this.#outgoing = new SendQueue();
    this.#endSession();
    this.#owner.sessionEnded(this, reason);
    for (const notify of this.#writers.splice(0)) notify();
  }

  /** Keeps the records that have not been sent. */
  #endSession(): void {
    this.#session = this.#newSession();
    this.#peerSession = 0;
    this.#outgoing.sent = this.#outgoing.acknowledged = 0;
    this.#window = new LinkWindow(this.#owner.failureTimeoutMs, this.#window.bytes);
    this.#peerProbe = this.#echoed = 0;
    this.#undelivered = [];
    this.#assembling = this.#prefix;
    this.#received = this.#acknowledged = this.#filled = 0;
  }

  #startWaking(): void {
    this.#state = 'waking';
    this.#wasUsed = true;
    this.#heard();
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

  #deliver(wasBlocked = false): void {
    const records = this.#undelivered;
    let count = 0;
    for (const record of records) {
      if (!this.#owner.deliver(this, record)) break;
      if (!this.connected) return;
      count++;
    }
    records.splice(0, count);
    if (records.length > 0) this.#owner.clock.after(1, () => this.#deliver(true));
    else if ((wasBlocked && count > 0) || this.#received - this.#acknowledged >= USUAL_WINDOW_BYTES / FRAMES_PER_WINDOW)
      this.#sendData();
  }

  /** The default frame has no payload, and serves as a heartbeat or an acknowledgement. */
  #sendData(frame: Buffer = Buffer.allocUnsafe(FRAME_HEADER_BYTES), type: 'data' | 'resting' = 'data'): void {
    if (this.#undelivered.length === 0) this.#acknowledged = this.#received;
    if (type === 'data')
      this.#window.sending(this.inFlightBytes, frame.length > FRAME_HEADER_BYTES, this.#owner.clock.monotonic());
    this.#echoed = this.#peerProbe;
    writeFrameHeader(frame, {
      type,
      channel: this.endpoint.channel,
      node: this.#owner.node,
      shard: this.#owner.shard,
      sourceSession: this.#session,
      targetSession: this.#peerSession,
      position: this.#outgoing.sent - (frame.length - FRAME_HEADER_BYTES),
      acknowledged: this.#acknowledged,
      probe: this.#window.probe,
      echo: this.#echoed,
    });
    this.#transmit(frame);
  }

  #sendHandshake(type: 'hello' | 'welcome', targetSession: number): void {
    const { node, shard } = this.#owner;
    const header = { type, channel: this.endpoint.channel, node, shard, sourceSession: this.#session, targetSession };
    this.#transmit(handshakeFrame(header, this.#owner.hello(this.endpoint.name)));
  }

  #transmit(frame: Uint8Array): void {
    this.#sentAt = this.#owner.clock.monotonic();
    this.#owner.transport.send(this.endpoint, frame);
  }
}
