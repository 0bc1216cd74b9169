/**
 * Interprets the arguments of queues, exchanges and consumers. One that asks for a guarantee is honoured or refused. As
 * in RabbitMQ, tuning hints and unknown arguments are ignored.
 */
import type { QueueSettings } from '../../model/queues/queue.ts';
import { UNACKED_MAX } from '../../model/queues/queue-settings.ts';
import { AmqpError } from './errors.ts';
import { asArray, asBoolean, asInteger, asName, decodeTable, type Field, toHeaderValue } from './table.ts';
import { shortText } from './wire.ts';

/** Ten years. */
export const TTL_MS_MAX = 315_360_000_000;
const QUORUM_RETURNS_MAX = 20;
const SECONDS: Readonly<Record<string, number>> = { Y: 31_536_000, M: 2_592_000, D: 86_400, h: 3_600, m: 60, s: 1 };

type Rule<Value> = readonly [allowed: string, parse: (field: Field) => Value | undefined];
type Parsed<Rules> = { [Name in keyof Rules]?: Rules[Name] extends Rule<infer Value> ? Value : never };

const integer = (min: number, max = Number.MAX_SAFE_INTEGER): Rule<number> => [
  `an integer from ${min} to ${max}`,
  (field) => {
    const value = Math.min(asInteger(field) ?? Number.NaN, Number.MAX_SAFE_INTEGER);
    return value >= min && value <= max ? value : undefined;
  },
];
const choice = <const Value extends string>(...values: Value[]): Rule<Value> => [
  values.join(' or '),
  (field) => values.find((value) => value === asName(field)),
];
const NAME: Rule<string> = ['a string of up to 255 bytes', asName];
const BOOLEAN: Rule<boolean> = ['a boolean', asBoolean];
const TIMEOUT = integer(1);

function intervalMs(field: Field): number | undefined {
  const [, count, unit = ''] = /^(\d{1,10})([YMDhms])$/.exec(asName(field) ?? '') ?? [];
  return count === undefined ? undefined : Math.min(TTL_MS_MAX, Number(count) * (SECONDS[unit] as number) * 1_000);
}

function parse<Rules extends Record<string, Rule<unknown>>>(
  rules: Rules,
  args: Uint8Array,
  subject: string,
): Parsed<Rules> {
  const parsed: Record<string, unknown> = {};
  for (const [name, field] of decodeTable(args)) {
    if (!Object.hasOwn(rules, name)) continue;
    const [allowed, read] = rules[name] as Rule<unknown>;
    parsed[name] = read(field);
    if (parsed[name] === undefined)
      throw invalid(name, subject, `must be ${allowed}, got '${shortText(toHeaderValue(field)) ?? '...'}'`);
  }
  return parsed as Parsed<Rules>;
}

const invalid = (name: string, subject: string, why: string): AmqpError =>
  new AmqpError('PRECONDITION_FAILED', `invalid arg '${name}' for ${subject}: ${why}`);

/** A repeated declaration must agree with the first. */
export function checkEquivalent(
  subject: string,
  received: Record<string, unknown>,
  current: Record<string, unknown>,
): void {
  const show = (value: unknown): string => (value === undefined ? 'none' : `'${value}'`);
  for (const name of Object.keys({ ...received, ...current }))
    if (received[name] !== current[name])
      throw new AmqpError(
        'PRECONDITION_FAILED',
        `inequivalent arg '${name}' for ${subject}: received ${show(received[name])} but current is ${show(current[name])}`,
      );
}

const QUEUE_RULES = {
  'x-queue-type': choice('classic', 'quorum', 'stream'),
  'x-queue-mode': choice('default', 'lazy'),
  'x-expires': integer(1, TTL_MS_MAX),
  'x-message-ttl': integer(0, TTL_MS_MAX),
  'x-max-age': ['an interval such as 7D', intervalMs] as Rule<number>,
  'x-max-length': integer(0),
  'x-max-length-bytes': integer(0),
  'x-overflow': choice('drop-head', 'reject-publish', 'reject-publish-dlx'),
  'x-max-priority': integer(0, 255),
  'x-dead-letter-exchange': NAME,
  'x-dead-letter-routing-key': NAME,
  'x-delivery-limit': integer(-1, 2 ** 31),
  'x-single-active-consumer': BOOLEAN,
  'x-dead-letter-strategy': choice('at-most-once', 'at-least-once'),
  'x-consumer-timeout': TIMEOUT,
  'x-protected': BOOLEAN,
};

