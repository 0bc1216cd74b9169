/**
 * Rewrites a field's JSON into what PostgreSQL reads as the same value, and refuses a value that its column would
 * silently change. A value that is simply invalid is left for PostgreSQL to refuse.
 */
import { isJson } from '../../../base/json.ts';
import { quoteShort } from '../../../base/text.ts';
import { Refusal } from '../../kind.ts';
import { jsonOf, membersOf, partsOf, textOf } from './json-text.ts';
import { decimalOf, exceedsFloat, exceedsScale, withoutExponent } from './numbers.ts';
import { fieldTypeOf, type SourceType, UNTYPED } from './source-types.ts';
import type { BaseType, Column, Session } from './table.ts';
import { lossOf, timeOf, withEra } from './times.ts';

export interface ConversionOptions {
  readonly inexact: 'refuse' | 'allow';
  readonly format: 'rows' | 'debezium';
}

const DIMENSIONS_MAX = 6;
const NAME_BYTES_MAX = 63;
/** The modifiers of `numeric` and `varchar` include the size of a header. */
const HEADER_BYTES = 4;
const TIME_PRECISION_MAX = 6;
/** In the modifier of an interval that has seconds. */
const SECONDS_BIT = 1 << 28;
const NUMBER_TYPE = /^(int\d|float\d|numeric|money)$/;
/** The types that may round or drop a part of their input. */
const LOSSY_TYPE = /^(float\d|numeric|money|date|time(stamp)?(tz)?|interval)$/;

function bytesOf(json: string): Buffer {
  const text = textOf(json).replace(/\s/g, '');
  if (json[0] !== '"' || text.length % 4 !== 0 || !/^[A-Za-z\d+/]*={0,2}$/.test(text))
    throw new Refusal(`${quoteShort(text)} is not base64 text`);
  return Buffer.from(text, 'base64');
}

/** Kafka Connect's `Decimal` and Debezium's `VariableScaleDecimal` become numbers. */
function withDecimal(json: string, type: BaseType, source: SourceType): string {
  if (json[0] === '"' && (source.name === 'org.apache.kafka.connect.data.Decimal' || source.name === 'decimal'))
    return decimalOf(bytesOf(json), source.scale);
  if (json[0] !== '{' || !NUMBER_TYPE.test(type.name)) return json;
  const { scale, value, ...others } = Object.fromEntries(membersOf(json));
  return scale && value && Object.keys(others).length === 0 ? decimalOf(bytesOf(value), Number(textOf(scale))) : json;
}

/** Debezium has bits as little-endian bytes, which do not tell how many zeros lead. */
function bitsOf(json: string, { name, modifier }: BaseType): string {
  if (name !== 'bit') throw new Refusal("Debezium's bits need a column of a fixed length, or bytea");
  return `"${BigInt(`0x0${bytesOf(json).reverse().toString('hex')}`)
    .toString(2)
    .padStart(modifier, '0')}"`;
}

function hstoreOf(json: string): string {
  const text = textOf(json);
  if (text[0] !== '{' || !isJson(text)) return json;
  const quoted = (part: string): string => `"${part.replace(/["\\]/g, '\\$&')}"`;
  const pairs = Array.from(
    membersOf(text),
    ([name, value]) => `${quoted(name)}=>${value === 'null' ? 'NULL' : quoted(textOf(value))}`,
  );
  return JSON.stringify(pairs.join());
}

export class Converter {
  readonly #options: ConversionOptions;
  readonly #session: Session;

  constructor(options: ConversionOptions, session: Session) {
    this.#options = options;
    this.#session = session;
  }

  /** @throws Refusal */
  convert(json: string, column: Column, source: SourceType): string {
    try {
      return this.#value(json, column.base, source, column.isDocument);
    } catch (error) {
      throw error instanceof Refusal ? new Refusal(`column ${column.name}: ${error.message}`) : error;
    }
  }

