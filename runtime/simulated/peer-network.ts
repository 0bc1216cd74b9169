/** A seeded peer transport with latency, lost and duplicated frames, and one-way network partitions. */
import type { Clock } from '../ports.ts';
import type { PeerEndpoint, PeerTransport, PeerTransportHandlers } from '../remote/peer-transport.ts';
import type { SeededRandom } from './random.ts';

/** The frames that are on their way over one connection. */
interface Route {
  readonly to: PeerEndpoint;
  /** Its keys among the cuts and the receivers, which are too costly to build for every frame. */
  readonly link: string;
  readonly receiver: string;
  lastArrivalAt: number;
  readonly frames: Set<Buffer>;
}

export class PeerNetwork {
  /** Probabilities per frame. */
  loss = 0;
  duplication = 0;
  latencyMsMax = 1;
  /** Added to the random latency of every frame. */
  delayMs = 0;
  /** What a node can receive. All frames to it wait in one queue, which is the worst case for heartbeats. */
  bytesPerS = Number.POSITIVE_INFINITY;
  /** Sees each frame that leaves a shard, and may change it. */
  observe: ((from: string, shard: number, to: PeerEndpoint, frame: Buffer) => void) | null = null;
  readonly #clock: Clock;
  readonly #random: SeededRandom;
  readonly #receivers = new Map<string, PeerTransportHandlers>();
  /** When each node's queue will be empty. */
  readonly #freeAt = new Map<string, number>();
  readonly #cuts = new Set<string>();
  readonly #silenced = new Set<string>();

  constructor(clock: Clock, random: SeededRandom) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Silently drops the frames from one node to another. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`);
  }

  /** Silently drops the frames from and to one shard, which makes it look hung. */
  silence(name: string, shard: number): void {
    this.#silenced.add(`${name}/${shard}`);
  }

  heal(): void {
    this.#silenced.clear();
    this.#cuts.clear();
  }

  transport(name: string, shard: number): PeerTransport {
    const sender = `${name}/${shard}`;
    const routes: Route[] = [];
    const routeTo = (to: PeerEndpoint): Route => {
      for (const route of routes)
        if (route.to.shard === to.shard && route.to.name === to.name && route.to.channel === to.channel) return route;
      const keys = { link: `${name}>${to.name}`, receiver: `${to.name}/${to.shard}` };
      const route: Route = { to, ...keys, lastArrivalAt: 0, frames: new Set() };
      routes.push(route);
      return route;
    };
    let own: PeerTransportHandlers | null = null;
    return {
      open: (handlers) => {
        own = handlers;
        this.#receivers.set(sender, handlers);
      },
      send: (to, bytes) => {
        if (own === null) return;
        const route = routeTo(to);
        if (this.#cuts.has(route.link) || this.#random.chance(this.loss) || this.#silenced.has(sender)) return;
        // A duplicate may arrive after the sender has reused its buffer.
        const frame = Buffer.from(bytes);
        this.observe?.(name, shard, to, frame);
        if (this.#silenced.has(route.receiver)) return;
        const now = this.#clock.monotonic();
        const passedAt = Math.max(now, this.#freeAt.get(to.name) ?? 0) + (1_000 * frame.length) / this.bytesPerS;
        this.#freeAt.set(to.name, passedAt);
        const at = Math.max(
          passedAt + this.delayMs + this.#random.between(0.05, this.latencyMsMax),
          route.lastArrivalAt + 0.001,
        );
        route.lastArrivalAt = at;
        route.frames.add(frame);
        const deliver = (arrived: Buffer): void => {
          const receiver = this.#receivers.get(route.receiver);
          if (receiver === undefined) own?.unreachable(to, true);
          else receiver.frame(arrived);
        };
        // Real timers that are due within a millisecond fire in any order, but a frame must not overtake earlier ones.
        const arrive = (): void => {
          for (const earlier of route.frames) {
            if (!route.frames.has(frame)) break;
            route.frames.delete(earlier);
            deliver(earlier);
          }
        };
        this.#clock.after(at - now, arrive);
        if (!this.#random.chance(this.duplication)) return;
        this.#clock.after(at - now + this.#random.between(1, 50), () => {
          arrive();
          deliver(frame);
        });
      },
      close: () => {
        if (this.#receivers.get(sender) === own) this.#receivers.delete(sender);
        own = null;
      },
    };
  }
}
