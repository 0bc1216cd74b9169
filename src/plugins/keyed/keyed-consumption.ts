/**
 * Runs a plugin's keyed actors as two stages of one consumer. A SourceCursor copies each message to the repartition topic,
 * into the partition of its actor. There an ActorCursor runs the handlers on that partition's store.
 *
 * The inbox is a source like any other. So it does not matter how a client hashes keys, and no client needs a right on the
 * repartition topic, with which it could read or forge the messages of other topics.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { actorTopicsOf, PARTITION_KEY, type StuckActors } from '../../model/components/keyed-actors.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { faultOf } from '../broker.ts';
import type { PluginTools } from '../worker/consumer.ts';
import { Consumption } from '../worker/consumption.ts';
import type { OffsetStore } from '../worker/offset-store.ts';
import type { Cursor } from '../worker/tailer.ts';
import type { StoreMeter } from '../worker/transactional-offset-store.ts';
import type { Stall } from '../worker-protocol.ts';
import { ActorCursor, type PartitionServices } from './actor-cursor.ts';
import { CrashFinder } from './crash-finder.ts';
import { Growth } from './growth.ts';
import { ActorMemory, MeteredValues } from './memory.ts';
import { Setup } from './setup.ts';
import { SourceCursor } from './source-cursor.ts';
import { partitionRecordOf } from './split-cursor.ts';
import type { KeyedTools } from './tools.ts';
import { newerVersion, Versions } from './versions.ts';
import { Watermark } from './watermark.ts';

const SETUP_RETRY_MS = 1_000;

export class KeyedConsumption extends Consumption {
  readonly reopensOnGrowth: string;
  override readonly versions: Versions;
  protected override readonly meter: StoreMeter;
  readonly #tools: KeyedTools;
  readonly #services: PartitionServices;
  readonly #growth: Growth;
  readonly #setup: Setup;
  /** Partitions that open at the same time share it. */
  #preparing: Promise<void> | undefined;

  constructor(shared: PluginTools) {
    super(shared);
    const name = pluginOfGroup(shared.plan.group);
    const behavior = shared.plan.actors as KeyedTools['behavior'];
    const tools = { ...this.tools, name, behavior, version: behavior.version ?? 1, topics: actorTopicsOf(name) };
    const memory = new ActorMemory(tools.worker.memoryBytes, () => this.stores);
    this.reopensOnGrowth = tools.topics.repartition;
    this.#growth = new Growth(tools);
    this.#tools = tools;
    this.#setup = new Setup(tools);
    this.versions = new Versions(tools);
    this.meter = { create: () => new MeteredValues(), check: () => memory.checkLoad() };
    this.#services = {
      finder: new CrashFinder(tools),
      memory,
      watermark: new Watermark(tools, (topic) => topic.name !== tools.topics.repartition && this.reads(topic)),
      versions: this.versions,
      replies: new WeakMap(),
      cursors: new Set(),
      committed: () => this.#measure(),
    };
  }

  override get stuckActors(): StuckActors | undefined {
    const all = [...this.#services.cursors].flatMap(({ stuck }) => stuck ?? []);
    return all[0] && { ...all[0], count: all.reduce((sum, { count }) => sum + count, 0) };
  }

  protected override async checkActors(): Promise<void> {
    await this.#setup.check();
    await this.versions.check();
  }

  override async start(stalls: readonly Stall[]): Promise<void> {
    await super.start(stalls);
    await this.#createTopics();
  }

  override reads(topic: LedPartition['topic']): boolean {
    return super.reads(topic) && !(isReadOnly(topic.mirror) && topic.name.startsWith(`${this.#tools.plan.group}.`));
  }

  override async choose(led: readonly LedPartition[]): Promise<readonly LedPartition[]> {
    return (await this.versions.choose(led)).filter(({ topic }) => this.reads(topic));
  }

  override assigned(partitions: ReadonlySet<PartitionId>): void {
    super.assigned(partitions);
    this.#services.watermark.topicsChanged();
    this.#measure();
  }

  override async open(partition: LedPartition, restartAt: Offset | null): Promise<Cursor> {
    this.#preparing ??= this.#setup.prepare().finally(() => {
      this.#preparing = undefined;
    });
    await this.#preparing;
    const offsetStore = await this.openOffsetStore(partition, restartAt);
    const { version } = partitionRecordOf(this.#tools, offsetStore);
    // The cluster's mark lacks this version after a restore, or after a crash that followed the commit.
    await this.versions.record(version);
    if (version > this.#tools.version) throw newerVersion(version, this.#tools.version);
    return this.#growth.cursorOn(partition, offsetStore, (repartition) =>
      this.#run(partition, offsetStore, repartition),
    );
  }

  /** Skips the check for a move to more partitions, so it is only for a broker in memory. */
  override cursorOn(partition: LedPartition, offsetStore: OffsetStore): Cursor {
    return this.#run(partition, offsetStore);
  }

  #run(partition: LedPartition, offsetStore: OffsetStore, repartition?: Topic): Cursor {
    this.#services.watermark.topicsChanged();
    this.#measure();
    return partition.topic.name === this.#tools.topics.repartition
      ? new ActorCursor(
          this.#tools,
          this.#services,
          { ...partition, topic: repartition ?? partition.topic },
          offsetStore,
        )
      : new SourceCursor(this.#tools, this.#services.finder, partition, offsetStore, repartition?.partitions.length);
  }

  /** A cluster that is starting cannot create topics yet, and without them no partition would be opened to try again. */
  async #createTopics(): Promise<void> {
    const { clock, failures } = this.#tools;
    await this.#setup.createTopics().catch((error) => {
      failures.report('creating the topics', faultOf(error).message);
      clock.after(SETUP_RETRY_MS, () => void this.#createTopics());
    });
  }

  #measure(): void {
    const { gauge } = this.#tools.actor.context;
    const { memory, replies } = this.#services;
    memory.measure();
    const counts = this.stores.map(
      (store) => store.size - Number(store.has(PARTITION_KEY)) - (replies.get(store)?.size ?? 0),
    );
    gauge(
      'actors',
      counts.reduce((sum, count) => sum + count, 0),
    );
    gauge('actors_memory_ratio', memory.bytes / memory.bytesMax);
  }
}
