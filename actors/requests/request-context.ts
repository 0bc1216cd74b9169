/** The per-connection context of request handlers, with helpers for budgeting requests and assembling responses. */

import type { Address, ArenaRef, Context } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import type { BrokerTime } from '../../runtime/broker-time.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import type { Allowance, Principal } from '../../src/model/access/access.ts';
import type { ShardActivity } from '../../src/model/activity/shard-activity.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { NodeSettings } from '../../src/model/metadata/live-settings.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { RemotePort } from '../../src/model/topics/remote.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { FEW_PARTITIONS } from '../../src/requests/call.ts';
import type { AccessRequest } from '../../src/requests/calls/access.ts';
import type { NodeResources } from '../../src/requests/monitoring.ts';
import type { CallName, Reply, ReplyOf, Request } from '../../src/requests/request.ts';
import type { CatalogResponse } from '../catalog/contract.ts';
import { PARTITION_REQUEST_BYTES } from '../connection-costs.ts';
import { askCatalog, type CatalogCall, type CatalogReply } from '../messaging/ask-catalog.ts';
import { gather, gatherEach } from '../messaging/gather.ts';
import { ask, runTask, type Task, wait } from '../messaging/task.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import type { ShardPlugins } from '../plugins/shard-plugins.ts';
import type { PoolCalls } from './pool-calls.ts';
import type { ConnectionSecurity } from './security.ts';
import type { Topics } from './topics.ts';
import type { ProtocolMeter } from './traffic.ts';

/** Node properties that are fixed at startup. */
export interface NodeFacts {
  readonly version: string;
  readonly cluster: string;
  readonly startedAt: ReplyOf<'node'>['startedAt'];
  /** Path of the data folder, for display. */
  readonly folder: string;
  /** Whether the data folder supports direct I/O. */
  readonly direct: boolean;
  readonly listeners?: ReplyOf<'node'>['listeners'];
  readonly certificates?: ReplyOf<'node'>['certificates'];
  readonly admin?: ReplyOf<'routes'>['admin'] | undefined;
  /** The largest batch that fits both a frame and the shard's memory. */
  readonly batchBytesMax?: number;
  resources?(): NodeResources;
  /** The ids of `auth.encryptionKeys`. */
  readonly keyIds?: readonly string[];
}

/** Dependencies shared by all connections of a shard. */
export interface RequestServices {
  readonly metadata: ShardMetadata;
  readonly security: ConnectionSecurity;
  readonly crc32c: Crc32c;
  readonly plugins?: ShardPlugins;
  readonly settings?: NodeSettings;
  readonly amqp?: AmqpOptions;
  readonly remote?: RemotePort | undefined;
  readonly facts: NodeFacts;
  readonly heapBudget: HeapBudget;
  /** For the watches and key indexes that are kept between requests. */
  readonly watchBudget: HeapBudget;
  readonly activity?: ShardActivity;
  /** Added by each listener for its protocol. */
  readonly meter?: ProtocolMeter | undefined;
  /** Added by each listener. Every protocol asks it after a login, and closes the connection if it returns a fault. */
  readonly connectionShares?: { admit(connection: Pick<Address, 'name'>, principal: Principal): Fault | null };
}

export type WithServices = { readonly metadata: ShardMetadata; readonly requests: RequestServices };

/** The connection whose requests are executed. */
export interface RequestSource {
  /** Sent to coordinators, which check the rights on topics that a request does not name. */
  principal?(): Principal | undefined;
  /** The user against whose share the connection's memory counts. */
  allowance?(): Allowance | undefined;
  /** Requests for another node are rejected with NOT_LEADER instead of being forwarded. */
  readonly redirects?: boolean;
  /** Response bytes not yet written to the socket. */
  unsentBytes(): number;
  /** Whether the connection must stay muted while its app is overdrawn, because a refusal would lose its writes. */
  pausesWhileOverdrawn?(): boolean;
  /** Stops reading from the client for `ms`. */
  mute(ms: number): void;
  /** When the connection was opened, ms since 1970. */
  readonly openedAt: number;
  /** The client's address, for display. */
  readonly host: string;
  /** Client id of the connection. */
  client(): string;
  /** The client, as interceptors see it. */
  origin?(): RecordOrigin;
  /** The logged-in user, whose quotas apply. */
  user?(): string | undefined;
  /** Called every few seconds for the topics of a fetch session, because a response omits those without records. */
  polls?(topic: TopicId): void;
  /** Returns the reason if the client may not read the topic now. */
  denyRead?(topic: TopicId): Fault | null;
  /** Passes a request to the security service, which needs to know how the client has connected. */
  askSecurity?(request: AccessRequest, done: Done): void;
}

