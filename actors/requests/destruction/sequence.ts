/**
 * The one way in which a destructive call is carried out, whichever protocol or program has made it: guard, count the
 * impact, refuse what could not be kept, stop if it is a dry run, keep and apply, and report. The request guard has checked the rights before, and writes
 * the audit entry afterwards.
 *
 * Keeping and applying are one step, because the actor that owns the state must do both without a change in between.
 * For the same reason, that actor makes its own last checks.
 */

import { type Fault, ok, type Result } from '../../../src/model/faults.ts';
import { impactUnknown } from '../../../src/model/operations/dependents.ts';
import { type Impact, lossIn, NO_IMPACT, seenAt } from '../../../src/model/operations/impact.ts';
import { notSeen } from '../../../src/model/operations/impact-text.ts';
import { lifetimeOf, newUndoId, undoEntry } from '../../../src/model/operations/undo.ts';
import type { QueueRef } from '../../../src/model/queues/queue.ts';
import {
  type DestructiveCallName,
  effectOf,
  isDryRun,
  type ReplyOf,
  type RequestOf,
  rulesOf,
} from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { type Handler, handle, pause, type RequestContext } from '../request-context.ts';
import { denyAfterWait } from '../request-guard.ts';
import { keepMsOf } from '../undo/kind.ts';
import { cannotKeep, lackOf, type NodeRoom, roomsOf } from '../undo/room.ts';

/** The impact, and the fields of the reply that only the count can tell. */
export type Counted<Call extends DestructiveCallName> = Task<Result<Partial<ReplyOf<Call>>>>;

export interface Destruction<Call extends DestructiveCallName> {
  /** Refuses what the request alone shows to be protected. */
  guard?(context: RequestContext, request: RequestOf<Call>): Fault | null;
  /** Serves a dry run, which has `validateOnly`: it refuses what `apply` would refuse, and changes nothing. */
  check: Handler<RequestOf<Call>>;
  /** Counts before the change. A failure stops the call only if it is that of a protection, or UNDO_UNAVAILABLE. */
  count?(context: RequestContext, request: RequestOf<Call>): Counted<Call>;
  /** Counts from the reply, where that is cheaper or more exact. A real request then needs no `count`. */
  countReply?(context: RequestContext, request: RequestOf<Call>, reply: ReplyOf<Call>): Counted<Call>;
  /**
   * Whether `apply` keeps what it removes, under the id in `undo`. Applications remove single messages all day, so those
   * are kept only for a request that brings an id.
   */
  readonly keeps: 'always' | 'with an id' | 'never';
  /** Why what the request removes could not be kept now. By default, that is a lack of disk space. */
  obstacle?(context: RequestContext, request: RequestOf<Call>, rooms: readonly NodeRoom[]): string | null;
  apply: Handler<RequestOf<Call>>;
}

type Request = RequestOf<DestructiveCallName>;
type Reply = ReplyOf<DestructiveCallName>;
type Steps = Destruction<DestructiveCallName>;

export const FINAL = 'This cannot be undone.';
const NOT_KEPT = 'No undo is offered. An administrator can check with "callboard undo list" whether anything was kept.';
/** An entry that a coordinator on another node has stored may take this long to arrive. */
const ENTRY_POLLS_MAX = 20;
const ENTRY_POLL_MS = 10;

export function* destroy(context: RequestContext, request: Request, steps: Steps): Task<Result<Reply>> {
  const refusal = steps.guard?.(context, request) ?? null;
  if (refusal !== null) return { ok: false, fault: refusal };
  const obstacle = yield* obstacleTo(context, request, steps);
  if (isDryRun(request)) return yield* dryRun(context, request, steps, obstacle);
  if (effectOf(request) !== 'destroy' || request.isRoutine) return yield* handle(context, steps.apply, request);

  const planned =
    request.seen === undefined && obstacle === null ? null : yield* dryRun(context, request, steps, obstacle);
  if (planned?.ok === false) return planned;
  const counted = steps.countReply ? ok({}) : yield* count(context, request, steps);
  if (!counted.ok) return counted;
  const principal = context.principal?.();
  const denied = principal && denyAfterWait(context.security, principal, rulesOf(request).needs(request));
  if (denied) return { ok: false, fault: denied };

  const undo = undoIdFor(context, request, steps);
  const { undo: _, ...unkept } = request;
  const applied = yield* handle(context, steps.apply, undo === undefined ? unkept : { ...unkept, undo });
  if (!applied.ok) return applied;
  const reply = yield* withImpact(context, request, steps, { ...counted.value, ...applied.value });
  return ok(undo === undefined ? reply : { ...reply, impact: yield* withUndo(context, undo, reply.impact) });
}

