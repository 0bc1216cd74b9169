/** Turns the dates and times of schemas into text, and finds what a column would drop of such text. */
import { Refusal } from '../../kind.ts';
import { membersOf } from './json-text.ts';
import { exceedsScale, withPoint } from './numbers.ts';

type Kind = 'date' | 'time' | 'local' | 'instant' | 'duration';

const [NANO, MICRO, MILLI, SECOND] = [1n, 1_000n, 1_000_000n, 1_000_000_000n];
const DAY = 86_400n * SECOND;
const TIME_CHARS_MAX = 200;

/** What a number counts, and its unit in nanoseconds, by the name of its type in Avro, Kafka Connect or Debezium. */
const COUNTS = new Map<string | undefined, readonly [Kind, bigint]>([
  ['date', ['date', DAY]],
  ['io.debezium.time.Date', ['date', DAY]],
  ['org.apache.kafka.connect.data.Date', ['date', DAY]],
  ['org.apache.kafka.connect.data.Time', ['time', MILLI]],
  ['org.apache.kafka.connect.data.Timestamp', ['instant', MILLI]],
  ...(
    [
      ['millis', '', MILLI],
      ['micros', 'Micro', MICRO],
      ['nanos', 'Nano', NANO],
    ] as const
  ).flatMap(
    ([avro, debezium, unit]) =>
      [
        [`time-${avro}`, ['time', unit]],
        [`timestamp-${avro}`, ['instant', unit]],
        [`local-timestamp-${avro}`, ['local', unit]],
        [`io.debezium.time.${debezium}Time`, ['time', unit]],
        [`io.debezium.time.${debezium}Timestamp`, ['local', unit]],
        [`io.debezium.time.${debezium}Duration`, ['duration', unit]],
      ] as const,
  ),
]);

/** How Debezium writes PostgreSQL's infinite dates and timestamps. No finite value is that far out. */
const INFINITIES = new Map([
  ...['9223372036825200000', '9223372036825200', '+294247-01-10T04:00:25.2Z', '-2147472692', '-5877611-06-21Z'].map(
    (text) => [text, 'infinity'] as const,
  ),
  ...['-9223372036832400000', '-9223372036832400', '-290308-12-21T19:59:27.6Z', '-2147472691', '-5877611-06-22Z'].map(
    (text) => [text, '-infinity'] as const,
  ),
]);

/** ISO 8601 has a year 0 and signed years, and PostgreSQL has neither. */
export function withEra(text: string): string {
  if (!/^([+-]|0000-)/.test(text)) return text;
  const [, digits, rest] = /^([+-]?\d{4,7})(-\d\d-\d\d.*)$/.exec(text) ?? [];
  if (digits === undefined) return text;
  const year = Number(digits);
  return INFINITIES.get(text) ?? (year > 0 ? `${year}${rest}` : `${String(1 - year).padStart(4, '0')}${rest} BC`);
}

/** Returns undefined if the count is out of range. */
function format(kind: Kind, nanos: bigint): string | undefined {
  if (kind === 'duration') return `${withPoint(nanos, 9)} seconds`;
  if (kind === 'time' && (nanos < 0n || nanos >= DAY)) return nanos === DAY ? '24:00:00' : undefined;
  const fraction = ((nanos % SECOND) + SECOND) % SECOND;
  const moment = new Date(Number((nanos - fraction) / MILLI));
  if (Number.isNaN(moment.getTime())) return undefined;
  const [date = '', time = ''] = moment.toISOString().split('T');
  const clock = `${time.slice(0, 8)}.${String(fraction).padStart(9, '0')}`;
  if (kind === 'time') return clock;
  return withEra(kind === 'date' ? date : `${date}T${clock}${kind === 'instant' ? 'Z' : ''}`);
}

const isCount = (json: string): boolean => /^-?\d{1,20}$/.test(json);

/** The text of a number of a known type, or of Protobuf's `Timestamp` or `Duration`. @throws Refusal */
export function timeOf(json: string, typeName: string | undefined, isInterval: boolean): string | undefined {
  if (json[0] === '{') {
    const { seconds = '0', nanos = '0', ...others } = Object.fromEntries(membersOf(json));
    if (!isCount(seconds) || !/^-?\d{1,9}$/.test(nanos) || Object.keys(others).length > 0) return undefined;
    return format(isInterval ? 'duration' : 'instant', BigInt(seconds) * SECOND + BigInt(nanos));
  }
  const [kind, unit] = COUNTS.get(typeName) ?? [];
  if (kind === undefined || unit === undefined || !isCount(json)) return undefined;
  const text = format(isInterval && kind === 'time' ? 'duration' : kind, BigInt(json) * unit) ?? INFINITIES.get(json);
  if (text === undefined) throw new Refusal(`${json} is out of range for ${typeName}`);
  return text;
}

const CLOCK = /^(.*?)T?(?<![\d+:-])(\d\d?):(\d\d?)(?::(\d\d?)(\.\d*)?)?\s*([AP]M\b)?(.*)$/is;
const COMPACT_CLOCK =
  /^(\d{8}(?=[T ])|\d{4}-\d\d-\d\d(?=[T ])|)[T ]?(\d\d)(\d\d)(?:(\d\d)(\.\d*)?)?()((?:Z|[+-]\d\d:?\d*)?)$/i;
const UNAMBIGUOUS_DATE =
  /^(\d{4,}[-/.]\d\d?[-/.]\d\d?|\d{8})Z?( BC)?$|^(?=.*\b\d{4}\b).*(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)/i;
const UTC = /^(Z|(Etc\/)?(UTC|GMT)|[+-]00(:?00)?)$/i;

/** Says what PostgreSQL would drop of the text, or guess, for a column of this type. `timeZone` is the session's. */
export function lossOf(text: string, type: string, precision: number, timeZone: string): string | undefined {
  if (/^[+-]?infinity$/i.test(text)) return undefined;
  if (text.length > TIME_CHARS_MAX) return 'is too long for a date or time';
  const [, date = text, hour = 0, minute = 0, second = 0, fraction = '', half, rest = ''] =
    CLOCK.exec(text) ?? COMPACT_CLOCK.exec(text) ?? [];
  const zone = rest.replace(/BC$/i, '').trim();
  if (type === 'time' || type === 'timetz') {
    if (date.trim() !== '') return 'is not just a time of day';
  } else if (!UNAMBIGUOUS_DATE.test(date.trim())) return 'does not begin with a date such as 2026-01-31';
  if (type === 'date')
    return half || [hour, minute, second, fraction].some(Number) ? 'would lose its time of day' : undefined;
  if (Number(second) === 60) return 'is a leap second, which would be moved';
  if (fraction.length > precision + 1 && exceedsScale(fraction, precision))
    return `would be rounded to ${precision} decimal places`;
  if (!type.endsWith('tz')) return zone === '' || UTC.test(zone) ? undefined : 'would lose its time zone';
  return zone !== '' || UTC.test(timeZone) ? undefined : `has no time zone, and would be read as ${timeZone}`;
}
