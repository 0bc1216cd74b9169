/**
 * Returns the messages that a coordinator keeps for one undo entry. Each kept queue ends in the write that returns its
 * messages, so a repeated request returns nothing twice.
 */
import type { PartitionBacklog } from '../../../src/core/delivery/backlog.ts';
import { inheritHidden } from '../../../src/core/delivery/hidden-entries.ts';
import { keptShelvesOf } from '../../../src/core/delivery/kept-entries.ts';
import { returnEntries, returnOffsets } from '../../../src/core/delivery/kept-queue.ts';
import type { Kept, Queue } from '../../../src/core/delivery/queue.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { QUEUE_DEFAULTS, type QueueSettings } from '../../../src/model/queues/queue.ts';
import { overriddenSettings } from '../../../src/model/queues/queue-settings.ts';
import type { ReturnCommand, Returned } from '../contract.ts';
import type { Moves, StateWriter } from '../roles.ts';
import type { Router } from '../router.ts';
import { lengthOf } from './keeper.ts';

/** The settings that decide what the positions and entries of a queue mean. */
const isAlike = (one: Partial<QueueSettings>, other: Partial<QueueSettings>): boolean =>
  (['jobs', 'priorityMax'] as const).every(
    (name) => (one[name] ?? QUEUE_DEFAULTS[name]) === (other[name] ?? QUEUE_DEFAULTS[name]),
  );

type Owner = Moves & StateWriter;

/** The caller commits the result. */
export function returnKept(engine: Owner, router: Router, command: ReturnCommand): Returned | Fault {
  const { state, client } = engine;
  // Each return goes in front of the backlog, so the oldest messages return last.
  const all = [...(state.kept.get(command.undo) ?? [])]
    .filter(({ ref }) => !('topic' in ref) || client.topics.get(ref.topic) !== undefined)
    .reverse();
  for (const kept of all) {
    const refusal = refusalOf(engine, kept, command);
    if (refusal !== null) return refusal;
  }
  if (!command.validateOnly) engine.keeper.noteUndone(command.undo);
  const total = { returned: 0, repeated: 0, skipped: 0 };
  for (const kept of all) {
    const counts = kept.window.backlog.indexed
      ? returnIndexed(engine, router, kept, command)
      : returnPart(engine, router, kept, command);
    for (const name of ['returned', 'repeated', 'skipped'] as const) total[name] += counts[name] ?? 0;
    if (!command.validateOnly) engine.delete(kept);
  }
  return total;
}

function refusalOf(engine: Owner, source: Queue, command: ReturnCommand): Fault | null {
  const { ref, settings, kept, extension } = source;
  if (keptShelvesOf(source).length > 0)
    return fault('UNAVAILABLE', `a topic of queue ${ref.name} is still being brought back`);
  const queue = engine.state.find(ref);
  const isDeclared = kept?.isWhole && (extension === undefined ? command.settings !== undefined : command.validateOnly);
  if (isDeclared) return null;
  const way = 'undo its deletion first, or create it again with its former settings';
  if (queue === undefined) return fault('UNKNOWN_QUEUE', `queue ${ref.name} no longer exists as it was; ${way}`);
  if (isAlike(queue.settings, settings)) return null;
  return fault(
    'INVALID_SETTING',
    `queue ${ref.name} now has other priorities, or is of another kind; delete it, and ${way}`,
  );
}

/** Gives a deleted queue its former settings. A successor that cannot take them is replaced, and its records are routed again. */
function redeclare(engine: Owner, router: Router, kept: Queue, { settings, runAs }: ReturnCommand): Queue {
  const { ref, window } = kept;
  const successor = engine.state.find(ref);
  if (settings === undefined || kept.extension !== undefined) return successor as Queue;
  if (successor !== undefined && !isAlike(successor.settings, settings)) {
    for (const topic of engine.state.bindingsOf(successor)) router.unfollow(successor.id, topic);
    engine.delete(successor);
  }
  const start = window.backlog.indexed ? {} : { start: [window.backlog.log, kept.kept?.end ?? 0] as const };
  const isNew = engine.state.find(ref) === undefined;
  const options = { ...(isNew && start), runAs, evenIfFull: true, reorders: true };
  const declared = engine.declare(ref, { ...QUEUE_DEFAULTS, ...settings }, options);
  if (!declared.ok) throw new Error(`the former settings of queue ${ref.name} are invalid: ${declared.fault.message}`);
  return declared.value;
}