/** The name of a number in `seen`. The parts of a queue have a request each. */
export const markOf = (name: string, queue: QueueRef | undefined): string =>
  queue !== undefined && 'topic' in queue ? `${name}.${queue.topic}.${queue.partition}` : name;

/** An entry that the broker would give up at once must not be offered. Later requests of a command join its entry. */
function* obstacleTo(context: RequestContext, request: Request, steps: Steps): Task<string | null> {
  const { undo, isRoutine, final } = request;
  const wantsUndo = steps.keeps === 'always' || (steps.keeps === 'with an id' && undo !== undefined);
  if (!wantsUndo || final || isRoutine || effectOf(request) !== 'destroy' || keepMsOf(context) === 0) return null;
  if (undo !== undefined && undoEntry(context.metadata.documents, undo) !== undefined) return null;
  const rooms = yield* roomsOf(context);
  return steps.obstacle ? steps.obstacle(context, request, rooms) : lackOf('disk space', rooms);
}

/** A dry run tells what it has seen. Given that, it is refused if the request would now drop more. */
function* dryRun(
  context: RequestContext,
  request: Request,
  steps: Steps,
  obstacle: string | null,
): Task<Result<Reply>> {
  const { undo: _, ...unkept } = request;
  const validation = { ...unkept, validateOnly: true };
  const checked = yield* handle(context, steps.check, validation);
  if (!checked.ok || effectOf(request) !== 'destroy') return checked;
  const counted = yield* count(context, validation, steps);
  if (!counted.ok) return counted;
  const reply = yield* withImpact(context, validation, steps, { ...checked.value, ...counted.value } as Reply);
  const name = markOf('loss', 'queue' in request ? request.queue : undefined);
  const loss = lossIn(reply.impact);
  // A command that selects its messages by a condition begins with a request for none.
  const isSelecting = request.call === 'removeMessages' && request.positions.length === 0 && !request.moveTo;
  if (obstacle !== null && (loss > 0 || isSelecting)) return { ok: false, fault: cannotKeep(obstacle) };
  const excess = loss - (seenAt(request.seen, name) ?? loss);
  if (excess > 0) return { ok: false, fault: notSeen(excess) };
  return ok({ ...reply, seen: [`${name}=${loss}`, reply.seen].filter(Boolean).join('&') });
}

function* count(context: RequestContext, request: Request, steps: Steps): Counted<DestructiveCallName> {
  const counted = steps.count ? yield* steps.count(context, request) : ok({});
  const stops =
    counted.ok || counted.fault.isProtected || counted.fault.code === 'UNDO_UNAVAILABLE' || request.seen !== undefined;
  return stops ? counted : ok({ impact: impactUnknown(counted.fault) });
}

function* withImpact(
  context: RequestContext,
  request: Request,
  steps: Steps,
  reply: Reply,
): Task<Reply & { impact: Impact }> {
  const counted = steps.countReply ? yield* steps.countReply(context, request, reply) : ok({});
  const whole = {
    impact: NO_IMPACT,
    ...reply,
    ...(counted.ok ? counted.value : { impact: impactUnknown(counted.fault) }),
  };
  const { impact } = whole;
  const isFinal = request.final && lossIn(impact) > 0 && !impact.notes.includes(FINAL);
  return isFinal ? { ...whole, impact: { ...impact, notes: [...impact.notes, FINAL] } } : whole;
}

function undoIdFor(context: RequestContext, { undo, final }: Request, { keeps }: Steps): string | undefined {
  if (keeps === 'never' || final || keepMsOf(context) === 0) return undefined;
  return undo ?? (keeps === 'always' ? newUndoId(context.freshId()) : undefined);
}

function* withUndo(context: RequestContext, id: string, impact: Impact): Task<Impact> {
  const { documents, clustered } = context.metadata;
  const hasLoss = lossIn(impact) > 0;
  for (let polls = 0; clustered && hasLoss && !undoEntry(documents, id) && polls < ENTRY_POLLS_MAX; polls++)
    yield* pause(context, ENTRY_POLL_MS);
  const entry = undoEntry(documents, id);
  if (entry === undefined) return hasLoss ? { ...impact, notes: [...impact.notes, NOT_KEPT] } : impact;
  return { ...impact, undo: { id, until: Math.floor(entry.at) + Math.floor(lifetimeOf(entry, keepMsOf(context))) } };
}

export type Destructions = { readonly [Call in DestructiveCallName]?: Destruction<Call> };
