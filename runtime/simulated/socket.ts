/**
 * One end of a simulated TCP connection: ordered segments of random size, a flow-control window, FIN, reset and
 * timeout. network.ts controls latency and partitions.
 */
import { assert } from '../../src/base/assert.ts';
import type { Done, Socket, SocketHandlers, TimerHandle } from '../ports.ts';
import type { SimulatedClock } from './clock.ts';
import type { SeededRandom } from './random.ts';

/** The network conditions between two sockets. */
export interface Wire {
  readonly clock: SimulatedClock;
  readonly random: SeededRandom;
  /** Maximum bytes sent but not yet read by the peer. Further writes wait. */
  readonly windowBytes: number;
  /** The connection times out if sent data stays unacknowledged for this long. */
  readonly timeoutMs: number;
  delayMs(from: string, to: string): number;
  passes(from: string, to: string): boolean;
  isUp(host: string): boolean;
  trace(line: string): void;
}
interface Write {
  readonly views: readonly Uint8Array[];
  readonly length: number;
  readonly done: Done;
  taken: number;
}

const SEGMENT_BYTES_MAX = 65_536;
/** Time the peer gets to close after `end`, as in net/socket.ts. */
const LINGER_MS = 2_000;

export class SimulatedSocket implements Socket {
  readonly host: string;
  readonly local: string;
  readonly remote: string;
  readonly #wire: Wire;
  #peer: SimulatedSocket | null = null;
  #handlers: SocketHandlers | null = null;
  #state: 'open' | 'ending' | 'closed' = 'open';
  /** True after its host crashed. The socket sends nothing and runs no callbacks. */
  #vanished = false;
  #reason: string | null = null;
  // sending
  readonly #writes: Write[] = [];
  #unread = 0;
  #endSent = false;
  readonly #inFlight: (() => void)[] = [];
  #arrivals = 0;
  #nextArrivalMs = 0;
  #overdue: TimerHandle | null = null;
  // receiving
  readonly #inbox: Uint8Array[] = [];
  #paused = false;
  #discardsInput = false;
  #peerEnded = false;

  constructor(host: string, local: string, remote: string, wire: Wire) {
    this.host = host;
    this.local = local;
    this.remote = remote;
    this.#wire = wire;
  }

  /** Connects two sockets to each other. */
  static join(a: SimulatedSocket, b: SimulatedSocket): void {
    a.#peer = b;
    b.#peer = a;
  }

  attach(handlers: SocketHandlers): void {
    this.#handlers = handlers;
    this.#later(() => this.#drain());
  }

  write(views: readonly Uint8Array[], done: Done): void {
    if (this.#state !== 'open') {
      this.#later(() => done({ code: 'OTHER', message: 'the connection is closed' }));
      return;
    }
    const length = views.reduce((sum, view) => sum + view.length, 0);
    this.#writes.push({ views, length, done, taken: 0 });
    this.#pump();
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#later(() => this.#drain());
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#reason ??= 'ended';
    this.#discardsInput = true;
    this.#state = 'ending';
    this.#pump();
    this.#drain();
  }

  destroy(): void {
    if (this.#state === 'closed') return;
    this.#reason ??= 'destroyed';
    this.#transmit((peer) => peer.#reset());
    this.#close(this.#reason);
  }

  // ---- fault injection

  /** Disappears without notifying the peer. */
  vanish(): void {
    this.#vanished = true;
    this.#state = 'closed';
  }

  /** Resets the peer and suppresses local callbacks, as when the owning thread exits. */
  abandon(): void {
    this.destroy();
    this.#vanished = true;
  }

  /** Simulates an incoming TCP reset. */
  break(): void {
    this.#reset();
  }

  /** Delivers the segments that are due, in order, unless the path is blocked. */
  flow(): void {
    while (this.#arrivals > 0 && this.#inFlight.length > 0 && this.#outgoingPasses()) {
      this.#arrivals -= 1;
      this.#inFlight.shift()?.();
    }
    if (this.#arrivals > 0) this.#startOverdue();
  }

  get closed(): boolean {
    return this.#state === 'closed';
  }

  get peer(): SimulatedSocket {
    assert(this.#peer !== null, 'the socket has no peer');
    return this.#peer;
  }

  // ---- sending

  #pump(): void {
    for (;;) {
      const write = this.#writes[0];
      if (write === undefined) break;
      const available = this.#wire.windowBytes - this.#unread;
      const left = write.length - write.taken;
      if (left > 0 && available <= 0) return;
      const count = Math.min(available, left, 1 + this.#wire.random.below(SEGMENT_BYTES_MAX));
      if (left > 0) this.#sendSegment(write, count);
      if (write.taken < write.length) continue;
      this.#writes.shift();
      this.#later(() => write.done(null));
    }
    if (this.#state === 'ending' && !this.#endSent) this.#sendEnd();
  }

  #sendSegment(write: Write, count: number): void {
    const segment = copyOf(write.views, write.taken, count);
    write.taken += count;
    this.#unread += count;
    this.#transmit((peer) => peer.#receive(segment));
  }

  #sendEnd(): void {
    this.#endSent = true;
    this.#transmit((peer) => peer.#receiveEnd());
    if (this.#peerEnded) this.#close(this.#reason ?? 'ended');
    else this.#wire.clock.after(LINGER_MS, () => this.destroy());
  }

  /** Schedules an event at the peer. Events arrive in order despite random latency. */
  #transmit(arrive: (peer: SimulatedSocket) => void): void {
    const { clock } = this.#wire;
    const peer = this.peer;
    this.#inFlight.push(() => arrive(peer));
    this.#nextArrivalMs = Math.max(this.#nextArrivalMs, clock.monotonic() + this.#wire.delayMs(this.host, peer.host));
    clock.after(this.#nextArrivalMs - clock.monotonic(), () => {
      this.#arrivals += 1;
      this.flow();
    });
  }

  #outgoingPasses(): boolean {
    return this.#wire.passes(this.host, this.peer.host);
  }

