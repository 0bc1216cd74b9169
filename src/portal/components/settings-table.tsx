/** Shows and edits the settings of a topic or queue, with units such as 7d or 64MiB. */

import { parseBackoff, showBackoff } from '../../model/queues/backoff.ts';
import type { Backoff } from '../../model/queues/queue.ts';
import { parseQuantity, showQuantity, unitsHelp, unitsOf } from '../../model/units.ts';
import { editSeen, request } from '../api.ts';
import { Action, type Values } from './action.tsx';
import type { Previewed } from './impact.tsx';
import { Badge, Card } from './layout.tsx';
import { Table } from './table.tsx';

const MAY_DELETE = /retention|cleanup|unconsumed|erase|compactionLag|archive|Ttl|^length|^keep|overflow|filter/i;

const show = (name: string, value: unknown): string =>
  name === 'backoff' ? showBackoff(value as Backoff) : showQuantity(name, value);

/** The current value gives the type. */
function parse(name: string, text: string, current: unknown): unknown {
  if (name === 'backoff') return parseBackoff(text) ?? text;
  if (typeof current === 'number') return parseQuantity(text, unitsOf(name)) ?? Number(text);
  return typeof current === 'string' ? text : JSON.parse(text);
}

/** Names the units that the field takes, and leaves out an upper limit that no value reaches. */
function helpOf(name: string, current: unknown, allowed?: string): string | undefined {
  const units = typeof current === 'number' ? unitsHelp(unitsOf(name)) : '';
  if (units === '') return allowed;
  return (allowed ?? 'a number').replace(` to ${Number.MAX_SAFE_INTEGER}`, '') + units;
}

export function SettingsTable({
  url,
  version,
  settings,
  overridden,
  about,
  allowed,
  hasDryRun,
}: {
  url: string;
  version?: string;
  settings: object;
  overridden: readonly string[];
  about: Values;
  allowed?: Values;
  /** Whether the route can tell what a change would delete. */
  hasDryRun?: boolean;
}) {
  const preview = (name: string, current: unknown) =>
    hasDryRun && MAY_DELETE.test(name)
      ? async ({ value = '' }: Values) =>
          request<Previewed>('PATCH', url, { settings: { [name]: parse(name, value, current) }, dryRun: true })
      : undefined;
  const edit = (name: string, current: unknown) => (
    <Action
      label="Edit"
      title={`Edit ${name}`}
      fields={[
        {
          name: 'value',
          label: 'Value',
          initial: show(name, current),
          help: helpOf(name, current, allowed?.[name]),
          optional: typeof current === 'string' && !allowed,
          options: typeof current === 'boolean' ? ['true', 'false'] : undefined,
        },
      ]}
      dryRun={preview(name, current)}
      version={version}
      run={({ value = '' }, opened) =>
        editSeen('PATCH', url, { settings: { [name]: parse(name, value, current) } }, opened)
      }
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
          ['Setting', ([name]) => name, 'code', '0'],
          ['Value', ([name, value]) => show(name, value), 'code'],
          [
            'Source',
            ([name]) =>
              overridden.includes(name) ? <Badge tone="accent">custom</Badge> : <span class="muted">default</span>,
          ],
          ['Description', ([name]) => <span class="muted">{about[name]}</span>, 'text'],
          ['', ([name, value]) => edit(name, value), 'actions'],
        ]}
      />
    </Card>
  );
}
