/** The operations on single messages of a queue, on those in one state, and on dead letters. */

import { impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { messagesText } from '../../model/operations/impact-text.ts';
import type { MessageState } from '../../model/queues/queue.ts';
import { parseHandle } from '../../model/queues/schedule.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import type { DeadLetterSelection, RedriveOptions } from '../queue/dead-letters.ts';
import type { MatchCount } from '../queue/match-count.ts';
import type { CleanState } from '../queue/queue-messages.ts';
import { groupConsumer } from './groups.ts';
import { type Consumer, dropping, type Run, sum, tryRead, type UndoField } from './operation.ts';
import { withUndo } from './undo.ts';

/** A real run has the exact count. */
type Counted = MatchCount & { readonly impact: Impact };

const OTHER_READERS = 'A delayed message is not in its topic yet, so no other reader of the topic gets it either.';

const exactly = (count: number): MatchCount => ({ count, countMax: count });

export function boundNotes(...counts: readonly MatchCount[]): string[] {
  const unexamined = sum(counts.map(({ count, countMax }) => countMax - count));
  return unexamined > 0 ? [`Up to ${messagesText(unexamined)} more may be affected; they were not examined.`] : [];
}

/** @param isInScheduler the messages are the delayed ones of a topic, and not jobs. */
function removalImpact(name: string, state: MessageState, found: MatchCount, isInScheduler: boolean): Impact {
  const notes = boundNotes(found);
  if (state === 'completed' || state === 'cancelled') return { ...NO_IMPACT, deleted: found.count, notes };
  const impact = dropping({ kind: 'queue', name }, found.count, ...notes);
  return isInScheduler && found.count > 0 ? { ...impact, deleted: found.count, notes: [OTHER_READERS] } : impact;
}

/** Returns null if the queue does not have the message, or if its state does not allow the change. */
export async function endMessage(
  client: Client,
  name: string,
  id: string,
  action: 'cancel' | 'remove',
  run: Run,
): Promise<Impact | null> {
  if (action === 'cancel') return endOne(client, name, id, action, run);
  const { impact, isFound } = await withUndo(client, run, async (undo) => {
    const removed = await endOne(client, name, id, action, run, undo);
    return { impact: removed ?? NO_IMPACT, isFound: removed !== null };
  });
  return isFound ? impact : null;
}

async function endOne(
  client: Client,
  name: string,
  id: string,
  action: 'cancel' | 'remove',
  run: Run,
  undo: UndoField = {},
): Promise<Impact | null> {
  const { messages } = client.admin().queues;
  const handle = parseHandle(id);
  const entry = await tryRead(run, (limits) => messages.get(name, id, limits));
  if (!run.dryRun && !(await messages[action](name, id, { ...run.limits, ...undo }))) return null;
  if (entry instanceof CallboardError) {
    // Reading a message needs no right that changing it does not need.
    if (run.dryRun) throw entry;
    return impactUnknown(entry);
  }
  if (entry === undefined) return run.dryRun ? null : dropping({ kind: 'queue', name }, 1);
  const { state, job } = entry;
  const isInScheduler = state === 'delayed' && handle !== null && job === undefined;
  if (run.dryRun) {
    // A parked message counts as failed, but is unfinished.
    const isFinished = state === 'completed' || (state === 'failed' && entry.finishedAt !== undefined);
    if (action === 'cancel' ? isFinished : state === 'running') return null;
    if (isInScheduler) await client.call({ call: 'cancelScheduled', ...handle, validateOnly: true }, run.limits);
  }
  if (action === 'cancel' && state === 'cancelled') return NO_IMPACT;
  return removalImpact(name, state, exactly(1), isInScheduler);
}

export const cleanQueue = (
  client: Client,
  name: string,
  state: CleanState,
  olderThanMs: number | undefined,
  run: Run,
): Promise<Counted> => withUndo(client, run, (undo) => clean(client, name, state, { olderThanMs, ...undo }, run));

async function clean(
  client: Client,
  name: string,
  state: CleanState,
  selection: { olderThanMs: number | undefined } & UndoField,
  run: Run,
): Promise<Counted> {
  const { messages } = client.admin().queues;
  const options = { ...selection, ...run.limits };
  const found = run.dryRun
    ? await messages.count(name, state, options)
    : exactly(await messages.clean(name, state, options));
  const isInScheduler = state === 'delayed' && (await definitionOf(client, name, run))?.settings.jobs !== true;
  if (run.dryRun && isInScheduler && found.count > 0) {
    // This checks the right to delete from the topic.
    const [first] = (await messages.list(name, { state, limit: 1, ...run.limits })).messages;
    if (first !== undefined) await endMessage(client, name, first.id, 'remove', run);
  }
  return { ...found, impact: removalImpact(name, state, found, isInScheduler) };
}

export function deleteDeadLetters(
  client: Client,
  name: string,
  selection: DeadLetterSelection,
  run: Run,
): Promise<Counted> {
  const { deadLetters } = client.admin();
  return withUndo(client, run, async (undo) => {
    const options = { ...selection, ...run.limits, ...undo };
    const found = run.dryRun
      ? await deadLetters.count(name, options)
      : exactly(await deadLetters.delete(name, options));
    return { ...found, impact: dropping(await consumerOf(client, name, run), found.count, ...boundNotes(found)) };
  });
}

export async function redriveDeadLetters(
  client: Client,
  name: string,
  redrive: RedriveOptions,
  run: Run,
): Promise<Counted> {
  const { deadLetters } = client.admin();
  const options = { ...redrive, ...run.limits };
  const found = run.dryRun
    ? await deadLetters.countRedrive(name, options)
    : exactly(await deadLetters.redrive(name, options));
  const notes = boundNotes(found);
  if (redrive.to !== undefined) {
    const everyReader = `Every consumer of topic ${redrive.to} gets ${messagesText(found.count)}, even if it has processed the originals.`;
    return { ...found, impact: { ...NO_IMPACT, notes: [everyReader, ...notes] } };
  }
  const effect = { ...(await consumerOf(client, name, run)), dropped: 0, repeated: found.count };
  return { ...found, impact: { deleted: 0, effects: [effect], notes } };
}

async function definitionOf(client: Client, name: string, run: Run) {
  const reply = await tryRead(run, (limits) => client.call({ call: 'queueDefinitions', name }, limits));
  return reply instanceof CallboardError ? undefined : reply.definitions.find(({ kind }) => kind !== 'unused');
}

/** The queue, group or component to which the dead letters belong. */
async function consumerOf(client: Client, name: string, run: Run): Promise<Consumer> {
  if ((await definitionOf(client, name, run)) !== undefined) return { kind: 'queue', name };
  return groupConsumer(name, await tryRead(run, (limits) => client.admin().describeGroup(name, limits)));
}
