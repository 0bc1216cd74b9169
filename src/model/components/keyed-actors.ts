/** The topics of keyed actors and the records of their state, which plugins write and clients read. Part of the data format. */
import { KIB } from '../limits.ts';

export const actorTopicsOf = (name: string) => ({
  /** Clients write here. */
  inbox: `plugin.${name}.inbox`,
  reply: `plugin.${name}.inbox.reply`,
  /** Only the plugin writes here. It has all messages for the actors, each in the partition of its actor's state. */
  repartition: `plugin.${name}.repartition`,
  state: `plugin.${name}.state`,
  /** Operators write an {@link ActorChange} here. It has its own topic, so that the right to send does not include it. */
  control: `plugin.${name}.control`,
});

export const ACTOR_KEY_HELP = `text of 1 to ${KIB} characters`;
export const STATE_BYTES_MAX = 256 * KIB;

/** The keys of the state topic that start with this hold a {@link KeptReply}. */
export const REPLY_KEY_PREFIX = '\0reply ';

/** A lone surrogate would come back from the topic as another key. */
export const isActorKey = (key: unknown): key is string =>
  typeof key === 'string' && key.length <= KIB && key.isWellFormed() && holdsActor(key);

/** Each partition of the state topic has one {@link PartitionRecord} under this key, which no actor can have. */
export const PARTITION_KEY = '';

/** Whether a key of the state topic has an {@link ActorRecord}. */
export const holdsActor = (key: string): boolean => key !== PARTITION_KEY && !key.startsWith(REPLY_KEY_PREFIX);

export interface PartitionRecord {
  /** The sum of the clock's steps. Delays are stored in the partition's steady time, which is the broker's less this. */
  readonly steppedMs: number;
  /** The broker's time when the record was written. */
  readonly at: number;
  /** The newest version of a state that the partition has stored. */
  readonly version: number;
  /**
   * Present while actors hold messages by position. The group's offset then stays at the first such message, `from`, so
   * that retention, backups and mirrors keep them. Reading continues at `readTo`.
   */
  readonly held?: { readonly from: number; readonly readTo: number } | undefined;
  /** The operators' changes before this offset have been taken ahead of their turn, while memory was exhausted. */
  readonly changesTo?: number | undefined;
  /** The busiest keys at the time `at`, each with its messages per second. */
  readonly hot?: readonly (readonly [string, number])[] | undefined;
  /** Present once the number of partitions has been raised. */
  readonly growth?: PartitionGrowth | undefined;
}

/** The latest rise of the number of partitions. That of partition 0 speaks for all, and only it has `pausing` and `done`. */
export interface PartitionGrowth {
  readonly from: number;
  readonly to: number;
  readonly step: 'pausing' | 'moving' | 'moved' | 'done';
  /** Before this offset, the partition of the repartition topic also has messages of actors that have moved away. */
  readonly end: number;
}

/** After this time without a commit, a partition has no hot keys. */
export const HOT_FOR_MS = 20_000;

/**
 * An actor's record is the JSON array `[alarm, version, state, retry, extra]`, without the last two if they are absent.
 */
export interface ActorRecord {
  /** The alarm that has no name and does not repeat, or 0. A delay is positive, in steady time. A date is negative, in Unix ms. */
  readonly alarm: number;
  /** 0 if the actor has no state. */
  readonly version: number;
  /** JSON. */
  readonly state: string;
  /** Present while messages wait. */
  readonly retry?: StoredRetry | undefined;
  readonly extra?: ActorExtra | undefined;
}

export interface StoredRetry {
  /** When the first message is tried next, in steady time. */
  readonly at: number;
  /** The failures of the first message. */
  readonly attempts: number;
  readonly error: string;
  /** Present if the first message waits for memory instead: until this many bytes are free. It can be negative. */
  readonly needsBytes?: number | undefined;
  /** Copies of the first waiting messages. Those of `extra.held` follow them. */
  readonly messages: readonly unknown[];
}

/**
 * The time is like {@link ActorRecord.alarm}. `everyMs` is 0 for an alarm that does not repeat. While a
 * repeating alarm is set for a retry, it also has the failures of this tick and the time of its next one.
 */
export type StoredAlarm = readonly [name: string, time: number, everyMs: number, failures?: number, nextTick?: number];

export interface ActorExtra {
  readonly alarms?: readonly StoredAlarm[] | undefined;
  /** Further waiting messages: the actor's next `count` records from an offset of the repartition topic on. */
  readonly held?: readonly [from: number, count: number] | undefined;
  /** Copies of the changes that wait for a running handler. */
  readonly changes?: readonly unknown[] | undefined;
  readonly failure?: ActorFailure | undefined;
  /** For each alarm that a traced handler has set. */
  readonly traces?: readonly (readonly [alarm: string, headers: TraceHeaders])[] | undefined;
}

export type TraceHeaders = readonly (readonly [name: string, value: string])[];

