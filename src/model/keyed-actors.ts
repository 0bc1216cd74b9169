/** The topics of keyed actors and the records of their state, which plugins write and clients read. Part of the data format. */
import { KIB } from './limits.ts';

export const actorTopicsOf = (name: string) => ({
  /** Clients write here. */
  inbox: `plugin.${name}.inbox`,
  reply: `plugin.${name}.inbox.reply`,
  /** Only the plugin writes here. It has all messages for the actors, each in the partition of its actor's state. */
  repartition: `plugin.${name}.repartition`,
  state: `plugin.${name}.state`,
});

export const ACTOR_KEY_HELP = `text of 1 to ${KIB} characters`;

/** A lone surrogate would come back from the topic as another key. */
export const isActorKey = (key: unknown): key is string =>
  typeof key === 'string' && key.length > 0 && key.length <= KIB && key.isWellFormed();

/** Each partition of the state topic has one {@link PartitionRecord} under this key, which no actor can have. */
export const PARTITION_KEY = '';

export interface PartitionRecord {
  /** The sum of the clock's steps. Delays are stored in the partition's steady time, which is the broker's less this. */
  readonly steppedMs: number;
  /** The broker's time when the record was written. */
  readonly at: number;
  /** The newest version of the code that has written to the partition. */
  readonly version: number;
}

/** An actor's record is the JSON array `[alarm, version, state]`. While it waits for a retry, that is a fourth element. */
export interface ActorRecord {
  /** 0 for none. A delay is positive, in steady time. A date is negative, in Unix ms. */
  alarm: number;
  /** 0 if the actor has no state. */
  version: number;
  /** JSON. */
  state: string;
  retry?: StoredRetry | undefined;
}

export interface StoredRetry {
  /** In steady time. */
  readonly at: number;
  /** The failures of the first message. */
  readonly attempts: number;
  readonly error: string;
  readonly messages: readonly unknown[];
}

/** JSON.stringify writes no line breaks, so a record can be split here without parsing its state. */
const RETRY_MARK = '\n,';

export const encodeActor = ({ alarm, version, state, retry }: ActorRecord): string =>
  `[${alarm},${version},${state}${retry === undefined ? '' : RETRY_MARK + JSON.stringify(retry)}]`;

export function decodeActor(text: string | undefined): ActorRecord {
  if (text === undefined) return { alarm: 0, version: 0, state: 'null', retry: undefined };
  const first = text.indexOf(',');
  const second = text.indexOf(',', first + 1);
  const mark = text.indexOf(RETRY_MARK, second);
  return {
    alarm: Number(text.slice(1, first)),
    version: Number(text.slice(first + 1, second)),
    state: text.slice(second + 1, mark < 0 ? -1 : mark),
    retry: mark < 0 ? undefined : JSON.parse(text.slice(mark + RETRY_MARK.length, -1)),
  };
}

export function alarmTimeOf(alarm: number, steppedMs: number): number | null {
  if (alarm === 0) return null;
  return alarm < 0 ? -alarm : alarm + steppedMs;
}

/** What a keyed actor has committed. */
export interface ActorSnapshot<State = unknown> {
  readonly key: string;
  /** Null while the actor's first message is being retried. */
  readonly state: State;
  /** The `version` of the code that wrote the state, or 0 if there is no state yet. */
  readonly version: number;
  /** When the alarm is due, in Unix ms. Null if none is set. */
  readonly alarmAt: number | null;
  /** Present while a message or the alarm is being retried. `waiting` includes that one. */
  readonly retry?: { readonly attempts: number; readonly error: string; readonly waiting: number };
}

/** @param partition the text of the partition's own record. */
export function snapshotOf<State>(key: string, text: string, partition: string | undefined): ActorSnapshot<State> {
  const { alarm, version, state, retry } = decodeActor(text);
  const { steppedMs = 0 }: Partial<PartitionRecord> = JSON.parse(partition ?? '{}');
  return {
    key,
    state: JSON.parse(state),
    version,
    alarmAt: alarmTimeOf(alarm, steppedMs),
    ...(retry && { retry: { attempts: retry.attempts, error: retry.error, waiting: retry.messages.length } }),
  };
}

export const isInbox = (topic: string): boolean => /^plugin\.[\w-]+\.inbox$/.test(topic);
