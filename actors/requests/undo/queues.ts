/** Undoes the deletion, purge, clean or reset of a queue. The queue coordinators keep the messages; see their undo/ folder. */
import { type Action, CLUSTER } from '../../../src/model/access/access.ts';
import { qualifiedName } from '../../../src/model/amqp/mapping.ts';
import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { Impact } from '../../../src/model/operations/impact.ts';
import { messagesText } from '../../../src/model/operations/impact-text.ts';
import { protectedQueue } from '../../../src/model/operations/protection.ts';
import { mayProceedUnkept, type QueueUndo, undoEntries } from '../../../src/model/operations/undo.ts';
import {
  declaredSettings,
  definitionOf,
  QUEUE_DOCUMENTS,
  type QueueDefinition,
} from '../../../src/model/queues/named-queue.ts';
import { coordinatorOfScope, QUEUE_DEFAULTS } from '../../../src/model/queues/queue.ts';
import { AMQP_EXTENSION } from '../../amqp/contract.ts';
import type { Task } from '../../messaging/task.ts';
import { RETURN_COMMAND, type ReturnCommand, type Returned } from '../../queue-coordinator/contract.ts';
import { askCommand } from '../ask-queue-coordinator.ts';
import { listParts, updateDocument } from '../named-queues/parts.ts';
import { queueCall } from '../queues.ts';
import { handle, type RequestContext } from '../request-context.ts';
import { denyAfterWait } from '../request-guard.ts';
import { changeEntries, deletedTopicOf, keepMsOf, type UndoKind } from './kind.ts';

const topicsOf = ({ shares }: QueueUndo): TopicId[] => [
  ...new Set(Object.values(shares).flatMap(({ topics }) => topics)),
];

/** Stores the entry of a named queue before its definition is deleted. Returns its id, unless nothing is kept. */
export function* keepDefinition(
  context: RequestContext,
  name: string,
  id: string | undefined,
): Task<Result<string | undefined>> {
  const definition = definitionOf(context.metadata.documents, name);
  if (id === undefined || keepMsOf(context) === 0) return ok(undefined);
  if (definition.kind === 'unused') return ok(id);
  const user = context.security.enabled ? context.principal?.()?.user : undefined;
  const common = { id, action: 'queue delete', subject: name, at: context.now(), ...(user !== undefined && { user }) };
  const entry: QueueUndo = { kind: 'queue', ...common, messages: 0, bytes: 0, shares: {}, definition };
  const stored = yield* changeEntries(context, { action: 'keep', entry });
  return stored.ok ? ok(id) : mayProceedUnkept(stored.fault) ? ok(undefined) : stored;
}

export const QUEUE_KIND: UndoKind<QueueUndo> = { refusal, apply };

function refusal(context: RequestContext, entry: QueueUndo): Fault | null {
  const { security, metadata } = context;
  const user = context.principal?.();
  if (user === undefined) return null;
  const { amqp, action, subject, shares } = entry;
  if (amqp !== undefined) {
    const queue = { type: 'queue', name: qualifiedName(amqp.vhost, amqp.queue) } as const;
    // The rights on a queue are all that guards its messages, and they go with its name.
    const isEntitled =
      [entry.user, amqp.declarer].includes(user.user) || security.authorize(user, 'alter', CLUSTER) === null;
    const actions: Action[] = action === 'queue delete' ? ['delete', 'read'] : ['read'];
    if (isEntitled && actions.every((one) => security.authorize(user, one, queue) === null)) return null;
    return fault(
      'ACCESS_DENIED',
      "the undo is for the action's user, the queue's declarer or an administrator, with the rights on the queue",
    );
  }
  const actions: Action[] = action === 'queue delete' || action === 'queue purge' ? ['delete', 'read'] : ['read'];
  const queues = [...(entry.definition ? [subject] : []), ...Object.values(shares).flatMap((share) => share.queues)];
  const topics = topicsOf(entry).filter((topic) => metadata.topic(topic) !== undefined);
  return denyAfterWait(security, user, [
    ...queues.flatMap((name) => actions.map((one) => ({ action: one, type: 'group', name }) as const)),
    ...topics.map((name) => ({ action: 'read', type: 'topic', name }) as const),
  ]);
}