/** The last message or alarm that an actor has given up on, or the last failed attempt of a repeating alarm. */
export interface ActorFailure {
  /** In Unix ms. */
  readonly at: number;
  readonly error: string;
  readonly attempts: number;
  /** Present if an alarm has failed. It is the alarm's name, which may be empty. */
  readonly alarm?: string;
}

/** JSON.stringify writes no line breaks, so a record can be split here without parsing its state. */
const MARK = '\n,';

const hasExtra = ({ extra }: ActorRecord): boolean =>
  extra !== undefined && (extra.alarms ?? extra.held ?? extra.changes ?? extra.failure ?? extra.traces) !== undefined;

export function encodeActor(record: ActorRecord): string {
  const { alarm, version, state, retry, extra } = record;
  if (hasExtra(record))
    return `[${alarm},${version},${state}${MARK}${JSON.stringify(retry ?? null)},${JSON.stringify(extra)}]`;
  return `[${alarm},${version},${state}${retry === undefined ? '' : MARK + JSON.stringify(retry)}]`;
}

export const NO_ACTOR: ActorRecord = { alarm: 0, version: 0, state: 'null', retry: undefined, extra: undefined };

/** Whether the text is the record of a key that has no state. */
export const isStateless = (text: string): boolean => text.startsWith('[0,0,');

export function decodeActor(text: string | undefined): ActorRecord {
  if (text === undefined) return NO_ACTOR;
  const first = text.indexOf(',');
  const second = text.indexOf(',', first + 1);
  const mark = text.indexOf(MARK, second);
  const rest = mark < 0 ? undefined : JSON.parse(`[${text.slice(mark + MARK.length)}`);
  return {
    alarm: Number(text.slice(1, first)),
    version: Number(text.slice(first + 1, second)),
    state: text.slice(second + 1, mark < 0 ? -1 : mark),
    retry: rest?.[0] ?? undefined,
    extra: rest?.[1],
  };
}

export function alarmsOf({ alarm, extra }: ActorRecord): readonly StoredAlarm[] {
  const others = extra?.alarms ?? [];
  return alarm === 0 ? others : [['', alarm, 0], ...others];
}

export const alarmTimeOf = (time: number, steppedMs: number): number => (time < 0 ? -time : time + steppedMs);

/** An alarm of a keyed actor. */
export interface ActorAlarm {
  /** Empty for the alarm that was set without a name. */
  readonly name: string;
  /** When it is due next, in Unix ms. */
  readonly at: number;
  /** Present if it repeats. */
  readonly everyMs?: number;
}

export const describeAlarms = (alarms: readonly StoredAlarm[], steppedMs: number): ActorAlarm[] =>
  alarms
    .map(([name, time, everyMs]) => ({ name, at: alarmTimeOf(time, steppedMs), ...(everyMs > 0 && { everyMs }) }))
    .sort((one, other) => one.at - other.at);

/** The keys of one node whose first message has failed several times, or waits for memory. */
export interface StuckActors {
  readonly count: number;
  /** One of those that have been stuck for the longest time, with its error. */
  readonly example: string;
}

/** What a keyed actor has committed. */
export interface ActorSnapshot<State = unknown> {
  readonly key: string;
  /** Null until the actor has handled its first message. */
  readonly state: State;
  /** The `version` of the code that wrote the state, or 0 if there is no state yet. */
  readonly version: number;
  /** When the alarm without a name is due, in Unix ms. Null if it is not set. */
  readonly alarmAt: number | null;
  /** All alarms, the earliest first. Present if one of them has a name or repeats. */
  readonly alarms?: readonly ActorAlarm[];
  /** How many messages have reached the actor and are not finished. Absent if there are none. */
  readonly waiting?: number;
  /** Present while a message or an alarm is being retried. `waiting` includes that one. */
  readonly retry?: { readonly attempts: number; readonly error: string; readonly waiting: number };
  /** It stays until the next such failure, or until the actor is set or deleted. */
  readonly lastFailure?: ActorFailure;
}

/** @param partition the text of the partition's own record. */
export function snapshotOf<State>(key: string, text: string, partition: string | undefined): ActorSnapshot<State> {
  const record = decodeActor(text);
  const { version, state, retry, extra } = record;
  const { steppedMs = 0 }: Partial<PartitionRecord> = JSON.parse(partition ?? '{}');
  const alarms = describeAlarms(alarmsOf(record), steppedMs);
  const waiting = (retry?.messages.length ?? 0) + (extra?.held?.[1] ?? 0);
  return {
    key,
    state: JSON.parse(state),
    version,
    alarmAt: alarms.find(({ name }) => name === '')?.at ?? null,
    ...(extra?.alarms && { alarms }),
    ...(waiting > 0 && { waiting }),
    ...(retry !== undefined &&
      retry.attempts > 0 && { retry: { attempts: retry.attempts, error: retry.error, waiting } }),
    ...(extra?.failure && { lastFailure: extra.failure }),
  };
}

export const isInbox = (topic: string): boolean => /^plugin\.[\w-]+\.inbox$/.test(topic);
