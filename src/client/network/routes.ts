/** What a client knows about a cluster's nodes and leaders. Any node forwards requests, so stale routes only cost a hop. */
import type { TopicId } from '../../model/ids.ts';
import type { NodeRoute } from '../../requests/calls/cluster.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import type { ServerAddress } from '../ports.ts';
import { ignore } from '../wait.ts';

export const sameAddress = (a: ServerAddress, b: ServerAddress): boolean => a.host === b.host && a.port === b.port;

export class Routes {
  cluster = '';
  /** Empty for a standalone node. */
  nodes: readonly NodeRoute[] = [];
  /** The topics in use, with the leader of each partition; null until they are known. */
  readonly leaders = new Map<TopicId, readonly number[] | null>();
  /** For the same topics, the in-sync replicas of each partition. */
  readonly inSync = new Map<TopicId, readonly (readonly number[] | undefined)[]>();
  onNewTopic: () => void = ignore;
  readonly #listeners = new Set<(failed: readonly number[]) => void>();

  /** The first call for a topic starts a lookup. */
  leaderOf({ topic, partition }: TopicIdPartition): NodeRoute | undefined {
    if (this.nodes.length === 0) return undefined;
    if (!this.leaders.has(topic)) {
      this.leaders.set(topic, null);
      this.onNewTopic();
    }
    const leader = this.leaders.get(topic)?.[partition];
    return this.nodes.find(({ node, alive }) => alive && node === leader);
  }

  /** An in-sync replica in the rack, and otherwise the leader. */
  nearest(topicPartition: TopicIdPartition, rack: string | undefined): NodeRoute | undefined {
    const leader = this.leaderOf(topicPartition);
    if (rack === undefined || leader?.rack === rack) return leader;
    const inSync = this.inSync.get(topicPartition.topic)?.[topicPartition.partition];
    const near = this.nodes.filter((route) => route.alive && route.rack === rack && inSync?.includes(route.node));
    return near[topicPartition.partition % near.length] ?? leader;
  }

  /** The configured servers followed by the other nodes. */
  withSeeds(seeds: readonly ServerAddress[]): ServerAddress[] {
    return [...seeds, ...this.nodes.filter((node) => !seeds.some((seed) => sameAddress(seed, node)))];
  }

  update(cluster: string, nodes: readonly NodeRoute[]): void {
    const failed = this.nodes
      .filter((old) => old.alive && !nodes.some(({ node, alive }) => alive && node === old.node))
      .map(({ node }) => node);
    this.cluster = cluster;
    this.nodes = nodes;
    for (const listener of this.#listeners) listener(failed);
  }

  /** `run` receives the nodes that have just failed or left. Returns a function that unsubscribes. */
  onChange(run: (failed: readonly number[]) => void): () => void {
    this.#listeners.add(run);
    return () => void this.#listeners.delete(run);
  }
}
