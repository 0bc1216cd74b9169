/**
 * Schema validators for native messages. Each checks a decoded value and returns a copy with only the known fields,
 * without throwing. Unknown fields are rejected in requests, but ignored in responses so that newer brokers can add
 * them.
 */

import { isRecord } from '../../base/json.ts';
import { quoteShort } from '../../base/text.ts';
import { type Fault, type FaultCode, fault, isFaultCode } from '../../model/faults.ts';
import { checkName, checkTopicSettings, type TopicSettings } from '../../model/topics/topic.ts';

/** Validation state for one frame: the error and the path of the invalid field. */
export class ValidationContext {
  readonly strict: boolean;
  #code: FaultCode = 'INVALID_REQUEST';
  #text = '';
  #path = '';

  constructor(strict: boolean) {
    this.strict = strict;
  }

  /** Records an error. Returns undefined so that a validator can return the call's result. */
  refuse(text: string, code: FaultCode = 'INVALID_REQUEST'): undefined {
    this.#text = text;
    this.#code = code;
    this.#path = '';
    return undefined;
  }

  /** Prepends a segment to the error path while a failure unwinds. */
  inside(step: string | number): undefined {
    const joint = this.#path === '' || this.#path.startsWith('[') ? '' : '.';
    this.#path = `${typeof step === 'number' ? `[${step}]` : step}${joint}${this.#path}`;
    return undefined;
  }

