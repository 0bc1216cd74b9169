/** Connects a plugin's consumer to the partitions that this node reads for it, and to the offset stores of their progress. */

import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import { coordinatorOf } from '../../core/group/hash.ts';
import { actorTopicsOf, type StuckActors } from '../../model/components/keyed-actors.ts';
import { pluginOfGroup } from '../../model/components/plugins.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { faultOf } from '../broker.ts';
import type { Versions } from '../keyed/versions.ts';
import { requireAccess } from '../owner.ts';
import type { Stall } from '../worker-protocol.ts';
import { BatchLimit } from './batch-limit.ts';
import { ConsumerCursor, type ConsumerTools, KEYED_ACTORS_HINT, type PluginTools, Stalls } from './consumer.ts';
import { firstStartOf, noteStart, startIn } from './first-start.ts';
import { HandlerFailures } from './handler-failures.ts';
import { KeyOrder } from './key-order.ts';
import { findStart, type OffsetStore, openGroupOffsetStore, type StartAt } from './offset-store.ts';
import { hasStorePerPartition, type ReadPartition, RedriveCursor, redrivenFor } from './redrive.ts';
import { SinkCursor } from './sink.ts';
import type { StoredValues } from './store.ts';
import type { Cursor, TailedSource } from './tailer.ts';
import { type StoreMeter, Task } from './transactional-offset-store.ts';

function refuseStore(): never {
  throw new TypeError(`only consume.handle and the writers of a sink have the store; ${KEYED_ACTORS_HINT}`);
}

export class Consumption implements TailedSource {
  readonly selection: TailedSource['selection'];
  /** Only keyed actors have versions. */
  readonly versions: Versions | undefined;
  protected readonly tools: ConsumerTools;
  protected readonly meter: StoreMeter | undefined;
  readonly #keyOrder: KeyOrder;
  /** By partition. A singleton has one, under the key null. */
  readonly #tasks = new Map<PartitionId | null, Task>();

  constructor(tools: PluginTools) {
    const { patterns, isSingleton, group } = tools.plan;
    const failures = new HandlerFailures(tools.api.log.warn, () => undefined);
    const limit = new BatchLimit(tools.plan.batchMax, tools.deadlineMs);
    this.tools = { ...tools, failures, limit, stalls: new Stalls(tools.keeper) };
    this.#keyOrder = new KeyOrder(tools.broker, group);
    // A singleton runs beside its group's coordinator, and so fails over with it.
    this.selection = { patterns, ...(isSingleton && { ledWith: coordinatorOf(group) as PartitionId }) };
    if (tools.plan.hasStore) Object.defineProperty(tools.actor.context, 'store', { get: refuseStore });
  }

  get stuckActors(): StuckActors | undefined {
    return undefined;
  }