export interface RequestContext extends RequestServices, RequestSource {
  readonly node: Address['node'];
  readonly shard: number;
  readonly shards: number;
  /** The actor that executes the requests. */
  readonly actor: Context<never>;
  readonly topics: Topics;
  isReachable(node: Address['node']): boolean;
  roundTripMs(node: Address['node']): number | undefined;
  readonly memory: RequestMemory;
  /** Numbers of long-polling requests, which are cancelled when the connection closes. */
  readonly longPolls: Set<number>;
  /** Cancels the long polls whose responses must still be awaited, because they may carry leases. */
  readonly leasingPolls: Set<() => void>;
  /** The long polls have been cancelled, and the client may not see further responses. */
  isClosing?(): boolean;
  readonly poolCalls: PoolCalls;
  /** Monotonic clock, ms. */
  monotonic(): number;
  /** The broker's time, in Unix ms. */
  now(): number;
  readonly time?: Pick<BrokerTime, 'isStarted' | 'runningMs' | 'skewMs'>;
  /** Generates a random UUID. */
  freshId(): string;
}

/**
 * Completes a request, exactly once. `reply` is null if the client expects no response. `holds` pins the reply's
 * buffers; the receiver releases them after writing.
 */
export type Done = (reply: Reply | null, holds: readonly ArenaRef[]) => void;

export const NO_HOLDS: readonly ArenaRef[] = [];

/** Timeout for requests to other actors. Produce uses the client's timeout instead. */
export const RESPONSE_MS_MAX = 30_000;

/** The fault that sends the client to the leader of a partition or state log; null if this node takes the request. */
export function redirection({ redirects, metadata }: RequestContext, log: number): Fault | null {
  return redirects && !metadata.leads(log as PartitionId) ? metadata.notLeader(log as PartitionId) : null;
}

export const allowanceOf = (context: RequestContext, principal = context.principal?.()): Allowance | undefined =>
  principal && context.security.allowance(principal);

export function refuse(done: Done, fault: Fault): void {
  done({ call: 'refused', fault }, NO_HOLDS);
}

/** Returns a callback that passes a result's value to `then`, or refuses the client's request with its fault. */
export function orRefuse<T>(done: Done, then: (value: T) => void): (result: Result<T>) => void {
  return (result) => (result.ok ? then(result.value) : refuse(done, result.fault));
}

/** Returns a callback that sends a result to the client. */
export function respondTo(done: Done): (result: Result<Reply>) => void {
  return (result) => (result.ok ? done(result.value, NO_HOLDS) : refuse(done, result.fault));
}

/** Converts what a handler has passed to its `Done` back to a result. */
export const resultOf = <Call extends CallName>(reply: Reply | null): Result<ReplyOf<Call>> =>
  reply?.call === 'refused' ? { ok: false, fault: reply.fault } : ok(reply as ReplyOf<Call>);

export type Handler<R> = (context: RequestContext, request: R, done: Done) => void;

/** Runs a handler as a step of a task. */
export function* handle<const R extends Request>(
  context: RequestContext,
  handler: NoInfer<Handler<R>>,
  request: R,
): Task<Result<ReplyOf<R['call']>>> {
  return resultOf<R['call']>(yield* wait<Reply | null>((resume) => handler(context, request, resume)));
}

/** The task that serves a request. */
export type Serving = Task<Result<Reply>>;

/** The handler that runs a task. */
export const handlerOf =
  <R>(task: (context: RequestContext, request: R) => Serving): Handler<R> =>
  (context, request, done) =>
    runTask(task(context, request), respondTo(done));

