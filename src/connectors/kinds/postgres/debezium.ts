/** Reads Debezium's change events. */
import { quoteShort } from '../../../base/text.ts';
import { Refusal } from '../../kind.ts';
import { type Members, membersOf, textOf } from './json-text.ts';
import { type Fields, fieldTypeOf } from './source-types.ts';

export interface ChangeEvent {
  readonly action: 'write' | 'delete' | 'clear';
  readonly before: Fields;
  readonly after: Fields;
}

/** By `op`: a snapshot's read, create, update, delete and truncate. */
const ACTIONS = new Map<string, ChangeEvent['action']>([
  ['r', 'write'],
  ['c', 'write'],
  ['u', 'write'],
  ['d', 'delete'],
  ['t', 'clear'],
]);

const PLACEHOLDER = '__debezium_unavailable_value';
/** The placeholder as text, bytes and a UUID, as arrays of those and of numbers, and as an hstore. */
const PLACEHOLDERS: ReadonlySet<string> = new Set(
  [
    ...[PLACEHOLDER, btoa(PLACEHOLDER), 'b68a35a7-17ad-35b3-af2a-ae46edb4545a'].flatMap((text) => [text, [text]]),
    [...Buffer.from(PLACEHOLDER)],
    { [PLACEHOLDER]: PLACEHOLDER },
    JSON.stringify({ [PLACEHOLDER]: PLACEHOLDER }),
  ].map((value) => JSON.stringify(value)),
);
const PLACEHOLDER_CHARS_MAX = 256;

/** A value without an envelope is a row that `map` or Debezium's `ExtractNewRecordState` has taken out of one. */
export function changeEventOf(value: Fields): ChangeEvent {
  const { members, type } = value;
  const op = members.get('op');
  if (op === undefined || !['before', 'after', 'source'].some((name) => members.has(name)))
    return { action: 'write', before: { members: new Map(), type }, after: value };
  const action = ACTIONS.get(textOf(op));
  if (action === undefined) throw new Refusal(`op is ${quoteShort(textOf(op))}, but must be r, c, u, d or t`);
  const part = (name: string): Fields => ({ members: membersOf(members.get(name)), type: fieldTypeOf(type, name) });
  return { action, before: part('before'), after: part('after') };
}

/** Removes the large (TOAST) values that an update has not changed, which the event lacks. Returns whether there were any. */
export function removeUnchanged(members: Members): boolean {
  const { size } = members;
  for (const [name, json] of members)
    if (json.length < PLACEHOLDER_CHARS_MAX && PLACEHOLDERS.has(json[0] === '[' ? json.replace(/\.0\b|\s/g, '') : json))
      members.delete(name);
  return members.size < size;
}

/** In `before`, Debezium fills the columns that the database has not logged with null, or with zero if they are required. */
export const mayBeFiller = (json = 'null'): boolean =>
  /^(null|false|0(\.0+)?|""|"AA=="|"0(\.0+)?"|"1970-01-01[TZ0:.]*")$/.test(json);