  #value(given: string, type: BaseType, source: SourceType, asText = false): string {
    if (given === 'null') return given;
    if (type.item !== undefined) return this.#array(given, type.item, source, asText);
    if (type.fields !== undefined) return this.#composite(given, type.fields, source);
    if (type.bound !== undefined) return this.#literal(given, type.bound);
    const { name, modifier } = type;
    if (name === 'bytea') return `"\\\\x${bytesOf(given).toString('hex')}"`;
    const json = withDecimal(given, type, source);
    switch (name) {
      case 'text':
        return json;
      case 'int2':
      case 'int4':
      case 'int8':
        return /[.eE]/.test(json) ? JSON.stringify(withoutExponent(textOf(json))) : json;
      case 'float4':
      case 'float8':
        return this.#checked(
          json,
          exceedsFloat(textOf(json), name === 'float4') && `has more digits than ${name} holds`,
        );
      case 'numeric':
        // The scale is a signed number of 11 bits.
        return modifier < 0 ? json : this.#scaled(json, textOf(json), ((modifier - HEADER_BYTES) << 21) >> 21);
      case 'money': {
        const text = withoutExponent(textOf(json));
        return this.#scaled(JSON.stringify(text), text.replace(/[^\d.]/g, ''), this.#session.moneyScale);
      }
      case 'varchar': {
        const text = modifier < 0 ? '' : textOf(json);
        return this.#checked(json, text.endsWith(' ') && [...text].length > modifier - HEADER_BYTES && 'is too long');
      }
      case 'name':
      case 'char':
        return this.#checked(
          json,
          Buffer.byteLength(textOf(json)) > (name === 'name' ? NAME_BYTES_MAX : 1) && 'is too long',
        );
      case 'date':
      case 'time':
      case 'timetz':
      case 'timestamp':
      case 'timestamptz':
      case 'interval':
        return this.#time(json, type, source);
      case 'json':
      case 'jsonb':
        return this.#document(json, source, asText);
      case 'bit':
      case 'varbit':
        if (json === 'true' || json === 'false') return json === 'true' ? '"1"' : '"0"';
        return source.name === 'io.debezium.data.Bits' ? bitsOf(json, type) : json;
      case 'point': {
        const { x, y, z } = Object.fromEntries(membersOf(json));
        return x && y && !z ? JSON.stringify(`(${x},${y})`) : json;
      }
      case 'hstore':
        return hstoreOf(json);
      default:
        return json;
    }
  }

  #checked(json: string, loss: string | false | undefined): string {
    if (!loss || this.#options.inexact === 'allow') return json;
    throw new Refusal(`${quoteShort(textOf(json))} ${loss}; inexact: allow leaves it to PostgreSQL`);
  }

  #scaled(json: string, number: string, scale: number): string {
    return this.#checked(json, exceedsScale(number, scale) && `would be rounded to ${scale} decimal places`);
  }

  #array(json: string, item: BaseType, source: SourceType, asText: boolean, dimension = 1): string {
    if (json[0] !== '[') return this.#literal(json, item);
    if (dimension > DIMENSIONS_MAX) throw new Refusal(`an array has at most ${DIMENSIONS_MAX} dimensions`);
    const items = partsOf(json).map((part) =>
      part[0] === '[' && !asText
        ? this.#array(part, item, source, false, dimension + 1)
        : this.#value(part, item, source, asText),
    );
    return `[${items.join()}]`;
  }

  /** Checks the items of PostgreSQL's own text for an array or a range. */
  #literal(json: string, item: BaseType): string {
    if (item.fields !== undefined) return this.#checked(json, 'is not a JSON array');
    if (!LOSSY_TYPE.test(item.name)) return json;
    for (const part of textOf(json).split(/[[\](){},"]/))
      if (!/^(null|empty|)$/i.test(part.trim())) this.#value(JSON.stringify(part.trim()), item, UNTYPED);
    return json;
  }

  #composite(json: string, fields: ReadonlyMap<string, BaseType>, source: SourceType): string {
    if (json[0] !== '{') return this.#checked(json, 'is not a JSON object');
    const members = membersOf(json);
    for (const [name, value] of members) {
      const type = fields.get(name);
      if (type === undefined) this.#checked(json, `would lose its field ${quoteShort(name)}`);
      else members.set(name, this.#value(value, type, fieldTypeOf(source, name)));
    }
    return jsonOf(members);
  }

  #time(given: string, { name, modifier }: BaseType, source: SourceType): string {
    const isDebezium = this.#options.format === 'debezium';
    const typeName = source.name ?? (isDebezium && name === 'date' ? 'date' : undefined);
    const text = given[0] === '"' ? withEra(textOf(given)) : timeOf(given, typeName, name === 'interval');
    if (text === undefined && isDebezium)
      throw new Refusal(
        `${quoteShort(given)} has no unit; give Debezium schemas, or time.precision.mode=isostring and interval.handling.mode=string`,
      );
    if (text === undefined) return this.#checked(given, 'is not text, and no schema says that it is a date or time');
    const [json, precision] = [JSON.stringify(text), Math.min(modifier & 0xffff, TIME_PRECISION_MAX)];
    if (name !== 'interval') return this.#checked(json, lossOf(text, name, precision, this.#session.timeZone));
    this.#checked(json, (modifier & SECONDS_BIT) === 0 && "may be cut off at the column's last field");
    return this.#scaled(json, /\.\d+(?=\s*(s|$))/i.exec(text)?.[0] ?? '', precision);
  }

  /** Text such as `12` or `true` stays a string, unless it is known to be a document. */
  #document(json: string, source: SourceType, asText: boolean): string {
    const text = textOf(json);
    const isKnown = source.name === 'io.debezium.data.Json' || this.#options.format === 'debezium';
    const document = json[0] === '"' && (isKnown || /^\s*[[{]/.test(text)) && isJson(text) ? text : json;
    return asText ? JSON.stringify(document) : document;
  }
}