function returnPart(engine: Owner, router: Router, kept: Queue, command: ReturnCommand): Partial<Returned> {
  const { isWhole, end = 0 } = kept.kept as Kept;
  const successor = engine.state.find(kept.ref);
  const returned = lengthOf(kept);
  const { began = 0 } = successor ?? { began: end };
  const start = successor?.report(0, []).start ?? end;
  const next = successor?.nextPosition ?? end;
  // A successor that has begun earlier and finished all kept messages has no use for them.
  if (isWhole && successor?.began !== undefined && began <= kept.report(0, []).start && start >= end) {
    if (!command.validateOnly) redeclare(engine, router, kept, command);
    return {};
  }
  const replaces = isWhole && began < end;
  const before = replaces ? next : isWhole ? began : 0;
  const counts = replaces
    ? { returned, repeated: Math.max(0, next - Math.max(end, start)), skipped: Math.max(0, end - start - returned) }
    : { returned: returned + Math.max(0, before - end) };
  if (command.validateOnly) return counts;
  const queue = redeclare(engine, router, kept, command);
  if (replaces) queue.purge(end);
  engine.keeper.apply(
    queue,
    returnOffsets(kept, queue, Math.min(before, (queue.window.backlog as PartitionBacklog).next)),
  );
  if (isWhole) {
    const { id, ref, settings, runAs } = queue;
    engine.propose({
      type: 'declared',
      id,
      ref,
      settings: overriddenSettings(settings),
      began: kept.began,
      ...(runAs && { runAs }),
    });
  }
  queue.wake();
  return counts;
}

function returnIndexed(engine: Owner, router: Router, kept: Queue, command: ReturnCommand): Partial<Returned> {
  const { topics } = kept.kept as Kept;
  const successor = topics && engine.state.find(kept.ref);
  const starts = new Map(topics?.map(([topic, offsets]) => [topic, offsets]));
  const isCaughtUp =
    successor !== undefined && kept.settings.jobs && skipFinished(engine, router, kept, successor, starts, command);
  const counts = { returned: lengthOf(kept), repeated: isCaughtUp ? 0 : (successor?.totals.acked ?? 0) };
  if (command.validateOnly) return counts;
  for (const topic of successor ? engine.state.bindingsOf(successor) : [])
    if (!starts.has(topic)) starts.set(topic, []);
  const bindings = new Map(engine.state.following.bindings.get(successor?.id ?? 0));
  for (const [topic, , binding] of topics ?? []) if (binding !== undefined) bindings.set(topic, binding);
  const queue = redeclare(engine, router, kept, command);
  if (topics !== undefined) {
    // The successor's messages are routed again, also the delayed jobs that a purge spares.
    for (const shelf of queue.window.shelves?.delayed.shelves ?? [])
      engine.change(queue, { type: 'spliced', ...shelf.spliceOf({ position: 0, last: shelf.end }, []) });
    queue.purge();
  }
  engine.keeper.apply(queue, returnEntries(kept, queue));
  engine.keeper.apply(queue, inheritHidden(kept, queue));
  engine.hidden.adopt(queue);
  for (const [topic, offsets] of starts) {
    const binding = bindings.get(topic);
    const exists = engine.client.topics.get(topic) !== undefined;
    router.unfollow(queue.id, topic);
    if (exists) router.followFrom(queue.id, topic, offsets);
    if (binding !== undefined)
      engine.propose({ type: exists ? 'followed' : 'unfollowed', topic, follower: queue.id, binding });
  }
  if (queue.settings.jobs) engine.jobs?.refilled(queue);
  engine.pages.refreshStale();
  queue.wake();
  return counts;
}

/**
 * A job queue that a worker has declared again runs all jobs of its topic. Those before its first unfinished one need not
 * run a third time. Returns true if that covers all jobs that it has finished.
 */
function skipFinished(
  engine: Owner,
  router: Router,
  kept: Queue,
  successor: Queue,
  starts: Map<TopicId, readonly number[]>,
  { validateOnly }: ReturnCommand,
): boolean {
  const { state, client } = engine;
  for (const [topic, offsets] of starts) {
    if (!successor.settings.jobs || !state.following.bindings.get(successor.id)?.get(topic)?.isWhole) continue;
    const resumed = client.topics.get(topic)?.partitions.map((log, index) => {
      const usage = { lowest: router.routedTo(successor.id, log) ?? 0, bytes: 0 };
      successor.window.measure({ log, before: Number.POSITIVE_INFINITY }, usage);
      // This is not logged, because the kept queue ends in this turn.
      if (!validateOnly) kept.window.rewrite({ log, before: usage.lowest }, null);
      return Math.max(usage.lowest, offsets[index] ?? 0);
    });
    starts.set(topic, resumed ?? offsets);
  }
  return successor.isEmpty;
}
