/**
 * Limits the real nodes that run at once on this machine, across test files and test runs. A slot is a bound UDP port,
 * so the system frees it when its process ends.
 *
 * There are four slots per core. Their ports are on the loopback interface, so each network namespace has slots of its
 * own. A node with one shard that runs in the test's own thread takes no slot.
 */
import { createSocket, type Socket } from 'node:dgram';
import { availableParallelism } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { LONG } from './long.ts';
import { checkStageHas } from './stage.ts';

const SLOTS_MAX = 64;
/** Some test waits for slots during most of a run, and each attempt tries every port. */
const POLL_MS = 200;
/** How long a process that holds slots waits for more, before it asks to exceed the limit. */
const PATIENCE_MS = 2_000;

export type Release = () => void;

/**
 * A process without slots queues at a gate and then collects them as they become free, so that single nodes cannot starve
 * a cluster. Processes that hold slots and need more could wait for each other for ever. One of them at a time may
 * therefore exceed the limit.
 */
export class Slots {
  readonly #gatePort: number;
  readonly #excessPort: number;
  readonly #ports: readonly number[];
  /** The calls of `take` whose slots are not released yet. */
  #holders = 0;
  #excess: { readonly socket: Socket; holders: number } | null = null;
  #previous: Promise<unknown> = Promise.resolve();

  /** Uses `limit + 2` ports from `firstPort`. */
  constructor(firstPort: number, limit: number) {
    this.#gatePort = firstPort;
    this.#excessPort = firstPort + 1;
    this.#ports = Array.from({ length: limit }, (_, slot) => firstPort + 2 + slot);
  }

  /** Waits for `count` slots, or for all if there are fewer. The returned function may be called more than once. */
  take(count: number): Promise<Release> {
    const taken = this.#previous.then(() => this.#take(Math.min(count, this.#ports.length)));
    this.#previous = Promise.allSettled([taken]);
    return taken;
  }

  async #take(count: number): Promise<Release> {
    const patientUntil = performance.now() + PATIENCE_MS;
    const sockets: Socket[] = [];
    let gate: Socket | null = null;
    for (; ; await sleep(POLL_MS)) {
      if (this.#holders === 0) gate ??= await bind(this.#gatePort);
      if (this.#holders === 0 && gate === null) continue;
      for (const port of this.#ports) {
        const socket = sockets.length < count ? await bind(port) : null;
        if (socket !== null) sockets.push(socket);
      }
      if (sockets.length === count) break;
      if (gate !== null) continue;
      if (performance.now() > patientUntil && (await this.#exceed())) return this.#hold(sockets, true);
      for (const socket of sockets.splice(0)) socket.close();
    }
    gate?.close();
    return this.#hold(sockets, false);
  }

  async #exceed(): Promise<boolean> {
    if (this.#excess === null) {
      const socket = await bind(this.#excessPort);
      if (socket === null) return false;
      this.#excess = { socket, holders: 0 };
    }
    this.#excess.holders++;
    return true;
  }

  #hold(sockets: readonly Socket[], isExcess: boolean): Release {
    let isHeld = true;
    this.#holders++;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      this.#holders--;
      for (const socket of sockets) socket.close();
      if (!isExcess || this.#excess === null || --this.#excess.holders > 0) return;
      this.#excess.socket.close();
      this.#excess = null;
    };
  }
}

/** Binds a loopback UDP port until the socket is closed or this process ends. Returns null if the port is taken. */
export function bind(port: number): Promise<Socket | null> {
  const socket = createSocket('udp4').unref();
  return new Promise((resolve, reject) => {
    socket.once('error', (error: NodeJS.ErrnoException) => {
      socket.close();
      if (error.code === 'EADDRINUSE' || error.code === 'EACCES') resolve(null);
      else reject(error);
    });
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(socket));
  });
}

/** The ports lie below those of `freePorts`. */
const machine = new Slots(10_100, Math.min(SLOTS_MAX, 4 * availableParallelism()));

/** More than half of the slots of two cores, so that those run one cluster at a time. */
const CLUSTER_SLOTS_MIN = 5;

/** Waits until this machine has room for one more node, or for a cluster of that many nodes. */
export function takeSlots(nodes: number): Promise<Release> {
  // The full size of a test may be a cluster instead of one node.
  checkStageHas(nodes > 1 && !LONG ? 'a real cluster' : 'a real node');
  return machine.take(nodes > 1 ? Math.max(nodes, CLUSTER_SLOTS_MIN) : nodes);
}

/** Holds the slots of `count` nodes while `start` runs, and then until the result has been stopped. */
export async function withSlots<Started extends { stop(): Promise<unknown> }>(
  count: number,
  start: () => Promise<Started>,
): Promise<Started> {
  const release = await takeSlots(count);
  try {
    const started = await start();
    const stop = started.stop.bind(started);
    return Object.assign(started, { stop: () => stop().finally(release) });
  } catch (error) {
    release();
    throw error;
  }
}
