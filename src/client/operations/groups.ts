/** The operations on a consumer group. */

import { impactUnknown } from '../../model/operations/dependents.ts';
import type { Effect, Impact } from '../../model/operations/impact.ts';
import { countText } from '../../model/operations/impact-text.ts';
import type { GroupDescription, ResetPartition } from '../admin.ts';
import type { Client } from '../client.ts';
import { CallboardError } from '../errors.ts';
import type { Position } from '../position.ts';
import { type Consumer, type Run, sum, tryRead, type UndoField, validating } from './operation.ts';
import { withUndo } from './undo.ts';

/** The group of a plugin or connector is named as that component. */
export const groupConsumer = (name: string, group: GroupDescription | CallboardError): Consumer =>
  (group instanceof CallboardError ? undefined : group.owner) ?? { kind: 'group', name };

/** Without committed offsets, a `postgres` connector goes by those in its database. */
async function replayNotes(client: Client, { kind, name, dropped, repeated }: Effect, run: Run): Promise<string[]> {
  if (kind !== 'connector' || dropped + repeated === 0) return [];
  const status = await tryRead(run, (limits) => client.admin().describeConnector(name, limits));
  if (status instanceof CallboardError || status.to !== 'postgres') return [];
  return [
    `The connector also keeps its offsets in its database, and continues there unless its table has been replaced by an empty one. To write the rows again, run "callboard connector replay ${name} --from beginning" once it has resumed.`,
  ];
}

export const deleteGroup = (client: Client, name: string, run: Run): Promise<Impact> =>
  withUndo(client, run, (undo) => deleteOffsets(client, name, run, undo));

async function deleteOffsets(client: Client, name: string, run: Run, undo: UndoField): Promise<Impact> {
  const group = await tryRead(run, (limits) => client.admin().describeGroup(name, limits));
  await client.call({ call: 'deleteGroup', group: name, ...validating(run), ...undo }, run.limits);
  if (group instanceof CallboardError) return impactUnknown(group);
  const positions = group.partitions
    .filter(({ committed }) => committed >= 0)
    .map(({ committed, begin, end }) => ({ begin, end, at: Math.min(end, Math.max(begin, committed)) }));
  const dropped = sum(positions.map(({ at, end }) => end - at));
  const repeated = sum(positions.map(({ begin, at }) => at - begin));
  const choice =
    'If the group consumes again, it repeats those messages by starting at the beginning, and drops the others only by starting at the end.';
  const effect = { ...groupConsumer(name, group), dropped, repeated };
  const notes = [...(dropped + repeated > 0 ? [choice] : []), ...(await replayNotes(client, effect, run))];
  return { deleted: 0, effects: [effect], notes };
}

type Reset = { topic: string; to: Position; partitions?: readonly number[] | undefined };

export const resetGroup = (client: Client, name: string, reset: Reset, run: Run) =>
  withUndo(client, run, (undo) => resetOffsets(client, name, reset, run, undo));

async function resetOffsets(
  client: Client,
  name: string,
  { topic, to, partitions }: Reset,
  run: Run,
  undo: UndoField,
): Promise<{ partitions: (ResetPartition & { dropped: number; repeated: number })[]; impact: Impact }> {
  const admin = client.admin();
  const group = await tryRead(run, (limits) => admin.describeGroup(name, limits));
  const options = { ...(partitions && { partitions }), dryRun: run.dryRun === true, ...run.limits, ...undo };
  const known = group instanceof CallboardError ? [] : group.partitions.filter((part) => part.topic === topic);
  const begins = new Map(known.map((part) => [part.partition, part.begin]));
  const consumer = groupConsumer(name, group);
  // A component starts at the beginning of a partition in which it has no offset.
  const starts = consumer.kind === 'group' ? [] : await tryRead(run, (limits) => admin.offsets(topic, 'begin', limits));
  const startsAtBegin = !(starts instanceof CallboardError) && starts.length > 0;
  for (const { partition, offset } of startsAtBegin ? starts : []) begins.set(partition, offset);
  const parts = (await admin.resetGroup(name, topic, to, options)).map((part) => {
    // The records before the beginning are gone, so they are neither skipped nor read again.
    const begin = begins.get(part.partition) ?? 0;
    const distance = part.from < 0 && !startsAtBegin ? 0 : Math.max(begin, part.to) - Math.max(begin, part.from);
    return { ...part, dropped: Math.max(0, distance), repeated: Math.max(0, -distance) };
  });
  const unknown = parts.filter(({ from, error }) => from < 0 && !startsAtBegin && error === undefined).length;
  const effect = {
    ...consumer,
    dropped: sum(parts.map(({ dropped }) => dropped)),
    repeated: sum(parts.map(({ repeated }) => repeated)),
  };
  const notes =
    unknown > 0 ? [`The counts leave out ${countText(unknown, 'partition')} without a committed offset.`] : [];
  return { partitions: parts, impact: { deleted: 0, effects: [effect], notes } };
}
