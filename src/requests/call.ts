/**
 * The record that declares a call of the internal request API. The call's types, its codec in the native protocol, its
 * rights, its audit entry, its quota and the client's retries all follow from this record. The client imports the records,
 * so the handlers are elsewhere, in actors/requests.
 */
import type { Action } from '../model/access/access.ts';
import type { PartitionId, TopicId } from '../model/ids.ts';
import type { QueueRef } from '../model/queues/queue.ts';
import type { May, Need } from './needs.ts';
import { type Direction, directionOf, type Layout, type ValueIn } from './shapes/direction.ts';
import { destructiveReply, destructiveRequest } from './shapes/impact.ts';
import type { Fields, ValueOf } from './shapes/shape.ts';

/** `read` changes nothing. `destroy` can remove messages, positions or definitions that a user may still want. */
export type CallEffect = 'read' | 'change' | 'destroy';

/**
 * What the client does if a response is lost, or reports a passing fault.
 * - `safe`: it sends the request again.
 * - `unless-gone`: likewise, but the retry gets UNKNOWN_SCHEDULED if an earlier attempt has taken effect.
 * - `by-caller`: the call fails, and its caller has a retry of its own that makes up for the response.
 * - `never`: the call fails.
 */
export type Retry = 'safe' | 'unless-gone' | 'by-caller' | 'never';

/** The same for all requests of a call, or a function of the request. */
export type Varying<Q, T> = T | ((request: Q) => T);

/** The names of a request's lists of partitions. */
type PartitionList<Q> = {
  [K in keyof Q]-?: NonNullable<Q[K]> extends readonly { readonly topic: TopicId }[] ? K : never;
}[keyof Q];

/** What a request acts on: a type, such as `user`, and one or more names. Without a name it is the cluster. */
export type Subject = readonly [type: string, names: string | number | readonly (string | number)[]];

/** What an audit entry says beyond the call's name and the request's fields. */
export interface Audited<Q> {
  /** Default: the resource of the first need, or else the topics of the listed partitions. */
  readonly subject?: Subject;
  /** The words that tell this request from others of the same call. Default: the request's `action`. */
  readonly action?: string | undefined;
  /** Replaces the fields of the request that may hold secrets. */
  readonly redacted?: Partial<Q>;
  /** Facts from the reply. An `impact` is added without this rule. */
  readonly outcome?: object | undefined;
}

export interface AuditContext<R> {
  /** Undefined if the request was refused. */
  readonly reply: R | undefined;
  /** In Unix ms. */
  readonly now: number;
  /** The id itself if there is no such topic. */
  readonly topicName: (topic: TopicId) => string | TopicId;
  /** Such as `orders/3`. It takes a pass over all topics. */
  readonly partitionName: (partition: PartitionId) => string;
}

export interface Rules<Q, R, Effect = CallEffect> {
  readonly effect: Varying<Q, Effect>;
  /** For a call that can also ask for a dry run in another way than by `validateOnly`. */
  readonly isDryRun?: (request: Q) => boolean;
  /** The whole request is refused unless the client has all of these rights. */
  readonly needs: (request: Q) => readonly Need[];
  /** The right needed on the topic of each listed partition. Denied partitions get a fault in the reply's `parts`. */
  readonly each?: readonly [list: PartitionList<Q>, action: Action];
  /** The reply can take long, and is withheld if the client has lost its rights by then. Not for writes or leases. */
  readonly rechecked?: true;
  /**
   * The right on its queue that a queue coordinator checks again, along with the right to read the queue's topics. Null is
   * for calls that neither reveal, move nor discard messages, or that complete a change of a definition that is already logged.
   */
  readonly coordinatorNeeds?: 'read' | 'delete' | null;
  /** Removes from the reply what the client may not see. */
  readonly visible?: (reply: R, may: May) => R;
  /** Every request that is not a read or a dry run is audited. False exempts the routine work of applications. */
  readonly audit?: Varying<Q, boolean>;
  readonly audited?: (request: Q, context: AuditContext<R>) => Audited<Q>;
  /** Default: `safe` for a read, and otherwise `never`. */
  readonly retry?: Varying<Q, Retry>;
  /** A starting node holds the request until it has loaded its metadata. Default: true for a `destroy`. */
  readonly needsMetadata?: boolean;
  /** The size of the response grows with the broker's state, so a connection runs such requests one at a time. */
  readonly large?: Varying<Q, boolean>;
  /** The bytes that count against the client's produce quota. Null says that the request's bytes are not messages. */
  readonly produces?: ((request: Q) => number) | null;
  /** The bytes that count against the client's fetch quota. Null says that the reply's bytes are not messages. */
  readonly fetches?: ((reply: R) => number) | null;
}

