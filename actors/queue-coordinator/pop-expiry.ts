/**
 * Deletes the queues of RocketMQ's POP and gRPC groups once they have been unused for `groups.offsetRetentionMs`, if a user
 * has set that, as the group coordinator does with committed offsets. A queue stays while its partition stores messages that
 * it has not finished.
 *
 * A scan that finds a queue unused logs the time, and the next use clears it. A group's queues in one topic are spread over
 * the coordinators and expire together, so a coordinator first asks all of them whether the group is still in use.
 */

import { groupBy } from '../../src/base/collections.ts';
import type { PartitionBacklog } from '../../src/core/delivery/backlog.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { groupLimitsOf } from '../../src/model/groups/group-limits.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { definitionOf, isPopQueue } from '../../src/model/queues/named-queue.ts';
import type { PartitionQueueRef } from '../../src/model/queues/queue.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gatherEach } from '../messaging/gather.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  POP_USE_COMMAND,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from './contract.ts';
import type { StateWriter } from './roles.ts';

/** A group and a topic. */
export type PopGroup = Pick<PartitionQueueRef, 'name' | 'topic'>;

const SCAN_MS_MAX = 600_000;
/** Longer than the members of a group take to register again after a failover. */
const CONFIRM_MS = 2_000;
const QUEUES_PER_ROUND = 2_000;
const TIMEOUT_MS = 10_000;

const groupOf = ({ ref }: Queue): PopGroup => ({ name: ref.name, topic: (ref as PartitionQueueRef).topic });
const keyOf = ({ name, topic }: PopGroup): string => `${name} ${topic}`;

export class PopExpiry {
  readonly #engine: StateWriter;
  /** Since the last scan. */
  #used = new WeakSet<Queue>();
  /** The idle queues that had no stored message to deliver when their partitions were last asked. */
  readonly #drained = new WeakSet<Queue>();
  #isScheduled = false;

  constructor(engine: StateWriter) {
    this.#engine = engine;
  }

  /** The first scan waits like any other, so that consumers can return after a restart. */
  start(): void {
    if (this.#queues().length > 0) this.#schedule();
  }

  /** Call for each request that a consumer may have sent. */
  used(queue: Queue): void {
    if (this.#used.has(queue) || !isPopQueue(queue.ref, queue.settings)) return;
    this.#used.add(queue);
    this.#setIdleSince(queue, undefined);
    this.#schedule();
  }

  /** For each group, whether it has a member at this coordinator, or a queue that has not expired. */
  areInUse(groups: readonly PopGroup[]): boolean[] {
    const { state, extensions } = this.#engine;
    const occupied = new Set([...extensions.values()].flatMap((one) => [...(one.occupiedGroups?.() ?? [])]));
    const isLive = (queue: Queue, { topic }: PopGroup): boolean =>
      isPopQueue(queue.ref, queue.settings) && groupOf(queue).topic === topic && !this.#hasExpired(queue);
    return groups.map(
      (group) =>
        occupied.has(group.name) ||
        occupied.has(keyOf(group)) ||
        [...state.named(group.name, true)].some((queue) => isLive(queue, group)),
    );
  }

  #queues(): Queue[] {
    return [...this.#engine.state.queues.values()].filter(
      ({ ref, settings, remains }) => remains === undefined && isPopQueue(ref, settings),
    );
  }

  #schedule(): void {
    const { client, init } = this.#engine;
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    client.after(Math.min(SCAN_MS_MAX, Math.ceil(init.offsetRetentionMs / 10)), () => this.#scan());
  }

  #scan(): void {
    const queues = this.#queues();
    for (const queue of queues) {
      if (this.#isExempt(queue)) this.#setIdleSince(queue, undefined);
      else if (!this.#used.has(queue)) this.#setIdleSince(queue, queue.idleSince ?? this.#engine.now);
    }
    this.#used = new WeakSet();
    this.#expire(
      queues.filter((queue) => this.#isIdle(queue)),
      () => {
        this.#isScheduled = false;
        this.start();
      },
    );
  }

  /** The consumers of a paused group do not reach its queues, and neither do those of a kept topic or of a mirror's copy. */
  #isExempt(queue: Queue): boolean {
    const { metadata, topics } = this.#engine.client;
    const { name, topic } = groupOf(queue);
    return (
      !this.#engine.init.expiresAllGroups ||
      queue.isDormant ||
      topics.get(topic)?.mirror?.state === 'copying' ||
      groupLimitsOf(metadata.documents, name)?.paused === true ||
      definitionOf(metadata.documents, name).kind !== 'unused'
    );
  }

  #hasExpired(queue: Queue): boolean {
    return this.#drained.has(queue) && this.#isIdle(queue);
  }

  #isIdle(queue: Queue): boolean {
    const { client, init, state } = this.#engine;
    const keptMs = init.offsetRetentionMs;
    if (queue.idleSince === undefined || client.context.time.expiryTime(keptMs) - queue.idleSince < keptMs)
      return false;
    return state.has(queue) && queue.consumerCount === 0 && !this.#isExempt(queue);
  }

  #setIdleSince(queue: Queue, at: number | undefined): void {
    if (queue.idleSince === at) return;
    this.#drained.delete(queue);
    queue.idleSince = at;
    queue.changed = true;
    queue.wake();
  }

  #expire(queues: Queue[], then: () => void): void {
    const engine = this.#engine;
    if (queues.length === 0) return void then();
    this.#findDrained(queues.splice(0, QUEUES_PER_ROUND), (drained) =>
      this.#findUnused(drained, (unused) =>
        engine.client.after(unused.length > 0 ? CONFIRM_MS : 0, () =>
          this.#findUnused(unused, (confirmed) => {
            for (const queue of confirmed) engine.delete(queue);
            this.#expire(queues, then);
          }),
        ),
      ),
    );
  }

  /** A partition that does not answer may store messages. */
  #findDrained(queues: readonly Queue[], then: (drained: Queue[]) => void): void {
    const { client } = this.#engine;
    gatherEach<[PartitionId, Queue[]], Queue[]>(
      [...groupBy(queues, ({ window }) => (window.backlog as PartitionBacklog).log)],
      ([log, readers], done) =>
        client.partition<'described'>(log, { type: 'describe' }, (stored) => {
          for (const queue of readers)
            if (stored.type === 'described' && Math.max(stored.begin, queue.report(stored.end, []).start) >= stored.end)
              this.#drained.add(queue);
            else this.#drained.delete(queue);
          done(readers.filter((queue) => this.#drained.has(queue)));
        }),
      (drained) => then(drained.flat()),
    );
  }

  /** A coordinator that does not answer may have members. */
  #findUnused(queues: readonly Queue[], then: (unused: Queue[]) => void): void {
    const { metadata, context } = this.#engine.client;
    const ask = { call: 'queueCommand', extension: POP_USE_COMMAND, scope: '', command: queues.map(groupOf) } as const;
    gatherEach<PartitionId, readonly boolean[] | null>(
      queues.length > 0 ? queueLogsInUse(metadata) : [],
      (log, done) =>
        context.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
          leaderAddress(metadata, log, queueCoordinatorAddress),
          { type: 'queueRequest', ask },
          (response) => done(response.type === 'refused' ? null : (response.reply as { result: boolean[] }).result),
          context.monotonic() + TIMEOUT_MS,
        ),
      (answers) =>
        then(queues.filter((queue, at) => answers.every((inUse) => inUse?.[at] === false) && this.#hasExpired(queue))),
    );
  }
}
