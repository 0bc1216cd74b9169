/** What depends on a topic, a queue or a group, and how much of it each dependent has yet to consume. */
import { groupBy } from '../../base/collections.ts';
import type { PartitionId, PartitionIndex, TopicId } from '../ids.ts';
import { type ConsumerKind, type Effect, type Impact, noting } from './impact.ts';

/** One consumer, or a set of consumers that is too large to list or that the user may not describe. */
export interface Dependent {
  readonly kind: ConsumerKind;
  /** Empty for a set. */
  readonly name: string;
  /** How many consumers the entry stands for. Absent for one that is named, and for delayed messages. */
  readonly consumers?: number;
  /** The messages that it has not finished. */
  readonly unconsumed: number;
}

export interface Dependents {
  readonly dependents: readonly Dependent[];
  /** What could not be counted, or was only estimated. Each is a sentence. */
  readonly notes: readonly string[];
}

/** A note with these words means that dependents may be missing. */
export const NO_ANSWER = 'did not answer';

export const SUBJECT_KINDS = ['topic', 'queue', 'group'] as const;

/** Of each kind, this many dependents are named, and the others are counted. */
export const NAMED_MAX = 20;

/** The offsets of a partition from `begin` up to `before`. */
export interface OffsetSpan {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly log: PartitionId;
  readonly begin: number;
  readonly before: number;
}

/** Asks a coordinator which of its consumers read these topics, and what they still need of the spans. */
export interface BacklogQuery {
  readonly topics: readonly { readonly id: TopicId; readonly name: string }[];
  readonly spans: readonly OffsetSpan[];
  /** The spans cover all records of the topics. */
  readonly isWhole: boolean;
  /** Leaves out the consumers that follow retention; see holders.ts. */
  readonly isWorkOnly?: boolean;
  /** The groups whose committed offsets mean nothing, because their POP queues have their progress. */
  readonly popGroups?: readonly string[];
}

export interface Backlogs {
  readonly dependents: readonly Dependent[];
  /** The lowest offset that these consumers need in each log, if that is within the log's span. */
  readonly lowest: readonly (readonly [log: PartitionId, offset: number])[];
  readonly popGroups?: readonly string[];
  readonly isEstimate?: boolean;
  /** A protected AMQP queue that has messages in the spans. */
  readonly protectedAmqpQueue?: string | undefined;
  /** The partitions that each queue has begun to read, or whose dead letters were listed, in the topics that have gained partitions. */
  readonly parts?: readonly StartedPart[];
}

export type StartedPart = readonly [name: string, topic: TopicId, partition: PartitionIndex, kind: Dependent['kind']];

/** A queue has no part in an added partition until a consumer reads there, and so needs all of its records. */
export function unstartedBacklogs(parts: readonly StartedPart[], spans: readonly OffsetSpan[]): Backlogs {
  const unread = [...groupBy(parts, ([name, topic, , kind]) => `${kind}/${topic}/${name}`).values()].flatMap((own) => {
    const [[name, topic, , kind]] = own;
    const started = new Set(own.map(([, , partition]) => partition));
    return spans.flatMap((span) => (span.topic === topic && !started.has(span.partition) ? { kind, name, span } : []));
  });
  return {
    dependents: unread.map(({ kind, name, span }) => ({ kind, name, unconsumed: span.before - span.begin })),
    lowest: unread.map(({ span }) => [span.log, span.begin]),
  };
}

/** Adds up the entries that have the same kind and name. */
export function mergeDependents(all: Iterable<Dependent>): Dependent[] {
  const merged = new Map<string, Dependent>();
  for (const one of all) {
    const key = `${one.kind}/${one.name}`;
    const { unconsumed = 0, consumers = 0 } = merged.get(key) ?? {};
    const set = one.consumers !== undefined && { consumers: consumers + one.consumers };
    merged.set(key, { ...one, unconsumed: unconsumed + one.unconsumed, ...set });
  }
  return [...merged.values()];
}

/** Keeps the names of the {@link NAMED_MAX} largest backlogs of each kind that `mayName` allows, and counts the rest. */
export function foldDependents(all: Iterable<Dependent>, mayName: (one: Dependent) => boolean = () => true) {
  const named = new Map<ConsumerKind, number>();
  const sorted = mergeDependents(all).sort((a, b) => b.unconsumed - a.unconsumed || (a.name < b.name ? -1 : 1));
  return mergeDependents(
    sorted.map((one) => {
      const count = named.get(one.kind) ?? 0;
      if (one.name === '') return one;
      if (count >= NAMED_MAX || !mayName(one)) return { ...one, name: '', consumers: 1 };
      named.set(one.kind, count + 1);
      return one;
    }),
  );
}

/** The effect on a dependent whose unconsumed messages are deleted. */
export const droppedFor = ({ unconsumed, ...consumer }: Dependent): Effect => ({
  ...consumer,
  dropped: unconsumed,
  repeated: 0,
});

/** Mappings, mirrors and schedules depend on a topic too, but have no handler that would run twice. */
export const handlesMessages = ({ kind }: Pick<Dependent, 'kind'>): boolean =>
  !['mapping', 'mirror', 'delayed', 'repeat', 'dead letters'].includes(kind);

/** The impact of the steps of one command. A set of consumers counts as the same set in each step. */
export function sumOfImpacts(impacts: readonly Impact[]): Impact {
  const effects = new Map<string, Effect>();
  for (const one of impacts.flatMap((impact) => impact.effects)) {
    const key = `${one.kind}/${one.name}`;
    const { dropped = 0, repeated = 0, consumers = 0 } = effects.get(key) ?? {};
    const set = one.consumers !== undefined && { consumers: Math.max(consumers, one.consumers) };
    effects.set(key, { ...one, dropped: dropped + one.dropped, repeated: repeated + one.repeated, ...set });
  }
  const undo = impacts.find((impact) => impact.undo)?.undo;
  return {
    ...(undo && { undo }),
    deleted: impacts.reduce((sum, { deleted }) => sum + deleted, 0),
    effects: [...effects.values()],
    notes: [...new Set(impacts.flatMap(({ notes }) => notes))],
  };
}

/** How long a command waits for counts that it can do without. */
export const OPTIONAL_PREVIEW_MS = 8_000;

/** A real run does not depend on its preview. If the preview fails, the run's report says so. */
export const impactUnknown = ({ message }: { readonly message: string }): Impact =>
  noting(`The messages that are dropped or repeated could not be counted: ${message}.`);
