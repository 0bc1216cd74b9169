/**
 * Groups rows into statements. Rows of different keys may change places. If a constraint objects to that, the writer
 * halves the batch, which restores the order, so only a message that fails in its own place becomes a dead letter.
 */
import { groupBy } from '../../../base/collections.ts';
import { jsonOf, membersOf } from './json-text.ts';
import { type Row, type Shape, shapeOf } from './rows.ts';
import type { Column, Table } from './table.ts';

export interface Statement extends Pick<Shape, 'action' | 'columns'> {
  readonly sql: string;
  /** The rows, as its parameter. */
  readonly json: string;
}

/** For each row, a number that all spellings of its key share. */
export type Keys = ReadonlyMap<Row, number>;

export const isUniform = (rows: readonly Row[]): boolean =>
  rows.every(({ shape }) => shape.group === rows[0]?.shape.group);

export const arrayOf = (rows: readonly Row[]): string => `[${rows.map(({ json }) => json).join()}]`;

export function columnsOf(rows: readonly Row[]): Column[] {
  const shapes = new Set<Shape>();
  for (const { shape } of rows) shapes.add(shape);
  return [...new Set([...shapes].flatMap(({ columns }) => columns))];
}

export function statementOf(table: Table, rows: readonly Row[]): Statement {
  const [{ action }, columns] = [(rows[0] as Row).shape, columnsOf(rows)];
  const mask = ({ shape }: Row): string => columns.map((column) => Number(shape.columns.includes(column))).join('');
  const sql = isUniform(rows)
    ? table[action](columns)
    : table.patch(columns, rows.map(mask).join(''), action === 'write');
  return { action, columns, sql, json: arrayOf(rows) };
}

/** Keeps the order of all rows. */
export function runsOf(rows: readonly Row[]): Row[][] {
  const runs: Row[][] = [];
  let run: Row[] = [];
  for (const row of rows) {
    if (row.shape.group !== run[0]?.shape.group) {
      run = [];
      runs.push(run);
    }
    run.push(row);
  }
  return runs;
}

/** Puts the rows at the same index of their keys' lists into one round, and splits each round into statements. */
function roundsOf(lists: Iterable<readonly (Row | undefined)[]>, by: 'group' | 'family'): Row[][] {
  const rounds: Row[][] = [];
  for (const list of lists)
    for (const [index, row] of list.entries()) {
      rounds[index] ??= [];
      if (row !== undefined) rounds[index].push(row);
    }
  return rounds.flatMap((round) => [...groupBy(round, ({ shape }) => shape[by]).values()]);
}

/** Keeps every version of each key. */
export const allChangesOf = (rows: readonly Row[], keys: Keys): Row[][] =>
  roundsOf([...groupBy(rows, (row) => keys.get(row)).values()], 'group');

function merge(table: Table, earlier: Row, later: Row): Row {
  const { action, columns, group } = earlier.shape;
  if (group === later.shape.group) return later;
  if (action === later.shape.action && later.shape.columns.length === table.writable.length) return later;
  const all = table.writable.filter((column) => columns.includes(column) || later.shape.columns.includes(column));
  const json = jsonOf(new Map([...membersOf(earlier.json), ...membersOf(later.json)]));
  return { shape: all.length === columns.length ? earlier.shape : shapeOf(table, action, all), json, key: later.key };
}

/**
 * Merges the consecutive writes of each key. Unless the table is observed, a deletion also cancels the changes before it.
 * `replaced` has the rows that later ones overwrite.
 */
export function netChangesOf(table: Table, rows: readonly Row[], keys: Keys): { groups: Row[][]; replaced: Row[][] } {
  const { isObserved, hasColumnTriggers } = table.traits;
  const replaced: Row[] = [];
  const lists = [...groupBy(rows, (row) => keys.get(row)).values()].map((versions) => {
    // Deletions have the even indexes. They come first, because they free unique values.
    let list: (Row | undefined)[] = [undefined];
    for (const row of versions) {
      const write = list.length % 2 === 0 ? list.at(-1) : undefined;
      if (write !== undefined) replaced.push(write);
      if (row.shape.action !== 'delete')
        list[write ? list.length - 1 : list.length] = write ? merge(table, write, row) : row;
      else if (isObserved) list[write ? list.length : list.length - 1] = row;
      else list = [row];
    }
    return list;
  });
  return {
    groups: roundsOf(lists, hasColumnTriggers ? 'group' : 'family'),
    replaced: [...groupBy(replaced, ({ shape }) => shape.family).values()],
  };
}
