/** Resets the offsets of a group or queue, after showing what would change. */
import type { Impact } from '../../model/operations/impact.ts';
import { request } from '../api.ts';
import { count, optionalNumber, plural } from '../format.ts';
import { Action, type Field, type Values } from './action.tsx';
import { ImpactLines } from './impact.tsx';
import { Badge, type Content } from './layout.tsx';
import { type Column, Table } from './table.tsx';

interface Change {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
  readonly error?: { message: string };
}

function effect({ from, to, error }: Change) {
  if (error) return <Badge tone="bad">{error.message}</Badge>;
  if (from < 0) return <Badge>new</Badge>;
  if (from === to) return <Badge>unchanged</Badge>;
  return to > from ? (
    <Badge tone="warn">skips {count(to - from)}</Badge>
  ) : (
    <Badge tone="accent">replays {count(from - to)}</Badge>
  );
}

const COLUMNS: readonly Column<Change>[] = [
  ['Partition', ({ partition }) => partition],
  ['Now', ({ from }) => count(from), 'number'],
  ['After', ({ to }) => count(to), 'number'],
  ['Effect', effect],
];

const TARGET: readonly Field[] = [
  {
    name: 'to',
    label: 'Reset to',
    options: { begin: 'The beginning', end: 'The end', timestamp: 'A time', offset: 'An offset' },
  },
  { name: 'time', label: 'Time', type: 'time', when: ({ to }) => to === 'timestamp' },
  { name: 'offset', label: 'Offset', type: 'number', when: ({ to }) => to === 'offset' },
];
const PARTITION: Field = { name: 'partition', label: 'Only this partition', type: 'number', optional: true };

export function ResetOffsets({
  url,
  partitions,
  wholeTopics,
  children,
}: {
  url: string;
  partitions: readonly { topic: string }[];
  wholeTopics?: boolean;
  children: Content;
}) {
  async function reset({ topic, to, time = '', offset, partition }: Values, dryRun: boolean) {
    const value = to === 'timestamp' ? Date.parse(time) : optionalNumber(offset);
    const body = { topic, to, value, partitions: partition ? [Number(partition)] : undefined, dryRun };
    return request<{ partitions: Change[]; impact?: Impact }>('POST', `${url}/reset`, body);
  }
  async function run(values: Values): Promise<string> {
    const { partitions: changes } = await reset(values, false);
    const failed = changes.find(({ error }) => error);
    if (failed) throw new Error(`Partition ${failed.partition} was not reset: ${failed.error?.message}`);
    return `Reset ${plural(changes.length, 'partition')}`;
  }
  if (partitions.length === 0) return null;
  return (
    <Action
      label="Reset offsets"
      fields={[
        { name: 'topic', label: 'Topic', options: [...new Set(partitions.map(({ topic }) => topic))] },
        ...TARGET,
        ...(wholeTopics ? [] : [PARTITION]),
      ]}
      preview={async (values) => {
        const { partitions: changes, impact } = await reset(values, true);
        return (
          <>
            <Table rows={changes} rowKey={({ partition }) => partition} columns={COLUMNS} />
            {impact && <ImpactLines impact={impact} />}
          </>
        );
      }}
      run={run}
    >
      {children}
    </Action>
  );
}
