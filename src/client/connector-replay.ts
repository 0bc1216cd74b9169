/** Makes a connector write its topics to the target again. */
import type { ConnectorStatus } from '../model/components/connectors.ts';
import type { Offset, PartitionIndex } from '../model/ids.ts';
import type { Impact } from '../model/operations/impact.ts';
import type { Client } from './client.ts';
import { CallboardError, onCode } from './errors.ts';
import type { DryRunOptions } from './network/call.ts';
import { limitsOf } from './operation.ts';

export interface Replay {
  /** `begin`, or a time in ms since the Unix epoch. */
  readonly from: 'begin' | { readonly timestamp: number };
  /** By default, all topics that the connector has read. */
  readonly topic?: string | undefined;
}

interface Rewind {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly repeated: number;
}

const NOTES_BY_TARGET: Readonly<Record<string, string>> = {
  postgres:
    'The rows that the table still has are replaced if the connector has upsert, and otherwise inserted a second time.',
  files: 'The records go to new files, and the earlier files stay.',
  http: 'The requests get new idempotency keys.',
};

const UNDO_NOTE = 'An undo ends the replay early, and needs the connector to be paused.';

/** A replay only goes back: a partition that has not reached the position yet stays where it is. */
async function rewindsOf(
  client: Client,
  status: ConnectorStatus,
  { from, topic }: Replay,
  run: DryRunOptions,
): Promise<Rewind[]> {
  const admin = client.admin();
  const group = await admin.describeGroup(status.group, limitsOf(run)).catch(onCode('UNKNOWN_GROUP', null));
  const read = (group?.partitions ?? []).filter(
    (part) => part.committed >= 0 && !part.topic.startsWith(`${status.group}.`),
  );
  const topics = [...new Set(read.map((part) => part.topic))];
  if (topic !== undefined && !topics.includes(topic))
    throw new CallboardError(
      'INVALID_REQUEST',
      `connector ${status.name} has not read topic ${topic}; it has read: ${topics.join(', ') || 'none'}`,
    );
  const rewinds: Rewind[] = [];
  for (const name of topic === undefined ? topics : [topic]) {
    const committed = new Map(read.flatMap((part) => (part.topic === name ? [[part.partition, part.committed]] : [])));
    for (const { partition, offset } of await admin.offsets(name, from, limitsOf(run))) {
      const repeated = (committed.get(partition) ?? 0) - offset;
      if (offset >= 0 && repeated > 0) rewinds.push({ topic: name, partition, offset, repeated });
    }
  }
  return rewinds;
}

function impactOf({ name, to, state }: ConnectorStatus, rewinds: readonly Rewind[]): Impact {
  const repeated = rewinds.reduce((sum, one) => sum + one.repeated, 0);
  const notes = [
    ...(repeated > 0 && Object.hasOwn(NOTES_BY_TARGET, to) ? [NOTES_BY_TARGET[to] as string] : []),
    ...(state === 'paused' ? [`The connector stays paused until "callboard connector resume ${name}".`] : []),
  ];
  return { deleted: 0, effects: [{ kind: 'connector', name, dropped: 0, repeated }], notes };
}

/** Pauses the connector unless it is paused, moves its group back, and resumes it. */
export async function replayConnector(
  client: Client,
  name: string,
  replay: Replay,
  run: DryRunOptions,
): Promise<Impact> {
  const [admin, limits] = [client.admin(), limitsOf(run)];
  const [status] = (await client.call({ call: 'connectors', action: 'replay', name }, limits)).connectors;
  if (status === undefined) throw new CallboardError('UNKNOWN_CONNECTOR', 'the name of the connector is empty');
  if (!status.from.startsWith('topic'))
    throw new CallboardError('INVALID_REQUEST', `connector ${name} reads no topic, so it has nothing to replay`);
  const planned = await rewindsOf(client, status, replay, run);
  if (run.dryRun || planned.length === 0) return impactOf(status, planned);

  try {
    await admin.pauseConnector(name, limits);
    const rewinds = await rewindsOf(client, status, replay, run);
    const ids = new Map((await admin.listTopics(limits)).map((topic) => [topic.name, topic.id]));
    const places = rewinds.flatMap(({ topic, partition, offset }) => {
      const id = ids.get(topic);
      // Retention may move the beginning meanwhile.
      const to = replay.from === 'begin' ? replay.from : { offset: offset as Offset };
      return id === undefined ? [] : { topic: id, partition: partition as PartitionIndex, to };
    });
    const request = { call: 'resetGroup', group: status.group, places, dryRun: false } as const;
    const reply = await client.call(request, limits);
    for (const part of reply.parts) if ('fault' in part) throw CallboardError.from(part.fault);
    const [impact, undo] = [impactOf(status, rewinds), reply.impact?.undo];
    return undo ? { ...impact, undo, notes: [...impact.notes, UNDO_NOTE] } : impact;
  } finally {
    // A command that was cancelled or has timed out must not leave the connector paused.
    if (status.state !== 'paused') await admin.resumeConnector(name);
  }
}