  /** The stores that this node has loaded, or is loading. */
  protected get stores(): StoredValues[] {
    return [...this.#tasks.values()].flatMap(({ store }) => store ?? []);
  }

  /** @throws if this code would strand or misread the state of keyed actors. It changes nothing. */
  async check(): Promise<void> {
    if (this.tools.worker.isBuiltIn) return;
    // A node that is starting may not answer yet. Keyed actors check again before they open a partition.
    await this.checkActors().catch((error) => faultOf(error).retryable || Promise.reject(error));
  }

  protected async checkActors(): Promise<void> {
    const { broker, plan } = this.tools;
    const { repartition, state } = actorTopicsOf(pluginOfGroup(plan.group));
    if ((await broker.findTopic(repartition)) !== null)
      throw new CallboardError(
        'INVALID_PLUGIN',
        `the plugin had keyed actors; to give up their state, disable it, and delete ${state} and ${repartition}`,
      );
  }

  /** @param stalls those that the plugin's previous process left. */
  async start(stalls: readonly Stall[]): Promise<void> {
    const { broker, limit, plan, api } = this.tools;
    await this.check();
    this.tools.stalls.restore(stalls);
    limit.restore(stalls);
    if (limit.messages < plan.batchMax)
      api.log.warn(
        `a call has ended the process, so batches start again at ${limit.messages} messages; if it missed its deadline, lower batchMax from ${plan.batchMax}`,
      );
    // If this fails, opening a partition tries again.
    if (plan.from === 'end') await Promise.allSettled([noteStart(broker, plan)]);
  }

  async choose(led: readonly LedPartition[]): Promise<readonly ReadPartition[]> {
    const { broker, plan } = this.tools;
    if (!hasStorePerPartition(plan) || (await broker.findTopic(plan.retryTopic)) === null) return led;
    return [...led, ...redrivenFor(plan, led, await broker.topics())];
  }

  /** While the same plugin reads the source of a mirrored topic, the mirror brings its offsets, store and output. */
  reads({ name, mirror, origin }: LedPartition['topic']): boolean {
    const { plan } = this.tools;
    const runsAtSource = mirror?.state === 'copying' && origin?.consumers?.includes(plan.group);
    // As a member of its group, the plugin would keep the offsets of a frozen topic's replacement from being copied.
    return plan.reads(name) && !runsAtSource && mirror?.state !== 'reversing';
  }

  /** @throws if the plugin's keyed actors belong to an app that may not read the topic. */
  async checkRead(topic: string): Promise<void> {
    const { broker, plan } = this.tools;
    await requireAccess(broker, { actors: plan.actors && pluginOfGroup(plan.group), action: 'read', topics: [topic] });
  }

  /** Frees the stores of the partitions that have moved to another node. */
  assigned(partitions: ReadonlySet<PartitionId>): void {
    this.#keyOrder.forget();
    for (const id of this.#tasks.keys())
      if (id === null ? partitions.size === 0 : !partitions.has(id)) this.#tasks.delete(id);
    this.tools.stalls.assign(partitions);
  }

  missed({ topic, index }: LedPartition, from: Offset, to: Offset): void {
    const { api } = this.tools;
    api.count('missed_messages', to - from);
    api.log.error(`offsets ${from} to ${to - 1} of ${topic.name}/${index} were deleted before they were delivered`);
  }

  async open(partition: LedPartition, restartAt: Offset | null): Promise<Cursor> {
    return this.cursorOn(partition, await this.openOffsetStore(partition, restartAt), restartAt);
  }

  /** @param restartAt the tailer has reported the messages before it as missed. */
  cursorOn(partition: LedPartition, offsetStore: OffsetStore, restartAt: Offset | null = null): Cursor {
    const { plan } = this.tools;
    const { sink } = plan;
    if (hasStorePerPartition(plan) && partition.topic.name === plan.retryTopic)
      return new RedriveCursor(this.tools, partition, offsetStore);
    let reported = restartAt;
    const missed = (from: Offset, to: Offset): void => {
      if (reported === null || to > reported) this.missed(partition, from, to);
      reported = null;
    };
    if (sink !== undefined) return new SinkCursor(this.tools, sink, partition, offsetStore, this.#keyOrder, missed);
    return new ConsumerCursor(this.tools, partition, offsetStore);
  }

  /** Whether a partition, which any node may lead, has messages after the plugin's position. */
  async hasUnread(partition: LedPartition): Promise<boolean> {
    const { broker, plan } = this.tools;
    const { offset } = await findStart(broker, { ...plan, from: await this.#startOf(partition) }, partition, null);
    return (
      Math.max(offset, await broker.offsetAt(partition.id, 'begin')) < (await broker.offsetAt(partition.id, 'end'))
    );
  }

  async #startOf(partition: LedPartition): Promise<StartAt> {
    const { broker, plan } = this.tools;
    const isOwn = partition.topic.name.startsWith(`${plan.group}.`);
    return isOwn || plan.from === 'begin' ? 'begin' : startIn(partition, await firstStartOf(broker, plan));
  }

  protected async openOffsetStore(partition: ReadPartition, restartAt: Offset | null): Promise<OffsetStore> {
    const { broker, plan, publisher, worker } = this.tools;
    const from = await this.#startOf(partition);
    if (!plan.isTransactional) return openGroupOffsetStore(broker, { ...plan, from }, partition, restartAt);
    const { source = partition } = partition;
    const key = plan.isSingleton ? null : source.id;
    const task =
      this.#tasks.get(key) ??
      new Task({ broker, publisher, plan, timeoutMs: worker.transactionMs, meter: this.meter }, source);
    this.#tasks.set(key, task);
    return task.open(partition, from, restartAt);
  }
}
