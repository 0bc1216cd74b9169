/**
 * Finishes the undo of a deletion whose name another topic has taken. src/core/catalog/topic-undo.ts explains the steps.
 * The entry has the progress, so the work survives the client, a restart and the loss of the node.
 */

import { failed, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import { RESTORE_ACTION } from '../../src/model/operations/restored-topics.ts';
import { type Merge, type TopicUndo, undoEntry } from '../../src/model/operations/undo.ts';
import { coordinatorOfPartition } from '../../src/model/queues/queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { QueueReply } from '../../src/requests/calls/queues.ts';
import { sumOf } from '../../src/requests/shapes/messages.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { done, type Task, wait } from '../messaging/task.ts';
import { KEPT_PART_COMMAND, type KeptPart } from '../queue-coordinator/contract.ts';
import { askBriefly } from '../requests/ask-queue-coordinator.ts';
import { Survey } from '../requests/dependents/survey.ts';
import { pause, type RequestContext } from '../requests/request-context.ts';
import { changeEntries } from '../requests/undo/kind.ts';
import { atMost, partitionerOf, REQUESTS_AT_ONCE, settledAll, TopicCopy } from '../requests/undo/topic-copy.ts';
import { checkOwners, isTemporary, topicStep } from '../requests/undo/topics.ts';

const RETRY_MS_MIN = 200;
/** An attempt can hold writes back, for example while it waits for an open transaction. */
const RETRY_MS_MAX = 10_000;
const REPORT_MS = 1_000;
/** The newer topic is frozen once a round of copying takes the first time, or less than the second and gets no shorter. */
const [TAIL_MS, TAIL_MS_MAX] = [1_000, 8_000];
const OUTRUN = 'the producers write faster than the undo can copy; slow them down or stop them';

/** Ends when the undo is done, has failed for good, or has moved to another node. */
export function* mergeTopics(context: RequestContext, entry: TopicUndo): Task {
  const progress = new Progress(context, entry);
  if (entry.merge?.node !== context.node) yield* progress.report({ node: context.node });
  for (let pauseMs = RETRY_MS_MIN; progress.isOwn; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
    const result = yield* attempt(context, entry, progress);
    if (result.ok || !progress.isOwn) return;
    const { fault } = result;
    // A full disk must not end the undo, because the entry would then be given up to make room.
    if (!isTemporary(fault) && fault.code !== 'DISK_FULL') return yield* progress.report({ failure: fault });
    yield* progress.report({ waitsFor: fault.message });
    yield* pause(context, pauseMs);
  }
}

class Progress {
  merge: Merge;
  readonly #context: RequestContext;
  readonly #entry: TopicUndo;
  #reportedAt: number;

  constructor(context: RequestContext, entry: TopicUndo) {
    this.#context = context;
    this.#entry = entry;
    this.#reportedAt = context.monotonic();
    this.merge = entry.merge as Merge;
  }

  get isOwn(): boolean {
    const entry = undoEntry(this.#context.metadata.documents, this.#entry.id);
    return entry?.kind === 'topic' && entry.merge?.node === this.#context.node;
  }

  /** Notes how far the copy is, and stores that now and then. */
  *advance(position: Pick<Merge, 'ranges' | 'copied' | 'total' | 'waitsFor'>): Task {
    this.merge = { ...this.merge, ...position };
    if (this.#context.monotonic() > this.#reportedAt + REPORT_MS && this.isOwn) yield* this.report({});
  }

  *report(change: Partial<Merge>): Task {
    this.#reportedAt = this.#context.monotonic();
    this.merge = { ...this.merge, ...change };
    const isApplying = this.merge.failure === undefined || this.#entry.action === RESTORE_ACTION || undefined;
    yield* changeEntries(this.#context, { action: 'update', entry: { ...this.#entry, isApplying, merge: this.merge } });
  }
}

function* attempt(context: RequestContext, entry: TopicUndo, progress: Progress): Task<Result<unknown>> {
  const { topic } = entry;
  const newer = context.metadata.topic(entry.subject);
  const kept = checkOwners(context, entry, newer) ?? (yield* topicStep(context, { action: 'check', topic }));
  if (!kept.ok) return kept;
  const logs = yield* settledAll(context, kept.value);
  if (!logs.ok) return logs;
  const ends = logs.value.map(({ end }) => end);
  if (newer === undefined) return yield* topicStep(context, { action: 'finish', ends, topic });

  const isAlike = kept.value.partitions.length === newer.partitions.length;
  const partitioner = isAlike ? undefined : yield* partitionerOf(context, kept.value);
  if (partitioner?.ok === false) return partitioner;
  const absorbed = { topic: newer.id, logs: newer.partitions, from: ends };
  const step = { absorbed: { ...absorbed, ...(partitioner && { partitioner: partitioner.value }) }, topic };
  const target = yield* topicStep(context, { action: 'absorb', ...step });
  if (!target.ok) return target;

  if (progress.merge.newer !== newer.id) progress.merge = { ...progress.merge, newer: newer.id, ranges: [] };
  const copy = new TopicCopy(context, newer, target.value, logs.value, progress.merge.ranges);
  const caughtUp = yield* catchUp(context, newer, copy, progress);
  if (!caughtUp.ok) return caughtUp;
  const frozen = checkOwners(context, entry, newer) ?? (yield* topicStep(context, { action: 'freeze', topic }));
  if (!frozen.ok) return frozen;
  const isSame = frozen.value.id === newer.id && frozen.value.partitions.length === newer.partitions.length;
  const tail = isSame
    ? yield* copy.run(frozen.value.version, () => done(undefined))
    : failed('VERSION_CONFLICT', `topic ${newer.name} has changed during the undo`);
  const finished = tail.ok ? yield* finishFrozen(context, target.value, frozen.value, copy) : tail;
  if (!finished.ok) yield* topicStep(context, { action: 'thaw', topic: newer.id, version: frozen.value.version });
  return finished;
}

/** Copies in rounds while the producers go on, until the rest is short enough to hold their writes back for it. */
function* catchUp(context: RequestContext, newer: Topic, copy: TopicCopy, progress: Progress): Task<Result<unknown>> {
  for (let [previousMs, isOutrun] = [Number.POSITIVE_INFINITY, false]; progress.isOwn; ) {
    const began = context.monotonic();
    const spans = yield* new Survey(context).measure([newer]);
    const total = sumOf(spans, ({ begin, end }) => end - begin);
    const copied = yield* copy.run(undefined, () => {
      const ranges = [...copy.ranges];
      const left = sumOf(spans, ({ partition, begin, end }) =>
        Math.max(0, end - Math.max(begin, ranges[partition]?.[1] ?? 0)),
      );
      return progress.advance({ ranges, copied: total - left, total, waitsFor: isOutrun ? OUTRUN : undefined });
    });
    const roundMs = context.monotonic() - began;
    isOutrun = roundMs >= previousMs;
    if (!copied.ok || roundMs < (roundMs > previousMs / 2 ? TAIL_MS_MAX : TAIL_MS)) return copied;
    previousMs = roundMs;
  }
  return failed('VERSION_CONFLICT', 'another node has taken the undo over');
}

function* finishFrozen(
  context: RequestContext,
  kept: Topic,
  frozen: Topic,
  { ranges }: TopicCopy,
): Task<Result<unknown>> {
  const ends = kept.absorbed?.from ?? [];
  const added = yield* addParts(context, kept, frozen, ends);
  if (!added.ok) return added;
  const copiedFrom = ranges.map(([first]) => first);
  return yield* topicStep(context, {
    action: 'finish',
    ends,
    frozenVersion: frozen.version,
    copiedFrom,
    topic: kept.id,
  });
}

/** A queue that has only known the newer topic continues where that topic's records begin in the kept one. */
function* addParts(context: RequestContext, kept: Topic, newer: Topic, ends: readonly number[]): Task<Result<unknown>> {
  const send = (log: PartitionId, command: KeptPart | { readonly topic: number }): Task<Result<QueueReply>> => {
    const request = { call: 'queueCommand', extension: KEPT_PART_COMMAND, scope: '', command } as const;
    return wait((resume) => askBriefly(context, log, request, resume));
  };
  const queues = new Map<string, KeptPart['settings']>();
  for (const log of queueLogsInUse(context.metadata)) {
    const listed = yield* send(log, { topic: newer.id });
    if (!listed.ok) return listed;
    for (const [name, settings] of (listed.value as { result: typeof queues }).result) queues.set(name, settings);
  }
  const additions = [...queues].flatMap(([name, settings]) =>
    kept.partitions.map((log, index) => {
      const ref = { name, topic: kept.id, partition: id<never>(index) };
      return send(coordinatorOfPartition(log), { ref, settings, start: [log, ends[index] ?? 0] });
    }),
  );
  return yield* atMost(REQUESTS_AT_ONCE, additions);
}