  fault(): Fault {
    return fault(this.#code, this.#path === '' ? this.#text : `${this.#path}: ${this.#text}`);
  }
}

export interface Shape<T> {
  /** Returns a validated copy. On failure, records the error in the context and returns undefined. */
  read(value: unknown, context: ValidationContext): T | undefined;
}
/** A field that may be missing. */
export interface OptionalShape<T> {
  readonly optional: Shape<T>;
}
/** An optional field that only the broker's own requests and replies have. A client cannot send it, and does not read it. */
export interface InternalShape<T> {
  readonly internal: T | undefined;
}
/** Requires a validator for every field of `T`, so that a missing one is a type error. */
export type ShapesOf<T> = {
  readonly [K in keyof T]-?: Record<never, never> extends Pick<T, K>
    ? OptionalShape<Exclude<T[K], undefined>> | InternalShape<T[K]>
    : Shape<T[K]>;
};

export type Fields = Readonly<Record<string, Shape<unknown> | OptionalShape<unknown> | InternalShape<unknown>>>;

type FieldValue<S> = S extends Shape<infer T> | OptionalShape<infer T> | InternalShape<infer T> ? T : never;
/** The intersection makes editors and the API reference show the fields instead of this name. */
type Flat<T> = { [K in keyof T]: T[K] } & {};
/** The type of the maps that have these fields. */
export type ValueOf<F> = Flat<
  { readonly [K in keyof F as F[K] extends Shape<unknown> ? K : never]: FieldValue<F[K]> } & {
    readonly [K in keyof F as F[K] extends Shape<unknown> ? never : K]?: FieldValue<F[K]>;
  }
>;
export type TypeOf<S extends Shape<unknown>> = FieldValue<S>;

export const internal = <T>(): InternalShape<T> => ({ internal: undefined });

export const optional = <T>(shape: Shape<T>): OptionalShape<T> => ({ optional: shape });

export const nullable = <T>(shape: Shape<T>): Shape<T | null> => ({
  read: (value, context) => (value === null ? null : shape.read(value, context)),
});

const shown = (value: unknown): string => (typeof value === 'string' ? quoteShort(value) : typeof value);

/** The shape of a named type. */
export const struct = <T>(shapes: ShapesOf<T>): Shape<T> => structOf(shapes as Fields) as Shape<T>;

/** A shape whose type follows from its fields. */
export function structOf<F extends Fields>(shapes: F): Shape<ValueOf<F>> {
  const fields = Object.entries(shapes).flatMap(([name, shape]) => {
    if ('internal' in shape) return [];
    return 'optional' in shape ? { name, shape: shape.optional, required: false } : { name, shape, required: true };
  });
  const names = new Set(fields.map((field) => field.name));

  const read = (value: unknown, context: ValidationContext): ValueOf<F> | undefined => {
    if (!isRecord(value)) return context.refuse('not a map');
    const out: Record<string, unknown> = {};
    for (const { name, shape, required } of fields) {
      if (!Object.hasOwn(value, name)) {
        if (!required) continue;
        return context.refuse(`field ${name} is missing`);
      }
      const item = shape.read(value[name], context);
      if (item === undefined) return context.inside(name);
      out[name] = item;
    }
    if (context.strict)
      for (const name of Object.keys(value))
        if (!names.has(name)) return context.refuse(`unknown field ${shown(name)}`);
    return out as ValueOf<F>;
  };
  return { read };
}

export function list<T>(item: Shape<T>, countMax: number): Shape<readonly T[]> {
  const read = (value: unknown, context: ValidationContext): readonly T[] | undefined => {
    if (!Array.isArray(value)) return context.refuse('not an array');
    if (value.length > countMax) return context.refuse(`${value.length} entries; the limit is ${countMax}`);
    const out: T[] = [];
    for (let index = 0; index < value.length; index++) {
      const one = item.read(value[index], context);
      if (one === undefined) return context.inside(index);
      out.push(one);
    }
    return out;
  };
  return { read };
}

/** An integer in an inclusive range. `T` is its branded type. */
export function integer<T extends number = number>(least: number, most: number): Shape<T> {
  const read = (value: unknown, context: ValidationContext): T | undefined => {
    if (!Number.isSafeInteger(value) || (value as number) < least || (value as number) > most)
      return context.refuse(`not a whole number from ${least} to ${most}`);
    return ((value as number) + 0) as T; // + 0 turns -0 into 0
  };
  return { read };
}

/** A non-negative safe integer. */
export const natural = <T extends number = number>(): Shape<T> => integer<T>(0, Number.MAX_SAFE_INTEGER);

/** A non-negative finite number. */
export const amount: Shape<number> = {
  read: (value, context) =>
    typeof value === 'number' && Number.isFinite(value) && value >= 0
      ? value
      : context.refuse('must be a non-negative number'),
};

export const flag: Shape<boolean> = {
  read: (value, context) => (typeof value === 'boolean' ? value : context.refuse('not true or false')),
};

/** Well-formed text without control characters, safe for logs and terminals. */
export function text(charsMin: number, charsMax: number, code?: FaultCode): Shape<string> {
  const read = (value: unknown, context: ValidationContext): string | undefined => {
    if (typeof value !== 'string') return context.refuse('not a string', code);
    if (value.length < charsMin || value.length > charsMax)
      return context.refuse(`must be ${charsMin} to ${charsMax} characters long, got ${value.length}`, code);
    if (hasControls(value) || !value.isWellFormed())
      return context.refuse('has control characters or is not well-formed', code);
    return value;
  };
  return { read };
}

function hasControls(value: string): boolean {
  for (let at = 0; at < value.length; at++) {
    const unit = value.charCodeAt(at);
    if (unit < 0x20 || (unit >= 0x7f && unit < 0xa0)) return true;
  }
  return false;
}

/** Any string. For text sent by the broker, which is trusted. */
export const anyString: Shape<string> = {
  read: (value, context) => (typeof value === 'string' ? value : context.refuse('not a string')),
};

export function oneOf<const T extends string>(...allowed: readonly T[]): Shape<T> {
  const read = (value: unknown, context: ValidationContext): T | undefined =>
    allowed.find((name) => name === value) ??
    context.refuse(`must be one of ${allowed.join(', ')}, got ${shown(value)}`);
  return { read };
}

export function nameOf(what: 'topic' | 'group'): Shape<string> {
  const read = (value: unknown, context: ValidationContext): string | undefined => {
    const checked = checkName(what, value);
    return checked.ok ? checked.value : context.refuse(checked.fault.message, checked.fault.code);
  };
  return { read };
}

export const topicSettings: Shape<Partial<TopicSettings>> = {
  read(value, context) {
    if (!isRecord(value)) return context.refuse('not a map');
    const checked = checkTopicSettings(value);
    return checked.ok ? checked.value : context.refuse(checked.fault.message, checked.fault.code);
  },
};

/** A union whose variant is selected by the presence of `field`. */
export function byField<A, B>(field: string, withField: Shape<A>, without: Shape<B>): Shape<A | B> {
  const read = (value: unknown, context: ValidationContext): A | B | undefined =>
    isRecord(value) && Object.hasOwn(value, field) ? withField.read(value, context) : without.read(value, context);
  return { read };
}

/** A union of a string and a map. */
export function textOrMap<A extends string, B>(asText: Shape<A>, asMap: Shape<B>): Shape<A | B> {
  const read = (value: unknown, context: ValidationContext): A | B | undefined =>
    typeof value === 'string' ? asText.read(value, context) : asMap.read(value, context);
  return { read };
}

/** A `Fault`. An unknown code from a newer broker becomes INTERNAL, with the original code kept in the message. */
export const faultShape: Shape<Fault> = {
  read(value, context) {
    const given = faultFields.read(value, context);
    if (given === undefined || isFaultCode(given.code)) return given as Fault | undefined;
    return { ...given, code: 'INTERNAL', message: `${given.code}: ${given.message}` };
  },
};
const faultFields = structOf({
  code: text(1, 64),
  message: anyString,
  retryable: flag,
  hint: anyString,
  failedRecords: optional(anyString),
});
