/** The commands of RocketMQ's two coordinator extensions, and the messages that its connections receive. */
import type { Address } from '../../runtime/actor.ts';
import type { PublishedMessage } from '../../src/model/message.ts';
import type { Topic } from '../../src/model/topics/topic.ts';

/**
 * A consumer group, a producer group, a client that waits for replies, or the connections that pop or pull for a group.
 * Messages between nodes and stored notes call a member list a `roster`, as 0.6.0 expects.
 */
export type MemberListName = `${'consumer' | 'producer' | 'requester' | 'pop' | 'pull'}:${string}`;

export interface Subscription {
  readonly topic: string;
  readonly expressionType: string;
  readonly subString: string;
  readonly subVersion: number;
  /** When the member first announced this filter, in Unix ms. */
  readonly since?: number;
}

/** The times and `connection` are added when the member joins. */
export interface Member {
  readonly clientId: string;
  readonly clientAddr: string;
  readonly language?: string;
  readonly version?: number;
  readonly user: string;
  readonly grpc?: true;
  readonly connection?: Address;
  /** Unix ms. */
  readonly joinedAt?: number;
  readonly renewedAt?: number;
  /** Set only in a response about several member lists. */
  readonly roster?: MemberListName;
  readonly consumer?: {
    readonly consumeType?: string;
    readonly messageModel?: string;
    readonly consumeFromWhere?: string;
    readonly subscriptions: readonly Subscription[];
  };
}

/** Clients send a heartbeat every 30 s. */
export const SESSION_MS = 120_000;

export type RegistryCommand = { readonly roster: MemberListName } & (
  | { readonly type: 'join'; readonly member: Member }
  | { readonly type: 'leave'; readonly clientId: string }
  /** With `isPrefix`, lists all of the coordinator's member lists whose names start with `roster`. */
  | { readonly type: 'list'; readonly isPrefix?: true }
  /** The frame goes to the members' clients. For a `pull` member list it is instead the JSON of the positions after a reset. */
  | { readonly type: 'push'; readonly frame: Uint8Array }
  | { readonly type: 'lock' | 'unlock'; readonly clientId: string; readonly queues: readonly string[] }
);

export interface RegistryResults {
  /** The newest subscription to each topic on whose filter the members disagree. */
  join: readonly Subscription[] | null;
  leave: null;
  list: Member[];
  /** The number of recipients. */
  push: number;
  /** The queues that the client holds, or has released. */
  lock: string[];
  unlock: string[];
}

/** Sent to the connections of a member list. */
export type RegistryNotice =
  | { readonly type: 'rosterChanged'; readonly roster: MemberListName; readonly newest?: readonly Subscription[] }
  | { readonly type: 'rosterPush'; readonly roster: MemberListName; readonly frame: Uint8Array };

/** What an administrator asks of one consumer. */
export type ClientQuestion = { readonly group: string; readonly clientId: string } & (
  | { readonly kind: 'status'; readonly stacks: boolean }
  | { readonly kind: 'consume'; readonly topic: Topic; readonly record: PublishedMessage }
);

/** To the consumer's connection → `clientAnswered`. */
export interface AskClient {
  readonly type: 'askClient';
  readonly request: number;
  readonly question: ClientQuestion;
}

/** A remoting response. */
export interface ClientAnswer {
  readonly code?: number;
  readonly remark?: string;
  readonly body?: Uint8Array;
}

export interface ClientAnswered {
  readonly type: 'clientAnswered';
  readonly request: number;
  readonly answer: ClientAnswer;
}

export const STATISTICS = 'rocketmq-statistics';

/** Messages sent to a topic, delivered to a group or sent back by it, and reads that found none. Topics are ids. */
export type StatisticsKey = `put ${number}` | `${'get' | 'back'} ${number} ${string}` | 'miss' | 'put' | 'get';

export interface Counts {
  messages: number;
  bytes: number;
  requests: number;
}

export type StatisticsCommand =
  | { readonly type: 'add'; readonly counts: readonly (readonly [StatisticsKey, Counts])[] }
  /** → for each key, a {@link Period} for each of `periodsMs`, which end now and are at most two days long. */
  | { readonly type: 'read'; readonly keys: readonly StatisticsKey[]; readonly periodsMs: readonly number[] };

export interface Period extends Counts {
  /** The time that the counts cover, which is the period rounded up to the resolution. */
  ms: number;
  /** The counts since the statistics began. */
  total: Counts;
}
