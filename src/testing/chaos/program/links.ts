/** TCP relays between the program and the nodes, which can hold, delay, throttle and reset its connections. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';

/** `up` is from the program to a node. */
export type Direction = 'up' | 'down';

export interface LinkCondition {
  /** No bytes move in these directions. */
  readonly held?: readonly Direction[];
  readonly delayMs?: number;
  /** For each direction, shared by all connections. */
  readonly bytesPerSecond?: number;
}

export interface ConnectionObserver {
  /** @param hasArrived false for bytes that were still on the link when the connection ended. */
  bytes(direction: Direction, bytes: Buffer, hasArrived: boolean): void;
  closed(): void;
}

/** The sender is paused while this much waits on the link. */
const QUEUED_BYTES_MAX = 256 * 1_024;
const PACKET_BYTES = 1_400;

interface Line {
  condition: LinkCondition;
  /** When a thin link will have sent the packets that it has taken. */
  readonly freeAt: Record<Direction, number>;
}

/** One direction of a connection. */
class Flow {
  readonly #direction: Direction;
  readonly #from: Socket;
  readonly #to: Socket;
  readonly #line: Line;
  readonly #observer: ConnectionObserver | undefined;
  readonly #queue: { bytes: Buffer; readonly arrivedAt: number }[] = [];
  #queuedBytes = 0;
  #packetDueAt: number | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(direction: Direction, from: Socket, to: Socket, line: Line, observer: ConnectionObserver | undefined) {
    this.#direction = direction;
    this.#from = from;
    this.#to = to;
    this.#line = line;
    this.#observer = observer;
    from.on('data', (bytes: Buffer) => {
      this.#queue.push({ bytes, arrivedAt: performance.now() });
      this.#queuedBytes += bytes.length;
      this.pump();
    });
    from
      .on('error', () => undefined)
      .on('end', this.pump)
      .on('close', this.pump);
    to.on('connect', this.pump).on('drain', this.pump).on('close', this.pump);
  }

  readonly pump = (): void => {
    clearTimeout(this.#timer);
    const [from, to] = [this.#from, this.#to];
    const isHeld = (): boolean =>
      this.#line.condition.held?.includes(this.#direction) === true || to.connecting || to.writableNeedDrain;
    while (this.#queue.length > 0 && (to.destroyed || !isHeld()) && this.#passNext());
    if (this.#queuedBytes > QUEUED_BYTES_MAX) from.pause();
    else from.resume();
    if (this.#queue.length > 0 || to.destroyed || isHeld()) return;
    if (from.destroyed) to.destroySoon();
    else if (from.readableEnded) to.end();
  };

  /** Returns false if the next bytes are not due yet. */
  #passNext(): boolean {
    const next = this.#queue[0] as { bytes: Buffer; arrivedAt: number };
    const { freeAt } = this.#line;
    const { delayMs = 0, bytesPerSecond } = this.#to.destroyed ? {} : this.#line.condition;
    const now = performance.now();
    const bytes = bytesPerSecond ? next.bytes.subarray(0, PACKET_BYTES) : next.bytes;
    if (bytesPerSecond && this.#packetDueAt === undefined) {
      this.#packetDueAt = Math.max(now, freeAt[this.#direction]) + (1_000 * bytes.length) / bytesPerSecond;
      freeAt[this.#direction] = this.#packetDueAt;
    }
    const dueAt = Math.max(next.arrivedAt + delayMs, (bytesPerSecond && this.#packetDueAt) ?? 0);
    if (dueAt > now) {
      this.#timer = setTimeout(this.pump, Math.ceil(dueAt - now));
      return false;
    }
    this.#packetDueAt = undefined;
    this.#queuedBytes -= bytes.length;
    next.bytes = next.bytes.subarray(bytes.length);
    if (next.bytes.length === 0) this.#queue.shift();
    if (!this.#to.destroyed) this.#to.write(bytes);
    this.#observer?.bytes(this.#direction, bytes, !this.#to.destroyed);
    return true;
  }
}

export class Links {
  readonly #observe: ((socket: Socket) => ConnectionObserver | undefined) | undefined;
  readonly #line: Line = { condition: {}, freeAt: { up: 0, down: 0 } };
  readonly #relays: { readonly front: number; readonly port: number; readonly server: Server }[] = [];
  /** Each open socket, with the flow that writes to it. */
  readonly #flows = new Map<Socket, Flow>();

  constructor(observe?: (socket: Socket) => ConnectionObserver | undefined) {
    this.#observe = observe;
  }

  /** Relays the connections to the port `front` to a node's `port`. */
  async listen(front: number, port: number): Promise<void> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#accept(socket, port));
    await once(server.listen(front, '127.0.0.1'), 'listening');
    this.#relays.push({ front, port, server });
  }

  /** The port of the relay before this port, if it has one. */
  readonly frontOf = (port: number): number => this.#relays.find((relay) => relay.port === port)?.front ?? port;

  /** The inverse of {@link frontOf}. */
  behind(front: number): number {
    return this.#relays.find((relay) => relay.front === front)?.port ?? front;
  }

  set condition(condition: LinkCondition) {
    this.#line.condition = condition;
    for (const flow of this.#flows.values()) flow.pump();
  }

  /** Both ends of every connection get a TCP reset, and the bytes on the link are lost. */
  reset(): void {
    for (const socket of this.#flows.keys())
      if (socket.readyState === 'open') socket.resetAndDestroy();
      else socket.destroy();
  }

  close(): void {
    this.reset();
    for (const { server } of this.#relays) server.close();
  }

  #accept(program: Socket, port: number): void {
    const node = connect({ host: '127.0.0.1', port, allowHalfOpen: true, noDelay: true });
    const observer = this.#observe?.(program);
    this.#flows.set(node, new Flow('up', program, node, this.#line, observer));
    this.#flows.set(program, new Flow('down', node, program, this.#line, observer));
    for (const socket of [program, node]) socket.on('close', () => this.#flows.delete(socket));
    program.on('close', () => observer?.closed());
  }
}
