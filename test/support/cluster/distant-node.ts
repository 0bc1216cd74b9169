/** Loopback proxies in front of a node's cluster ports, which delay what it receives and limit its rate. */
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Settings } from '../../../src/settings/settings.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';

const HOST = '127.0.0.1';

export class DistantNode {
  /** Shared by all connections to the node. */
  bytesPerS = Number.POSITIVE_INFINITY;
  settings: Partial<Settings> = {};
  readonly #delayMs: number;
  readonly #servers: Server[] = [];
  #freeAt = 0;

  constructor(roundTripMs: number) {
    this.#delayMs = roundTripMs / 2;
  }

  async listen(shards: number): Promise<void> {
    const outer = await freePorts(2 * shards);
    const inner = outer + shards;
    this.settings = { shards, 'cluster.port': inner, 'cluster.advertised': `${HOST}:${outer}` };
    for (let shard = 0; shard < shards; shard++) {
      const server = createServer({ noDelay: true }, (peer) => {
        const node = connect({ host: HOST, port: inner + shard, noDelay: true });
        this.#forward(peer, node, (bytes) => this.#reserve(bytes));
        this.#forward(node, peer, () => performance.now());
      });
      this.#servers.push(server);
      await once(server.listen(outer + shard, HOST), 'listening');
    }
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }

  /** Returns when the bytes will have passed. */
  #reserve(bytes: number): number {
    this.#freeAt = Math.max(this.#freeAt, performance.now()) + (1_000 * bytes) / this.bytesPerS;
    return this.#freeAt;
  }

  #forward(from: Socket, to: Socket, passedAt: (bytes: number) => number): void {
    let previous = Promise.resolve();
    const inOrder = (bytes: number, run: () => void): void => {
      const due = sleep(Math.max(0, passedAt(bytes) + this.#delayMs - performance.now()));
      previous = previous.then(() => due).then(run);
    };
    from.on('data', (chunk: Buffer) => inOrder(chunk.length, () => to.write(chunk)));
    from.on('error', () => from.destroy()).on('close', () => inOrder(0, () => to.destroySoon()));
  }
}
