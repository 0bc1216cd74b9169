/**
 * The cluster that all connections of a client talk to. Topic ids, offsets and leases mean something else in another
 * cluster, such as a broker that was restarted on an empty folder, so their holders must drop them when it is replaced.
 */
import { CallboardError } from '../errors.ts';
import type { Greeting } from './wire.ts';

export const clusterReplaced = (): CallboardError =>
  new CallboardError('CLUSTER_REPLACED', 'the server now belongs to another cluster, or has started without its data');

export class ClusterIdentity {
  /** Rises with each replacement. */
  generation = 0;
  readonly #listeners = new Set<(error: CallboardError) => void>();
  #id: string | undefined;

  /** Returns whether a connection with this handshake response may be used. */
  admit({ cluster, nodes }: Greeting, mayReplace: boolean): boolean {
    // A node reports the id of its own folder until it has the cluster's metadata.
    if (nodes?.length === 0) return this.#id === undefined || this.#id === cluster;
    this.#id ??= cluster;
    if (this.#id === cluster) return true;
    if (!mayReplace) return false;
    this.#id = cluster;
    this.generation++;
    for (const listener of [...this.#listeners]) listener(clusterReplaced());
    return true;
  }

  /** Calls `run` before any request goes to the new cluster. Returns a function that unsubscribes. */
  onReplaced(run: (error: CallboardError) => void): () => void {
    this.#listeners.add(run);
    return () => void this.#listeners.delete(run);
  }
}