export type QueueArguments = Parsed<typeof QUEUE_RULES>;

const APPLIES = {
  classic: (name: string) => !['x-max-age', 'x-delivery-limit', 'x-dead-letter-strategy'].includes(name),
  quorum: (name: string) => !['x-max-age', 'x-queue-mode', 'x-max-priority'].includes(name),
  stream: (name: string) =>
    ['x-queue-type', 'x-max-age', 'x-max-length-bytes', 'x-consumer-timeout', 'x-protected'].includes(name),
};

/** Earlier releases did not store these, so a repeated declaration may add or omit them. */
export const OPTIONAL_ON_REDECLARE = ['x-dead-letter-strategy', 'x-consumer-timeout'] as const;

/** What RabbitMQ's deduplication plugin would enforce. */
const UNSUPPORTED_RULES = {
  'x-message-deduplication': [
    'false, because messages are not deduplicated',
    (field) => (asBoolean(field) === false || asName(field) === 'false' ? false : undefined),
  ] as Rule<false>,
};

/** The number of replicas that a new queue asks for; 0 if it names none. */
export function replicasOf(args: Uint8Array, subject: string): number {
  const rules = { 'x-quorum-initial-group-size': integer(0), 'x-initial-cluster-size': integer(0) };
  return Math.max(0, ...Object.values(parse(rules, args, subject)));
}

/** Throws if a new queue asks for a guarantee that the broker cannot give. */
export function checkSupported(args: Uint8Array, subject: string): void {
  parse(UNSUPPORTED_RULES, args, subject);
}

export const appliesToQueue = (type: keyof typeof APPLIES, name: string): boolean => APPLIES[type](name);

export const policyArguments = (args: Uint8Array, subject: string): QueueArguments => parse(QUEUE_RULES, args, subject);

export function queueArguments(
  args: Uint8Array,
  subject: string,
  defaultType: keyof typeof APPLIES = 'classic',
): QueueArguments {
  const parsed = parse(QUEUE_RULES, args, subject);
  const type = parsed['x-queue-type'] ?? defaultType;
  for (const name of Object.keys(parsed))
    if (!APPLIES[type](name)) throw invalid(name, subject, `not supported by ${type} queues`);
  if ('x-dead-letter-routing-key' in parsed && !('x-dead-letter-exchange' in parsed))
    throw invalid('x-dead-letter-routing-key', subject, 'needs x-dead-letter-exchange');
  return { ...parsed, 'x-queue-type': type };
}

export const rejectsPublishes = (args: QueueArguments): boolean => (args['x-overflow'] ?? 'drop-head') !== 'drop-head';

export const reachesLimit = (args: QueueArguments, messages: number, bytes: number): boolean =>
  messages >= (args['x-max-length'] ?? Number.POSITIVE_INFINITY) ||
  bytes >= (args['x-max-length-bytes'] ?? Number.POSITIVE_INFINITY);

export const keepsDeadLetters = (args: QueueArguments): boolean =>
  args['x-dead-letter-strategy'] === 'at-least-once' && 'x-dead-letter-exchange' in args;

/** Whether a publish can push an older message out of the queue, as a dead letter. */
export const overflowsAsDeadLetters = (args: QueueArguments): boolean =>
  args['x-dead-letter-exchange'] !== undefined && (args['x-max-length'] ?? args['x-max-length-bytes']) !== undefined;

/** @param topic the topic of the queue's virtual host. */
export function queueSettingsOf(args: QueueArguments, topic: string): Partial<QueueSettings> {
  const returnsMax = args['x-delivery-limit'] ?? (args['x-queue-type'] === 'quorum' ? QUORUM_RETURNS_MAX : -1);
  return {
    unackedMax: UNACKED_MAX,
    deliveriesMax: returnsMax < 0 ? -1 : returnsMax + 1,
    deadLetterTopic: 'x-dead-letter-exchange' in args ? topic : '',
    deadLetterExpired: true,
    messageTtlMs: args['x-message-ttl'] ?? args['x-max-age'] ?? -1,
    singleActiveConsumer: args['x-single-active-consumer'] ?? false,
    priorityMax: args['x-max-priority'] ?? 0,
    lengthMax: args['x-max-length'] ?? -1,
    lengthBytesMax: args['x-max-length-bytes'] ?? -1,
    overflow: args['x-overflow'] ?? 'drop-head',
  };
}

