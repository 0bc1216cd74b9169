/** Shows and edits the settings of a topic or queue, with units such as 7d or 64MiB. */
import { parseQuantity, showQuantity, unitsOf } from '../../model/units.ts';
import { request } from '../api.ts';
import { Action, type Values } from './action.tsx';
import { Badge, Card } from './layout.tsx';
import { Table } from './table.tsx';

const show = (name: string, value: unknown): string =>
  typeof value === 'object'
    ? JSON.stringify(value)
    : typeof value === 'number'
      ? showQuantity(name, value)
      : String(value);

/** The current value gives the type. */
function parse(name: string, text: string, current: unknown): unknown {
  if (typeof current === 'number') return parseQuantity(text, unitsOf(name)) ?? Number(text);
  return typeof current === 'string' ? text : JSON.parse(text);
}

export function SettingsTable({
  url,
  settings,
  overridden,
  allowed,
}: {
  url: string;
  settings: object;
  overridden: readonly string[];
  allowed?: Values;
}) {
  const edit = (name: string, current: unknown) => (
    <Action
      label="Edit"
      title={`Edit ${name}`}
      fields={[
        {
          name: 'value',
          label: 'Value',
          initial: show(name, current),
          help: allowed?.[name],
          optional: typeof current === 'string' && !allowed,
          options: typeof current === 'boolean' ? ['true', 'false'] : undefined,
        },
      ]}
      run={({ value = '' }) => request('PATCH', url, { settings: { [name]: parse(name, value, current) } })}
    >
      The change applies at once.{/^retention|^cleanup|Ttl|^length/.test(name) && ' It can delete messages.'}
    </Action>
  );
  return (
    <Card>
      <Table
        rows={Object.entries(settings)}
        rowKey={([name]) => name}
        columns={[
          ['Setting', ([name]) => name, 'code'],
          ['Value', ([name, value]) => show(name, value), 'code'],
          [
            'Source',
            ([name]) =>
              overridden.includes(name) ? <Badge tone="accent">custom</Badge> : <span class="muted">default</span>,
          ],
          ['', ([name, value]) => edit(name, value), 'actions'],
        ]}
      />
    </Card>
  );
}
