/** Parses and formats quantities with units, such as `64KiB` and `7d`. */
import { GIB, KIB, MIB } from './limits.ts';

export type Units = Readonly<Record<string, number>>;
export const NO_UNITS: Units = {};
/** KB, MB, GB and TB are decimal. Single letters are binary, as in the JVM and Docker. */
export const BYTE_UNITS: Units = {
  B: 1,
  ...aliases(KIB, 'KiB Ki K'),
  ...aliases(MIB, 'MiB Mi M'),
  ...aliases(GIB, 'GiB Gi G'),
  ...aliases(1024 * GIB, 'TiB Ti T'),
  KB: 1e3,
  MB: 1e6,
  GB: 1e9,
  TB: 1e12,
};
export const TIME_UNITS: Units = {
  ms: 1,
  ...aliases(1_000, 's sec secs second seconds'),
  ...aliases(60_000, 'm min mins minute minutes'),
  ...aliases(3_600_000, 'h hr hrs hour hours'),
  ...aliases(86_400_000, 'd day days'),
  ...aliases(604_800_000, 'w week weeks'),
};

function aliases(factor: number, names: string): Units {
  return Object.fromEntries(names.split(' ').map((name) => [name, factor]));
}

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

/** One number with its unit. Three decimals are not allowed, because `1.000MB` means a thousand in many countries. */
const TERM = /(\d+)(?:\.(\d{1,2}))?\s?([a-z]+)\s?/giy;

/**
 * Parses a bare integer, or numbers with units such as `300MB`, `1.5h` or `1h30m`. Fractions of a byte or millisecond are
 * rounded. Returns undefined for invalid input.
 */
export function parseQuantity(given: unknown, units: Units): number | undefined {
  if (typeof given !== 'string' && typeof given !== 'number') return undefined;
  const text = String(given).trim();
  const unsigned = text.replace(/^-/, '');
  const value = /^\d+$/.test(unsigned) ? Number(unsigned) : sumTerms(unsigned, units);
  if (!Number.isSafeInteger(value)) return undefined;
  return text === unsigned ? value : -value;
}

/** 0 and -1, which stands for no limit, mean the same in every unit. */
export const lacksUnit = (text: string): boolean => /^-?[\d.]+$/.test(text.trim()) && !/^(0|-1)$/.test(text.trim());

/** Like {@link parseQuantity}, for input whose name does not tell the unit: 7 could mean days as well as milliseconds. */
export const parseWithUnit = (text: string, units: Units): number | undefined =>
  lacksUnit(text) ? undefined : parseQuantity(text, units);

/** Returns NaN unless `text` consists entirely of terms with known units. */
function sumTerms(text: string, units: Units): number {
  let sum = 0;
  let length = 0;
  for (const [term, whole, fraction = '0', unit = ''] of text.matchAll(TERM)) {
    sum += Number(`${whole}.${fraction}`) * factorOf(unit, units);
    length += term.length;
  }
  return length > 0 && length === text.length ? Math.round(sum) : Number.NaN;
}

function factorOf(unit: string, units: Units): number {
  // Case is ignored, except that `1M` may mean a month: as a retention of one minute it would delete data.
  if (units === TIME_UNITS && unit === 'M') return Number.NaN;
  return Object.entries(units).find(([name]) => name.toLowerCase() === unit.toLowerCase())?.[1] ?? Number.NaN;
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