  /** Starts the timeout for unacknowledged data. */
  #startOverdue(): void {
    if (this.#overdue !== null || this.#state === 'closed') return;
    this.#overdue = this.#wire.clock.after(this.#wire.timeoutMs, () => {
      this.#overdue = null;
      const silent = this.peer.#vanished || !this.#outgoingPasses() || !this.#wire.passes(this.peer.host, this.host);
      if (silent) this.#close('timed out');
    });
  }

  // ---- receiving

  #receive(segment: Uint8Array): void {
    if (this.#vanished) this.#receiveAfterCrash();
    else if (this.#state === 'closed') this.#transmit((peer) => peer.#reset());
    else {
      this.#inbox.push(segment);
      this.#drain();
      if (!this.#outgoingPasses()) this.peer.#startOverdue();
    }
  }

  /** Handles traffic for a crashed socket: a restarted host sends a reset, and a host that is down stays silent. */
  #receiveAfterCrash(): void {
    if (this.#wire.isUp(this.host)) this.#transmit((peer) => peer.#reset());
    else this.peer.#startOverdue();
  }

  #receiveEnd(): void {
    if (this.#vanished) {
      this.#receiveAfterCrash();
      return;
    }
    this.#peerEnded = true;
    this.#drain();
  }

  #reset(): void {
    this.#inbox.length = 0;
    this.#close('connection reset');
  }

  #drain(): void {
    if (this.#handlers === null) return;
    while (this.#state !== 'closed' && (!this.#paused || this.#discardsInput)) {
      const segment = this.#inbox.shift();
      if (segment === undefined) {
        if (this.#peerEnded) this.#otherSideEnded();
        return;
      }
      this.#wire.trace(`${this.remote} > ${this.local} ${segment.length}`);
      if (!this.#discardsInput) this.#handlers.data(segment);
      this.peer.#taken(segment.length);
    }
  }

  #taken(count: number): void {
    this.#unread -= count;
    this.#pump();
  }

  /** Half-close is not supported: after the peer's FIN, pending writes are flushed and this side closes. */
  #otherSideEnded(): void {
    this.#reason ??= 'ended by the other side';
    if (this.#endSent) this.#close(this.#reason);
    else if (this.#state === 'open') {
      this.#state = 'ending';
      this.#discardsInput = true;
      this.#pump();
    }
  }

  #close(reason: string): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#overdue?.cancel();
    this.#wire.trace(`${this.local} closed to ${this.remote}: ${reason}`);
    for (const write of this.#writes.splice(0)) this.#later(() => write.done({ code: 'OTHER', message: reason }));
    this.#later(() => this.#handlers?.closed(reason));
  }

  #later(run: () => void): void {
    this.#wire.clock.soon(() => {
      if (!this.#vanished) run();
    });
  }
}

/** Copies `count` bytes at offset `from` of the concatenated views. */
function copyOf(views: readonly Uint8Array[], from: number, count: number): Uint8Array {
  const copy = new Uint8Array(count);
  let filled = 0;
  let skip = from;
  for (const view of views) {
    const part = view.subarray(skip, skip + count - filled);
    copy.set(part, filled);
    filled += part.length;
    skip = Math.max(0, skip - view.length);
  }
  return copy;
}
