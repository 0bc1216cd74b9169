/** A network path between a client and its nodes. Its connections share the bandwidth, and its buffers are unlimited. */
import type { Clock, Transport } from '../../../src/client/ports.ts';

interface Flow {
  readonly chunks: Uint8Array[];
  deliver(piece: Uint8Array): void;
}

/** Sends a piece of each connection in turn. */
class Direction {
  bytes = 0;
  /** Delays the next piece. */
  pauseMs = 0;
  readonly #link: SlowLink;
  readonly #flows = new Set<Flow>();
  #isBusy = false;

  constructor(link: SlowLink) {
    this.#link = link;
  }

  send(clock: Clock, flow: Flow, chunk: Uint8Array): void {
    flow.chunks.push(chunk);
    this.#flows.add(flow);
    if (!this.#isBusy) this.#next(clock);
  }

  drop(flow: Flow): void {
    this.#flows.delete(flow);
  }

  #next(clock: Clock): void {
    const { bytesPerS, roundTripMs, isSilent } = this.#link;
    const [flow] = isSilent ? [] : this.#flows;
    this.#isBusy = flow !== undefined;
    if (flow === undefined) return;
    const chunk = flow.chunks.shift() as Uint8Array;
    const piece = chunk.subarray(0, bytesPerS / 8);
    if (piece.length < chunk.length) flow.chunks.unshift(chunk.subarray(piece.length));
    this.#flows.delete(flow);
    if (flow.chunks.length > 0) this.#flows.add(flow);
    this.bytes += piece.length;
    clock.after(this.pauseMs + (1_000 * piece.length) / bytesPerS, () => {
      clock.after(roundTripMs / 2, () => flow.deliver(piece));
      this.#next(clock);
    });
    this.pauseMs = 0;
  }
}

export class SlowLink {
  readonly bytesPerS: number;
  readonly roundTripMs: number;
  readonly up = new Direction(this);
  readonly down = new Direction(this);
  isSilent = false;
  /** How many connections the client has closed. */
  closes = 0;
  /** Resets the connection on which the node sends this text, once. */
  resetsAt: string | undefined;

  constructor(bytesPerS: number, roundTripMs: number) {
    this.bytesPerS = bytesPerS;
    this.roundTripMs = roundTripMs;
  }

  get bytes(): number {
    return this.up.bytes + this.down.bytes;
  }

  carry(inner: Transport, clock: Clock): Transport {
    return {
      open: (server, handlers) => {
        let isClosed = false;
        const down: Flow = { chunks: [], deliver: handlers.data };
        const up: Flow = { chunks: [], deliver: (piece) => socket.write([piece]) };
        const socket = inner.open(server, {
          opened: () => void clock.after(this.roundTripMs, () => isClosed || handlers.opened()),
          drained: handlers.drained,
          data: (chunk) => {
            if (!this.resetsAt || !Buffer.from(chunk).includes(this.resetsAt))
              return this.down.send(clock, down, chunk);
            this.resetsAt = undefined;
            socket.close();
          },
          closed: (error) => this.isSilent || handlers.closed(error),
        });
        return {
          write: (chunks) => {
            this.up.send(clock, up, Buffer.concat(chunks));
            return true;
          },
          close: () => {
            isClosed = true;
            this.closes++;
            this.up.drop(up);
            this.down.drop(down);
            socket.close();
            if (this.isSilent) clock.soon(() => handlers.closed());
          },
        };
      },
    };
  }
}