type HasBytes<T, Depth extends readonly 0[] = []> = T extends Uint8Array
  ? true
  : T extends string | number | boolean | null | undefined
    ? never
    : Depth['length'] extends 6
      ? never
      : HasBytes<T extends readonly (infer Item)[] ? Item : T[keyof T], [...Depth, 0]>;

/** The rules that a call must state because of its fields, so that a new call cannot miss its charge or its check. */
type Demanded<Q, R> = (true extends HasBytes<Q> ? { readonly produces: unknown } : unknown) &
  (true extends HasBytes<R> ? { readonly fetches: unknown } : unknown) &
  ([Q] extends [{ readonly queue: QueueRef }] ? { readonly coordinatorNeeds: unknown } : unknown);

export interface Call<Q, R> extends Rules<Q, R> {
  /** Only for the compiler, which takes the types of the request and the reply from it. */
  readonly types?: { readonly request: Q; readonly reply: R };
}

export interface NativeCall<Q, R> extends Call<Q, R> {
  /** Its number in the native protocol, from 1 to 126. */
  readonly kind: number;
  readonly request: Direction<Q>;
  readonly reply: Direction<R>;
}

/** Declares a call of the native protocol. Other protocols and the broker may make it too. */
export function call<Q extends Layout, R extends Layout>(
  record: { readonly kind: number; readonly request: Q; readonly reply: R } & NoInfer<
    Rules<ValueIn<Q>, ValueIn<R>, 'read' | 'change'> & Demanded<ValueIn<Q>, ValueIn<R>>
  >,
): NativeCall<ValueIn<Q>, ValueIn<R>> {
  return { ...record, request: directionOf(record.request), reply: directionOf(record.reply) };
}

export type NoFields = Record<never, never>;

/** Declares a call that only other protocols and the broker make. They have checked its fields, so it needs no shapes. */
export const internalCall = <Q = NoFields, R = NoFields>(
  rules: Rules<Readonly<Q>, Readonly<R>, 'read' | 'change'> & Demanded<Q, R>,
): Call<Readonly<Q>, Readonly<R>> => rules;

export type DestructiveRequest = ValueOf<typeof destructiveRequest>;
export type DestructiveReply = ValueOf<typeof destructiveReply>;

/** Marks the calls that take the sequence in actors/requests/destruction, which the compiler then demands. */
export interface Destructive {
  readonly isDestructive: true;
}

/** Only these two functions accept the effect `destroy`. They add the fields for the dry run, the impact and the undo. */
export function destructiveCall<Q extends Fields, R extends Fields>(
  record: { readonly kind: number; readonly request: Q; readonly reply: R } & NoInfer<
    Rules<ValueOf<Q> & DestructiveRequest, ValueOf<R>> & Demanded<ValueOf<Q>, ValueOf<R>>
  >,
): NativeCall<ValueOf<Q> & DestructiveRequest, ValueOf<R> & DestructiveReply> & Destructive {
  const request = directionOf({ ...destructiveRequest, ...record.request });
  const reply = directionOf({ ...destructiveReply, ...record.reply });
  return { ...record, request, reply, isDestructive: true } as never;
}

export const internalDestructiveCall = <Q, R = NoFields>(
  rules: Rules<Readonly<Q>, Readonly<R>> & Demanded<Q, R>,
): Call<Readonly<Q> & DestructiveRequest, Readonly<R> & DestructiveReply> & Destructive =>
  ({ ...rules, isDestructive: true }) as never;

/** A change that applications make as part of their work, and that is safe to repeat. */
export const ROUTINE = { effect: 'change', audit: false, retry: 'safe' } as const;

/** The retry of a conditional change would conflict with its own first attempt. */
export const retryUnlessConditional = (r: object): Retry => ('ifVersion' in r ? 'never' : 'safe');

/** A rule of a call that has several actions. The compiler demands a value for each of them. */
export const byAction =
  <A extends string, T>(values: Readonly<Record<NoInfer<A>, T>>) =>
  ({ action }: { readonly action: A }): T =>
    values[action];

type Part<Calls, Side extends 'request' | 'reply'> = {
  [Name in keyof Calls]: Calls[Name] extends { readonly types?: { readonly [S in Side]: infer Value } }
    ? { readonly call: Name } & Value
    : never;
}[keyof Calls];

/** The union of the requests of these calls. */
export type RequestsOf<Calls> = Part<Calls, 'request'>;
export type RepliesOf<Calls> = Part<Calls, 'reply'>;

/** Requests with up to this many partitions are covered by the connection's fixed cost. */
export const FEW_PARTITIONS = 16;
