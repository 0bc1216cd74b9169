/** Parses and formats quantities with units, such as `64KiB` and `7d`. */
import { GIB, KIB, MIB } from './limits.ts';

export type Units = Readonly<Record<string, number>>;
export const NO_UNITS: Units = {};
export const BYTE_UNITS: Units = { B: 1, KiB: KIB, MiB: MIB, GiB: GIB, TiB: 1024 * GIB };
export const TIME_UNITS: Units = { ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 };

/** Derives a setting's units from the suffix of its name (`retentionMs`, `batchBytesMax`). */
export function unitsOf(name: string): Units {
  if (/Ms(Max|Min)?$/.test(name)) return TIME_UNITS;
  return /Bytes(Max|Min)?$/.test(name) ? BYTE_UNITS : NO_UNITS;
}

/** Help text suffix with examples of the units; empty if there are none. */
export function unitsHelp(units: Units): string {
  if (units === NO_UNITS) return '';
  return units === TIME_UNITS ? ' (ms, or like 500ms, 90s, 12h, 7d)' : ' (bytes, or like 64KiB, 256MiB)';
}

/** Parses an integer with an optional unit. Returns undefined for invalid input. */
export function parseQuantity(given: unknown, units: Units): number | undefined {
  if (typeof given !== 'string' && typeof given !== 'number') return undefined;
  const [, digits, unit = ''] = /^(-?\d+) ?([A-Za-z]*)$/.exec(String(given).trim()) ?? [];
  const factor = unit === '' ? 1 : Object.hasOwn(units, unit) ? units[unit] : undefined;
  if (digits === undefined || factor === undefined) return undefined;
  const value = Number(digits) * factor;
  return Number.isSafeInteger(value) ? value : undefined;
}

/** Formats a size in the largest unit that divides it, so that {@link parseQuantity} reads it back exactly. */
export function showBytes(count: number): string {
  const unit = ['GiB', 'MiB', 'KiB'].find((name) => count !== 0 && count % (BYTE_UNITS[name] ?? 1) === 0);
  return unit === undefined ? `${count}` : `${count / (BYTE_UNITS[unit] ?? 1)}${unit}`;
}

/** Like {@link showBytes}, for milliseconds. */
export function showTime(ms: number): string {
  const unit = ['d', 'h', 'min', 's'].find((name) => ms !== 0 && ms % (TIME_UNITS[name] ?? 1) === 0) ?? 'ms';
  return `${ms / (TIME_UNITS[unit] ?? 1)}${unit}`;
}

/** Formats a setting's value in the units implied by its name. */
export function showQuantity(name: string, value: unknown): string {
  const units = unitsOf(name);
  if (typeof value !== 'number' || value <= 0 || units === NO_UNITS) return String(value);
  return units === BYTE_UNITS ? showBytes(value) : showTime(value);
}