/** The undo of a deletion or a reset replaces the queue's progress, and with it the messages that an earlier undo has returned. */
function laterReplacement({ metadata }: RequestContext, { id, subject, amqp }: QueueUndo): Fault | null {
  const entries = [...undoEntries(metadata.documents).values()];
  const later = entries
    .slice(entries.findIndex((entry) => entry.id === id) + 1)
    .findLast((one) => one.kind === 'queue' && !one.amqp && one.subject === subject && /delete|reset/.test(one.action));
  if (later === undefined || amqp !== undefined) return null;
  return fault(
    'INVALID_REQUEST',
    `queue ${subject} was deleted or reset afterwards; first run "callboard undo apply ${later.id}" or "callboard undo forget ${later.id}"`,
  );
}

function* apply(context: RequestContext, entry: QueueUndo, validateOnly: boolean): Task<Result<Impact>> {
  const { id, amqp, definition, subject } = entry;
  const obstacle =
    laterReplacement(context, entry) ?? deletedTopicOf(context, topicsOf(entry)) ?? protectionOf(context, entry);
  if (obstacle !== null) return { ok: false, fault: obstacle };
  const notes: string[] = [];
  if (amqp !== undefined) {
    const scope = amqp.vhost;
    const revive = { extension: AMQP_EXTENSION, scope, command: { op: 'revive', vhost: scope, entry, validateOnly } };
    const revived = yield* askCommand<string[]>(context, coordinatorOfScope(scope), revive);
    if (!revived.ok) return revived;
    notes.push(...revived.value);
  }
  // A share group whose offsets were deleted still has its definition.
  const known = definition ?? definitionOf(context.metadata.documents, subject);
  const isDeletion = amqp === undefined && entry.action === 'queue delete' && known.kind !== 'unused';
  const former = isDeletion && { settings: declaredSettings(known), ...(known.runAs && { runAs: known.runAs }) };
  const total = { returned: 0, repeated: 0, skipped: 0 };
  // Every coordinator is asked first, so that a refusal changes nothing.
  for (const isCheck of validateOnly ? [true] : [true, false])
    for (const log of Object.keys(entry.shares)) {
      const command: ReturnCommand = { undo: id, validateOnly: isCheck, ...former };
      const request = { extension: RETURN_COMMAND, scope: '', command };
      const reply = yield* askCommand<Returned>(context, Number(log) as PartitionId, request);
      if (!reply.ok) return reply;
      if (isCheck === validateOnly)
        for (const name of ['returned', 'repeated', 'skipped'] as const) total[name] += reply.value[name];
    }
  if (!validateOnly) {
    const defined = definition === undefined ? ok(null) : yield* define(context, definition);
    const shares = Object.keys(entry.shares).length;
    const finished = defined.ok ? yield* changeEntries(context, { action: 'finish', id, shares }) : defined;
    if (!finished.ok) return finished;
  }
  const isWhole = amqp === undefined && /delete|reset/.test(entry.action);
  notes.unshift(
    isWhole
      ? 'The queue continues where it was, and gets the messages that have arrived since.'
      : `The queue gets back ${messagesText(total.returned)}.`,
  );
  if (total.repeated > 0) notes.push('The repeated messages, at most this many, are those that it has finished since.');
  if (total.skipped > 0) notes.push('It had finished the dropped messages before the command.');
  const consumer =
    amqp === undefined
      ? ({ kind: 'queue', name: subject } as const)
      : ({ kind: 'amqp queue', name: amqp.queue } as const);
  return ok({ deleted: 0, effects: [{ ...consumer, dropped: total.skipped, repeated: total.repeated }], notes });
}

function protectionOf({ metadata }: RequestContext, { definition }: QueueUndo): Fault | null {
  const isProtected = definition && definitionOf(metadata.documents, definition.name).settings.protected;
  return isProtected ? protectedQueue(definition.name, 'the deleted queue of its name cannot replace it') : null;
}

/** Puts the former definition back, and brings the parts in line that a worker has declared meanwhile. */
function* define(context: RequestContext, definition: QueueDefinition): Task<Result<unknown>> {
  const { name, kind } = definition;
  const written = yield* updateDocument(context, { namespace: QUEUE_DOCUMENTS, key: name }, () => ok(definition));
  const listed = written.ok ? yield* listParts(context, name) : written;
  if (!listed.ok) return listed;
  const settings = { ...QUEUE_DEFAULTS, ...definition.settings };
  for (const { queue, settings: present } of listed.value) {
    const isStray = 'topic' in queue !== (kind === 'partition');
    if (!isStray && JSON.stringify({ ...settings, ...present }) === JSON.stringify(settings)) continue;
    const done = yield* isStray
      ? handle(context, queueCall, { call: 'deleteQueue', queue })
      : handle(context, queueCall, { call: 'declareQueue', queue, settings, reorders: true });
    if (!done.ok && done.fault.code !== 'UNKNOWN_QUEUE') return done;
  }
  return ok(null);
}
