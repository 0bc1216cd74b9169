/** Runs the real client against a simulated cluster, on its clock and network. */
import { setImmediate as afterMicrotasks } from 'node:timers/promises';
import type { Socket } from '../../../runtime/ports.ts';
import { type Client, type ConnectOptions, connect } from '../../../src/client/index.ts';
import type { Clock, Transport } from '../../../src/client/ports.ts';
import type { SimulatedCluster, Task } from '../../../src/testing/simulation/cluster.ts';
import { NATIVE_PORT } from '../../../src/testing/simulation/node.ts';

/** One process with a client. */
export interface Program {
  readonly client: Client;
  /** The requests that it has written. */
  readonly writes: number;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** Like `kill -9`: what it has written arrives, its sockets close, and none of its callbacks runs again. */
  kill(): void;
  readonly isDead: boolean;
}

const QUIET = { info() {}, warn() {}, error() {} };

export class Programs {
  readonly #cluster: SimulatedCluster;
  /** A program has had a callback, so its promises must run before time goes on. */
  #hasRun = true;
  #count = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Advances time until the work has ended. */
  async run<T>(work: Promise<T>, timeoutMs: number): Promise<T> {
    const { world, violations } = this.#cluster;
    const deadline = world.clock.monotonic() + timeoutMs;
    let hasEnded = false;
    const end = (): void => {
      hasEnded = true;
    };
    work.then(end, end);
    for (this.#hasRun = true; !hasEnded; world.clock.step()) {
      if (violations.length > 0) throw new Error(violations.join('\n'));
      if (world.clock.monotonic() > deadline) throw new Error(`not finished within ${timeoutMs} simulated ms`);
      if (!this.#hasRun) continue;
      this.#hasRun = false;
      await afterMicrotasks();
      if (hasEnded) break;
    }
    return work;
  }

  sleep(ms: number): Promise<void> {
    return this.perform(this.#cluster.sleep(ms));
  }

  perform(task: Task<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#hasRun = true;
        resolve();
      };
      this.#cluster.spawn(
        (function* () {
          yield* task;
          end();
        })(),
      );
    });
  }

  /** @param adjust returns options that replace the usual ones. */
  async start(adjust?: (transport: Transport, clock: Clock) => ConnectOptions): Promise<Program> {
    const { world, nodes } = this.#cluster;
    const name = `program-${++this.#count}`;
    const network = world.internet.host(name);
    const sockets = new Set<Socket>();
    const state = { isDead: false, writes: 0 };
    const call = (run: () => void): void => {
      this.#hasRun = true;
      if (!state.isDead) run();
    };
    const clock: Clock = {
      now: () => world.clock.now(),
      monotonicMs: () => world.clock.monotonic(),
      after: (ms, run) => world.clock.after(ms, () => call(run)).cancel,
      soon: (run) => world.clock.soon(() => call(run)),
    };
    const transport: Transport = {
      open({ host, port }, handlers) {
        let socket: Socket | undefined;
        let isClosed = false;
        const closed = (reason?: string): void => {
          if (isClosed) return;
          isClosed = true;
          sockets.delete(socket as Socket);
          clock.soon(() => handlers.closed(reason === undefined ? undefined : new Error(reason)));
        };
        const data = (chunk: Uint8Array): void => call(() => isClosed || handlers.data(Buffer.from(chunk)));
        network.connect(host, port, { data, closed }, (error, opened) => {
          if (opened === undefined) closed(error ?? 'refused');
          else if (isClosed || state.isDead) opened.destroy();
          else {
            socket = opened;
            sockets.add(opened);
            call(() => handlers.opened());
          }
        });
        return {
          write(chunks) {
            state.writes++;
            if (!state.isDead && !isClosed) socket?.write([Buffer.concat(chunks)], () => {});
            return true;
          },
          close() {
            if (!state.isDead) socket?.destroy();
            closed();
          },
        };
      },
    };
    const source = world.random.fork();
    const random = { next: () => source.next(), uuid: () => Buffer.from(source.bytes(16)).toString('hex') };
    const servers = nodes.map((node) => `${node.name}:${NATIVE_PORT}`);
    const first = world.random.below(servers.length);
    const options = { transport, clock, random, logger: QUIET, ...adjust?.(transport, clock) };
    const client = await connect([...servers.slice(first), ...servers.slice(0, first)], options).catch(() => null);
    if (client === null) return this.start(adjust);
    return Object.assign(state, {
      client,
      sleep: (ms: number, signal?: AbortSignal) =>
        new Promise<void>((resolve, reject) => {
          clock.after(ms, resolve);
          signal?.addEventListener('abort', () => reject(new Error('interrupted')));
        }),
      kill(): void {
        state.isDead = true;
        for (const socket of sockets) socket.end();
      },
    });
  }
}
