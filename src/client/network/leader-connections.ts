/** A producer's or fetcher's direct connections to partition leaders, opened on first use. */

import type { NodeRoute } from '../../requests/calls/cluster.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { NODE_IS_DOWN } from '../errors.ts';
import { ReconnectingConnection } from './reconnecting-connection.ts';
import { sameAddress } from './routes.ts';
import type { Greeting } from './wire.ts';

export class LeaderConnections {
  readonly #main: ReconnectingConnection;
  readonly #onChange: () => void;
  readonly #direct = new Map<number, { route: NodeRoute; connection: ReconnectingConnection }>();
  readonly #subscriptions: ((() => void) | undefined)[];
  #closed = false;

  /** @param onChange called when a connection opens or closes, or the routes change. */
  constructor(main: ReconnectingConnection, onChange: () => void) {
    this.#main = main;
    this.#onChange = onChange;
    this.#subscriptions = [main.onReady(onChange), main.options.routes?.onChange(() => this.#routesChanged())];
  }

  /** The handshake response of any established connection. */
  get greeting(): Greeting | null {
    return (
      this.#main.greeting ??
      [...this.#direct.values()].find(({ connection }) => connection.isReady)?.connection.greeting ??
      null
    );
  }

  /**
   * Falls back to the main connection, whose node forwards, while the leader is unknown or cannot be reached.
   * @param rack prefers a follower in this rack, for reading.
   */
  connectionFor(topicPartition: TopicIdPartition, rack?: string): ReconnectingConnection {
    const { routes } = this.#main.options;
    const route = routes?.nearest(topicPartition, rack);
    if (route === undefined || route.node === this.#main.greeting?.node || this.#closed) return this.#main;
    const connection = this.#direct.get(route.node)?.connection ?? this.#open(route);
    // Behind a tunnel or NAT, an advertised address may lead to another cluster.
    return connection.greeting?.cluster === routes?.cluster ? connection : this.#main;
  }

  close(): void {
    this.#closed = true;
    for (const unsubscribe of this.#subscriptions) unsubscribe?.();
    for (const { connection } of this.#direct.values()) connection.close();
  }

  #open(route: NodeRoute): ReconnectingConnection {
    const connection = new ReconnectingConnection({
      ...this.#main.options,
      servers: [route],
      routes: undefined,
      onDisconnect: this.#onChange,
    });
    connection.onReady(this.#onChange);
    // An advertised address that has never been reachable is no failure, since the main connection serves instead.
    connection.onRepeatedTimeout = (error) => connection.server !== '' && this.#main.onRepeatedTimeout(error);
    this.#direct.set(route.node, { route, connection });
    return connection;
  }

  #routesChanged(): void {
    for (const [node, { route, connection }] of this.#direct) {
      if (this.#main.options.routes?.nodes.some((now) => now.node === node && now.alive && sameAddress(now, route)))
        continue;
      this.#direct.delete(node);
      // Fails the pending requests as DISCONNECTED, which is retriable, instead of CLOSED.
      connection.reconnect(NODE_IS_DOWN);
      connection.close();
    }
    this.#onChange();
  }
}