export function accessCall({ askSecurity }: RequestContext, request: AccessRequest, done: Done): void {
  if (askSecurity) askSecurity(request, done);
  else refuse(done, fault('UNKNOWN_CALL', `${request.call} needs the security service`));
}

export const topicNamed = ({ topics }: RequestContext, name: string): Task<Result<Topic>> =>
  wait((resume) => topics.byName(name, false, resume));

export const topicWithId = ({ topics }: RequestContext, topic: TopicId): Task<Result<Topic>> =>
  wait((resume) => topics.lookUp(topic, resume));

export const allTopics = ({ topics }: RequestContext): Task<Result<readonly Topic[]>> =>
  wait((resume) => topics.list(resume));

export function* askPartition<Type extends PartitionResponse['type']>(
  { actor, topics, monotonic }: RequestContext,
  log: PartitionId,
  request: Unnumbered<PartitionRequest>,
  timeoutMs = RESPONSE_MS_MAX,
): Task<Result<Extract<PartitionResponse, { readonly type: Type }>>> {
  const deadline = monotonic() + timeoutMs;
  const response = yield* ask<PartitionRequest, PartitionResponse>(actor, topics.addressOf(log), request, deadline);
  return response.type === 'refused' ? { ok: false, fault: response.fault } : ok(response as never);
}

export const pause = ({ actor, monotonic }: RequestContext, ms: number): Task =>
  wait((resume) => void actor.alarm(monotonic() + ms, resume));

/** The values of all results, or the first fault. */
export const allOk = <T>(results: readonly Result<T>[]): Result<T[]> =>
  results.find((result) => !result.ok) ?? ok(results.filter((result) => result.ok).map(({ value }) => value));

/** Runs the tasks at the same time, and returns their outcomes in the same order. */
export const together = <T>(tasks: readonly Task<T>[]): Task<T[]> =>
  wait((resume) => gatherEach<Task<T>, T>(tasks, runTask, resume));

/** Like {@link together}, but it does not wait for the other tasks once one has failed. */
export const untilFault = <T>(tasks: readonly Task<Result<T>>[]): Task<Result<T[]>> =>
  wait((resume) => {
    let hasFailed = false;
    const start = (task: Task<Result<T>>, then: (value: T) => void): void =>
      runTask(task, (result) => {
        if (result.ok) return then(result.value);
        if (hasFailed) return;
        hasFailed = true;
        resume(result);
      });
    gatherEach(tasks, start, (values) => resume(ok(values)));
  });

/** Like {@link gather}, but any failure rejects the whole request, because a partial list would look complete. */
export function gatherWhole<T>(
  count: number,
  done: Done,
  then: (values: readonly T[]) => void,
): (index: number, result: Result<T>) => void {
  return gather<Result<T>>(count, (results) => orRefuse(done, then)(allOk(results)));
}

/** Number of partitions in a request. */
export function partitionCountOf(request: Request): number {
  if ('parts' in request) return request.parts.length;
  return 'places' in request ? (request.places?.length ?? 0) : 0;
}

export const tooManyInFlight = (memory: RequestMemory, places: number): Fault =>
  memory.refusal(`${places} more partition requests in flight`);

/**
 * Charges a request to its connection's memory, per partition.
 * @returns a wrapper of `done` that releases the memory, or null if there was no room and the request has been refused.
 */
export function chargeInFlight({ memory, allowance }: RequestContext, places: number, done: Done): Done | null {
  if (places <= FEW_PARTITIONS) return done;
  const bytes = places * PARTITION_REQUEST_BYTES;
  if (!memory.take(bytes, allowance?.())) {
    refuse(done, tooManyInFlight(memory, places));
    return null;
  }
  return (reply, holds) => {
    memory.release(bytes);
    done(reply, holds);
  };
}

/** A request to the node's catalog, as a step of a task. */
export const catalogStep = <Type extends CatalogResponse['type']>(
  { actor }: RequestContext,
  call: CatalogCall,
  deadline = actor.monotonic() + RESPONSE_MS_MAX,
): Task<Result<CatalogReply<Type>>> => wait((resume) => askCatalog<Type>(actor, call, deadline, resume));
