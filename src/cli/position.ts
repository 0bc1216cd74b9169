/** Parses the positions of `sub --from` and `group reset --to`. */
import { parseQuantity, TIME_UNITS } from '../model/units.ts';
import type { Console } from './dependencies.ts';
import { usage } from './exit.ts';
import { isoTime } from './record.ts';

/** Timestamps are in ms since the Unix epoch. */
export type Position = 'begin' | 'end' | { readonly offset: number } | { readonly timestamp: number };
/** `last` is a number of offsets before the end of each partition. */
export type StartPosition = Position | { readonly last: number };

export const POSITION_HELP = 'beginning, end, an offset, a time such as 2026-11-21T08:00Z, or an age such as 15min';
export const POSITION_RULES = `
Positions:
  beginning, end      also earliest, latest
  1200, offset:1200   an offset
  1798018229717, @0   ms since 1970: a number of 13 or more digits, or any number after @
  15min, 1w, -1h      that long ago
  2026-12-23          a date alone is midnight UTC
  2026-12-23T08:00    a time is local, unless it ends in Z or an offset such as +01:00`;

/** September 2001. Bare numbers from here on are far more likely to be timestamps than offsets. */
const TIMESTAMP_MIN = 1e12;

export function parseStartPosition(text: string, now: number): StartPosition {
  return /^-\d{1,15}$/.test(text) ? { last: Number(text.slice(1)) } : parsePosition(text, now);
}

export function parsePosition(given: string, now: number): Position {
  const text = given.trim();
  if (/^(begin|beginning|earliest)$/i.test(text)) return 'begin';
  if (/^(end|latest)$/i.test(text)) return 'end';
  const [, prefix, digits] = /^(@|offset:|)(\d+)$/.exec(text) ?? [];
  const number = Number(digits);
  if (Number.isSafeInteger(number))
    return prefix === '@' || (prefix === '' && number >= TIMESTAMP_MIN) ? { timestamp: number } : { offset: number };
  const age = /[a-z]$/i.test(text) ? parseQuantity(text, TIME_UNITS) : undefined;
  if (age !== undefined) return { timestamp: Math.max(0, now - Math.abs(age)) };
  const timestamp = parseTime(text);
  if (timestamp >= 0) return { timestamp };
  throw usage(`"${given}" is not a valid position`, `Give ${POSITION_HELP}.`);
}

/** Returns NaN unless `text` starts with a real ISO 8601 date. Date.parse alone would turn February 30 into March 2. */
export function parseTime(text: string): number {
  const [date] = /^\d{4}-\d{2}(-\d{2})?/.exec(text) ?? [];
  return date !== undefined && isoTime(Date.parse(date)).startsWith(date) ? Date.parse(text) : Number.NaN;
}

/** On a terminal, shows the instant that a time or age resolved to, so that a wrong time zone is noticed. */
export function showResolvedTime({ errors }: Console, position: StartPosition): void {
  if (!errors.isTTY || typeof position !== 'object' || !('timestamp' in position)) return;
  const local = new Date(position.timestamp).toLocaleString();
  errors.write(`Starting at ${isoTime(position.timestamp)} (${local} local time).\n`);
}

export function parseInstant(text: string | undefined, now: number, exampleAge = '15min'): number | undefined {
  if (text === undefined) return undefined;
  const position = parsePosition(text, now);
  if (typeof position === 'object' && 'timestamp' in position) return position.timestamp;
  throw usage(`"${text}" is not a time`, `Give a time such as 2026-11-21T08:00Z, or an age such as ${exampleAge}.`);
}