export const EXCHANGE_TYPES = ['direct', 'fanout', 'topic', 'headers'] as const;
/** The exchanges that every virtual host has, with their types. */
export const PREDECLARED_EXCHANGES: ReadonlyMap<string, string> = new Map([
  ['', 'direct'],
  ['amq.match', 'headers'],
  ...EXCHANGE_TYPES.map((type) => [`amq.${type}`, type] as const),
]);
export const DELAYED_TYPE = 'x-delayed-message';
export const HASH_TYPE = 'x-consistent-hash';
const ROUTING_TYPES = [...EXCHANGE_TYPES, HASH_TYPE] as const;
const EXCHANGE_RULES = { 'alternate-exchange': NAME, 'x-delayed-type': choice(...ROUTING_TYPES) };
const HASH_RULES = { 'hash-header': NAME, 'hash-property': choice('correlation_id', 'message_id', 'timestamp') };

export type ExchangeArguments = Parsed<typeof EXCHANGE_RULES & typeof HASH_RULES>;

/** The type by which an exchange matches its bindings. */
export const routingTypeOf = ({ type, args }: { readonly type: string; readonly args: ExchangeArguments }): string =>
  args['x-delayed-type'] ?? type;

export function exchangeArguments(type: string, args: Uint8Array, subject: string): ExchangeArguments {
  if (type !== DELAYED_TYPE && !ROUTING_TYPES.some((known) => known === type))
    throw new AmqpError('PRECONDITION_FAILED', `unknown exchange type '${type}'`);
  const { 'x-delayed-type': delayedType, ...common } = parse(EXCHANGE_RULES, args, subject);
  if (type === DELAYED_TYPE && delayedType === undefined)
    throw invalid('x-delayed-type', subject, 'a delayed exchange needs it');
  const parsed = type === DELAYED_TYPE && delayedType ? { ...common, 'x-delayed-type': delayedType } : common;
  if (routingTypeOf({ type, args: parsed }) !== HASH_TYPE) return parsed;
  const hashed = parse(HASH_RULES, args, subject);
  if (Object.keys(hashed).length > 1) throw invalid('hash-header', subject, 'cannot be combined with hash-property');
  return { ...parsed, ...hashed };
}

export const matchModeOf = (args: Uint8Array) =>
  parse({ 'x-match': choice('all', 'any', 'all-with-x', 'any-with-x') }, args, 'a binding')['x-match'] ?? 'all';

export type StreamStart = 'first' | 'last' | 'next' | number | { readonly since: number };

const STREAM_FILTER: Rule<ReadonlySet<string>> = [
  'a string of up to 255 bytes, or an array of such strings',
  (field) => {
    const values = (field.type === 'A' ? asArray(field) : [field]).map(asName);
    return values.includes(undefined) ? undefined : new Set(values as string[]);
  },
];

export type ConsumerArguments = ReturnType<typeof consumerArguments>;

export function consumerArguments(args: Uint8Array, subject: string, isStream: boolean, now: number) {
  const streamStart: Rule<StreamStart> = [
    'first, last, next, an offset, a timestamp or an interval',
    (field) => {
      const ageMs = intervalMs(field);
      if (ageMs !== undefined) return { since: now - ageMs };
      if (field.type === 'T') return { since: 1_000 * (asInteger(field) as number) };
      return asInteger(field) ?? (['first', 'last', 'next'] as const).find((name) => name === asName(field));
    },
  ];
  const rules = {
    'x-priority': integer(-(2 ** 31), 2 ** 31),
    'x-consumer-timeout': TIMEOUT,
    'x-stream-offset': streamStart,
    'x-stream-filter': STREAM_FILTER,
    'x-stream-match-unfiltered': BOOLEAN,
  };
  const parsed = parse(rules, args, subject);
  const misplaced = isStream ? undefined : Object.keys(parsed).find((name) => name.startsWith('x-stream-'));
  if (misplaced !== undefined) throw invalid(misplaced, subject, 'supported only by stream queues');
  return parsed;
}
