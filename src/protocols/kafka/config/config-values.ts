/** Parsers for Kafka config values, with the syntax and ranges of Kafka's ConfigDef. */

/** Values of the ConfigType field in DescribeConfigs. */
export const configTypes = { boolean: 1, string: 2, int: 3, long: 5, double: 6, list: 7 } as const;

export interface ValueType {
  readonly type: number;
  /** Describes the valid values, for error messages. */
  readonly allowed: string;
  /** Takes trimmed text. Returns it as DescribeConfigs reports it, or undefined if it is invalid. */
  normalize(text: string): string | undefined;
}

export const LONG_MAX = '9223372036854775807';
/** The longest string that a response can carry. Repeated APPEND operations could otherwise exceed it. */
const REPLICA_LIST_CHARS_MAX = 32_767;

function integer(type: number, min: bigint, max: bigint): ValueType {
  return {
    type,
    allowed: `a whole number from ${min} to ${max}`,
    normalize(text) {
      if (!/^[-+]?\d{1,40}$/.test(text)) return undefined;
      const value = BigInt(text);
      return value >= min && value <= max ? String(value) : undefined;
    },
  };
}

export const int = (min: number, max = 2 ** 31 - 1): ValueType => integer(configTypes.int, BigInt(min), BigInt(max));
export const long = (min = -(2 ** 63)): ValueType => integer(configTypes.long, BigInt(min), BigInt(LONG_MAX));

export const oneOf = (...values: readonly string[]): ValueType => ({
  type: configTypes.string,
  allowed: values.join(' or '),
  normalize: (text) => values.find((value) => value === text),
});

export const boolean: ValueType = {
  type: configTypes.boolean,
  allowed: 'true or false',
  normalize: (text) => (/^(true|false)$/i.test(text) ? text.toLowerCase() : undefined),
};

export const ratio: ValueType = {
  type: configTypes.double,
  allowed: 'a number from 0 to 1',
  normalize(text) {
    if (!/^\+?(\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i.test(text) || Number(text) > 1) return undefined;
    // Keep plain decimals such as "1.0" unchanged, because tools compare the text to detect drift.
    return /^\d\.\d{1,20}$/.test(text) ? text : String(Number(text));
  },
};

/** Narrows a type to the normalized values that `accepts` allows. */
export function restricted(base: ValueType, allowed: string, accepts: (value: string) => boolean): ValueType {
  return {
    type: base.type,
    allowed,
    normalize(text) {
      const value = base.normalize(text);
      return value !== undefined && accepts(value) ? value : undefined;
    },
  };
}

/** Splits a comma-separated list, dropping duplicates. */
export const splitList = (text: string): string[] =>
  text.trim() === '' ? [] : [...new Set(text.split(',').map((item) => item.trim()))];

const list: ValueType = {
  type: configTypes.list,
  allowed: 'a list',
  normalize: (text) => (splitList(text).includes('') ? undefined : splitList(text).join(',')),
};

export const cleanupPolicies = restricted(list, 'delete, compact, both or empty', (value) =>
  splitList(value).every((item) => item === 'delete' || item === 'compact'),
);

export const replicaList = restricted(
  list,
  `* or a list of partition:broker pairs, up to ${REPLICA_LIST_CHARS_MAX} characters`,
  (value) =>
    value === '*' ||
    (value.length <= REPLICA_LIST_CHARS_MAX && splitList(value).every((item) => /^(\d+:\d+)?$/.test(item))),
);
