/** What a command does to stored messages and to their consumers. A dry run and the real run report it alike. */
import { COMPONENT_KINDS } from '../components/components.ts';

export const CONSUMER_KINDS = [
  'group',
  'queue',
  'amqp queue',
  'mqtt session',
  'delayed',
  'repeat',
  'dead letters',
  'mapping',
  'mirror',
  ...COMPONENT_KINDS,
] as const;
export type ConsumerKind = (typeof CONSUMER_KINDS)[number];

/** What a command does to one consumer, or to a set of consumers that is too large to list. */
export interface Effect {
  readonly kind: ConsumerKind;
  /** Empty for a set. */
  readonly name: string;
  /** How many consumers the entry stands for. Absent for one that is named. */
  readonly consumers?: number;
  /** Messages that the consumer has not finished, and will never get. */
  readonly dropped: number;
  /** Messages that the consumer has finished, and will get again. */
  readonly repeated: number;
}

export interface Impact {
  /** Stored messages that are deleted. */
  readonly deleted: number;
  readonly effects: readonly Effect[];
  /** Consequences that no count expresses, and what could not be counted. Each is a sentence. */
  readonly notes: readonly string[];
  /** The id by which the command can be taken back, and until when, in ms since 1970. Absent if nothing is kept. */
  readonly undo?: { readonly id: string; readonly until: number };
}

export const NO_IMPACT: Impact = { deleted: 0, effects: [], notes: [] };

export type Consumer = Pick<Effect, 'kind' | 'name'>;

export const noting = (...notes: string[]): Impact => ({ ...NO_IMPACT, notes });

export const dropping = (consumer: Consumer, dropped: number, ...notes: string[]): Impact => ({
  deleted: 0,
  effects: [{ ...consumer, dropped, repeated: 0 }],
  notes,
});

/** The deleted messages, or those of the consumer that loses the most. */
export const lossIn = ({ deleted, effects }: Impact): number => Math.max(deleted, ...effects.map((one) => one.dropped));

/** What a dry run has seen is a list of named numbers, written like the query of a URL. It must fit an HTTP header. */
export const SEEN_CHARS_MAX = 8_192;

/** Undefined without `seen`. A name that it lacks stands for something that did not exist, and has the number 0. */
export const seenAt = (seen: string | undefined, name: string): number | undefined =>
  seen === undefined ? undefined : Number(new URLSearchParams(seen).get(name)) || 0;
