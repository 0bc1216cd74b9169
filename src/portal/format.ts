/** Formats numbers and times. An unknown value is shown as a dash. */
import { BYTE_UNITS, parseWithUnit, TIME_UNITS, type Units } from '../model/units.ts';

export type Format = (value: number | null | undefined) => string;

const known =
  (format: (value: number) => string): Format =>
  (value) =>
    value === null || value === undefined || value < 0 ? '–' : format(value);
const rounded = (value: number): number =>
  value >= 100 ? Math.round(value) : Number(value.toFixed(value >= 1 ? 1 : 2));
const scaled = (units: Readonly<Record<string, number>>): Format =>
  known((value) => {
    const [unit, size] = Object.entries(units).findLast(([, size]) => size === 1 || value >= size) ?? ['', 1];
    return `${rounded(value / size)}${unit}`;
  });

export const count = known((value) => Math.round(value).toLocaleString('en'));
export const compact = scaled({ '': 1, k: 1e3, M: 1e6, G: 1e9 });
export const bytes = scaled({ ' B': 1, ' KiB': 2 ** 10, ' MiB': 2 ** 20, ' GiB': 2 ** 30, ' TiB': 2 ** 40 });
export const duration = scaled({ ' ms': 1, ' s': 1e3, ' min': 6e4, ' h': 3.6e6, ' d': 8.64e7 });
export const age = known((at) => duration(Math.max(1, Math.round((Date.now() - at) / 1_000)) * 1_000));
/** Local time. The Swedish format is ISO 8601 with a space. */
export const time = known((at) => new Date(at).toLocaleString('sv'));
export const plural = (number: number, noun: string): string => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;

const withUnit =
  (units: Units, expected: string) =>
  (text = ''): number => {
    const value = parseWithUnit(text, units);
    if (value === undefined || value < -1) throw new Error(`"${text}" is not ${expected}.`);
    return value;
  };
export const parseDuration = withUnit(TIME_UNITS, 'a duration with its unit, such as 30s, 5min or 7d');
export const parseSize = withUnit(BYTE_UNITS, 'a size with its unit, such as 500B, 64KiB or 20GiB');
/** A size as a field takes it back. */
export const sizeText = (shown: string | number): string => String(shown).replace(/^[1-9]\d*$/, '$&B');

export const optionalNumber = (text = ''): number | undefined => (text === '' ? undefined : Number(text));
