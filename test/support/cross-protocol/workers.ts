/** A worker of each protocol on each node, which holds its jobs while the cluster changes. */
import type { Client, Producer } from '../../../src/client/index.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import type { CLIENTS } from './clients.ts';
import { JOBS_TOPIC, PARTITIONS, PROTOCOLS } from './cluster.ts';
import { Peer, waitForAll } from './load.ts';

export class Workers {
  readonly peers: Peer[];
  readonly #producer: Producer;
  #added = 0;
  /** Running jobs end when this resolves. */
  #ended = Promise.resolve();

  constructor(nodes: readonly TestNode[], admin: Client) {
    this.peers = PROTOCOLS.flatMap((protocol) => nodes.map((node) => new Peer(protocol, node, true)));
    this.#producer = admin.producer();
  }

  async start(clients: typeof CLIENTS, timeoutMs: number): Promise<void> {
    await Promise.all(
      this.peers.map((peer) =>
        clients[peer.protocol]({
          node: peer.node,
          timeoutMs,
          isWorker: true,
          onMessage: ({ payload }) => {
            peer.receive(String(payload));
            return this.#ended;
          },
          onError: (error) => {
            peer.lastError = String(error);
            peer.notice(peer.lastError);
          },
        }),
      ),
    );
  }

  /** Runs `change` while every worker holds a job. Returns the failures. */
  async holdJobsDuring(change: () => Promise<void>): Promise<string[]> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#ended = promise;
    const before = this.#added;
    await this.#addJobs();
    const idle = await waitForAll(this.peers, 'has no job', ({ received }) => received.values.size > before);
    await change().finally(resolve);
    // A job that was delivered again arrives before these.
    await this.#addJobs();
    return [
      ...idle,
      ...(await waitForAll(this.peers, 'lacks jobs', ({ received }) => received.values.size === this.#added)),
    ];
  }

  #addJobs(): Promise<unknown> {
    return this.#producer.sendBatch(
      Array.from({ length: PARTITIONS }, (_, partition) => {
        const id = `job-${this.#added++}`;
        return { topic: JOBS_TOPIC, partition, key: id, value: id, headers: { id } };
      }),
    );
  }
}
