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

/** Relays one direction of a connection. Returns the function that passes on the bytes that are due. */
function startFlow(direction: Direction, from: Socket, to: Socket, line: Line, observer?: ConnectionObserver) {
  const queue: { bytes: Buffer; readonly arrivedAt: number }[] = [];
  let queuedBytes = 0;
  let packetDueAt: number | undefined;
  let timer: NodeJS.Timeout | undefined;

  const pump = (): void => {
    clearTimeout(timer);
    const isHeld = (): boolean =>
      line.condition.held?.includes(direction) === true || to.connecting || to.writableNeedDrain;
    while (queue.length > 0 && (to.destroyed || !isHeld()) && passNext());
    if (queuedBytes > QUEUED_BYTES_MAX) from.pause();
    else from.resume();
    if (queue.length > 0 || to.destroyed || isHeld()) return;
    if (from.destroyed) to.destroySoon();
    else if (from.readableEnded) to.end();
  };

  /** Returns false if the next bytes are not due yet. */
  function passNext(): boolean {
    const next = queue[0] as { bytes: Buffer; arrivedAt: number };
    const { freeAt } = line;
    const { delayMs = 0, bytesPerSecond } = to.destroyed ? {} : line.condition;
    const now = performance.now();
    const bytes = bytesPerSecond ? next.bytes.subarray(0, PACKET_BYTES) : next.bytes;
    if (bytesPerSecond && packetDueAt === undefined) {
      packetDueAt = Math.max(now, freeAt[direction]) + (1_000 * bytes.length) / bytesPerSecond;
      freeAt[direction] = packetDueAt;
    }
    const dueAt = Math.max(next.arrivedAt + delayMs, (bytesPerSecond && packetDueAt) ?? 0);
    if (dueAt > now) {
      timer = setTimeout(pump, Math.ceil(dueAt - now));
      return false;
    }
    packetDueAt = undefined;
    queuedBytes -= bytes.length;
    next.bytes = next.bytes.subarray(bytes.length);
    if (next.bytes.length === 0) queue.shift();
    if (!to.destroyed) to.write(bytes);
    observer?.bytes(direction, bytes, !to.destroyed);
    return true;
  }

  from.on('data', (bytes: Buffer) => {
    queue.push({ bytes, arrivedAt: performance.now() });
    queuedBytes += bytes.length;
    pump();
  });
  from.on('error', () => undefined);
  from.on('end', pump).on('close', pump);
  to.on('connect', pump).on('drain', pump).on('close', pump);
  return pump;
}

export class Links {
  readonly #observe: ((socket: Socket) => ConnectionObserver | undefined) | undefined;
  readonly #line: Line = { condition: {}, freeAt: { up: 0, down: 0 } };
  readonly #relays: { readonly front: number; readonly port: number; readonly server: Server }[] = [];
  /** Each open socket, with the pump of the flow that writes to it. */
  readonly #flows = new Map<Socket, () => void>();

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
    for (const pump of this.#flows.values()) pump();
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
    this.#flows.set(node, startFlow('up', program, node, this.#line, observer));
    this.#flows.set(program, startFlow('down', node, program, this.#line, observer));
    for (const socket of [program, node]) socket.on('close', () => this.#flows.delete(socket));
    program.on('close', () => observer?.closed());
  }
}
