/** Shows and edits the settings of a topic or queue, with units such as 7d or 64MiB. */

import { parseBackoff, showBackoff } from '../../model/queues/backoff.ts';
import type { Backoff } from '../../model/queues/queue.ts';
import { lacksUnit, showQuantity, TIME_UNITS, unitsOf } from '../../model/units.ts';
import { editSeen, request } from '../api.ts';
import { parseDuration, parseSize, sizeText } from '../format.ts';
import { Action, type Field, type Values } from './action.tsx';
import type { Previewed } from './impact.tsx';
import { Badge, Card } from './layout.tsx';
import { Table } from './table.tsx';

const MAY_DELETE = /retention|cleanup|unconsumed|erase|compactionLag|archive|Ttl|^length|^keep|overflow|filter/i;

const show = (name: string, value: unknown): string =>
  name === 'backoff' ? showBackoff(value as Backoff) : showQuantity(name, value);

/** The field of a setting. Its name tells whether it is a duration or a size, and these need their unit. */
export function settingField(name: string, shown: string, allowed?: string): Field {
  const type =
    unitsOf(name) === TIME_UNITS ? 'duration' : /Bytes(Max|Min)?$|^bytes|memory$/.test(name) ? 'size' : undefined;
  // No value reaches that upper limit.
  const help = allowed
    ?.replace(` to ${Number.MAX_SAFE_INTEGER}`, '')
    .replace(/ \((ms|bytes), or like.*?\)|, as a number or like.*/, '');
  return { name: 'value', label: 'Value', type, initial: type === 'size' ? sizeText(shown) : shown, help };
}

/** The current value gives the type. The broker refuses a text where it needs a number. */
function parse(name: string, text: string, current: unknown): unknown {
  if (name === 'backoff') return (!text.split(/\.\.|,/).some(lacksUnit) && parseBackoff(text)) || text;
  if (typeof current !== 'number') return typeof current === 'string' ? text : JSON.parse(text);
  const { type } = settingField(name, text);
  if (type !== undefined) return (type === 'size' ? parseSize : parseDuration)(text);
  return /^-?[\d.]+$/.test(text.trim()) ? Number(text) : text;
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
          ...settingField(name, show(name, current), allowed?.[name]),
          optional: typeof current === 'string' && !allowed,
          options: typeof current === 'boolean' ? ['true', 'false'] : undefined,
        },
      ]}
      dryRun={preview(name, current)}
      run={({ value = '' }) => editSeen('PATCH', url, { settings: { [name]: parse(name, value, current) } }, version)}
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
