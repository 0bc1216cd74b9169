/**
 * Finds the messages that wait because the node that should read them does not have the plugin. That node cannot know of
 * them, so the node with the lowest id among those that have the plugin reports them.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import type { NodeId, PartitionIndex } from '../../model/ids.ts';
import type { Broker } from '../broker.ts';
import { machineMs, type Wait } from '../worker-protocol.ts';
import type { Consumption } from './consumption.ts';

const CHECK_MS = 5_000;
/** A check asks about each partition, so many partitions get pauses of this many times its duration. */
const REST_FACTOR = 20;
const REST_MS_MAX = 60_000;

export class UnreadPartitions {
  readonly #broker: Broker;
  readonly #plugin: string;
  readonly #consumption: Consumption;
  /** The first waiting partition of each node that lacks the plugin. */
  #waits = new Map<NodeId, Wait>();
  #checkAt = machineMs() + CHECK_MS;

  constructor(broker: Broker, group: string, consumption: Consumption) {
    this.#broker = broker;
    this.#plugin = pluginOfGroup(group);
    this.#consumption = consumption;
  }

  get waits(): Wait[] {
    return [...this.#waits.values()];
  }

  /** Call regularly. */
  async check(): Promise<void> {
    const startedAt = machineMs();
    if (startedAt < this.#checkAt) return;
    this.#checkAt = Number.POSITIVE_INFINITY;
    // A check fails while a leader or the group's coordinator is changing, and the next one then decides.
    this.#waits = await this.#findWaits().catch(() => this.#waits);
    const now = machineMs();
    this.#checkAt = now + Math.min(REST_MS_MAX, Math.max(CHECK_MS, REST_FACTOR * (now - startedAt)));
  }

  async #findWaits(): Promise<Map<NodeId, Wait>> {
    const broker = this.#broker;
    const waits = new Map<NodeId, Wait>();
    const lacking = await this.#nodesWithoutPlugin();
    for (const partition of lacking.length > 0 ? await this.#partitions() : []) {
      const node = await broker.leaderOf(this.#consumption.selection.ledWith ?? partition.id);
      if (!lacking.includes(node) || waits.has(node) || !(await this.#consumption.hasUnread(partition))) continue;
      const text = `${partition.topic.name}/${partition.index}: waiting for node ${node}, which should read it but does not have the plugin`;
      waits.set(node, { since: this.#waits.get(node)?.since ?? machineMs(), text, isFailure: false });
      if (waits.size === lacking.length) break;
    }
    return waits;
  }

  /** Returns none if another node reports them. */
  async #nodesWithoutPlugin(): Promise<NodeId[]> {
    const broker = this.#broker;
    const call = { kind: 'manage', action: 'names', name: '', local: true } as const;
    const lacking: NodeId[] = [];
    for (const node of (await broker.gateway<NodeId[]>({ type: 'liveNodes' })).sort((one, other) => one - other)) {
      if (node === broker.node) continue;
      const names = await broker.gateway<string[]>({ type: 'pluginCall', call }, node);
      if (!names.includes(this.#plugin)) lacking.push(node);
      else if (node < broker.node) return [];
    }
    return lacking;
  }

  async #partitions(): Promise<LedPartition[]> {
    return (await this.#broker.topics())
      .filter((topic) => this.#consumption.reads(topic))
      .flatMap((topic) => topic.partitions.map((id, index) => ({ id, index: index as PartitionIndex, topic })));
  }
}
