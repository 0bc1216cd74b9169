/** What a remoting and a gRPC connection have in common: logins, limits on requests in flight, and batched I/O. */

import type { Message } from '../../runtime/actor.ts';
import { type Credentials, originOf, type Principal, type Security } from '../../src/model/access/access.ts';
import { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import type { Result } from '../../src/model/faults.ts';
import { groupLimitsOf } from '../../src/model/groups/group-limits.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { IDLE_MS_MAX, KIB, MIB } from '../../src/model/limits.ts';
import { contentBytes, type NewMessage, type PublishOutcome } from '../../src/model/message.ts';
import type { RocketmqOptions } from '../../src/model/rocketmq/options.ts';
import { errorOf, RocketmqError, unwrap } from '../../src/protocols/rocketmq/errors.ts';
import { joinSmall } from '../../src/records/payload.ts';
import type { ControlRequest, ReplyOf } from '../../src/requests/request.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import type { PublishReceiver } from '../connection/push-publishes.ts';
import { resume } from '../messaging/continuation.ts';
import { type Task, wait } from '../messaging/task.ts';
import type { ClientQuotas } from '../requests/quotas.ts';
import type { Done } from '../requests/request-context.ts';
import type { StatisticsKey } from './contract.ts';
import { Memberships } from './memberships.ts';
import { run } from './outcomes.ts';
import { acrossLeaders } from './retries.ts';
import type { Tally } from './tally.ts';

export interface BodyTools {
  crc32(bytes: Uint8Array): number;
  md5(bytes: Uint8Array): string;
  decompressBody(codec: 'zlib' | 'lz4' | 'zstd', bytes: Uint8Array, bytesMax: number): Result<Uint8Array>;
}

export interface Publish extends PublishReceiver {
  readonly messages: readonly NewMessage[];
  readonly user: string;
}

/** A push consumer keeps one pull open for each of its queues. */
const REQUESTS_MAX = 8_192;
/** Heap estimate for a suspended request. */
const REQUEST_BYTES = 4 * KIB;
/** The socket is not read while requests of this size are in flight. */
const INPUT_BYTES_MAX = 16 * MIB;
/** Requests with large responses that may run at once, and the unsent output at which they wait. */
const READS_MAX = 8;
const UNSENT_BYTES_MAX = MIB;
/** Keeps a client without long polling from spinning while it is over its quota or its group is paused. */
const QUOTA_WAIT_MS_MIN = 500;
const CACHE_ENTRIES_MAX = 1_024;

/** Adds to a per-connection cache, evicting its oldest entry if it is full. */
export function remember<K, V>(cache: Map<K, V>, key: K, value: V, entriesMax = CACHE_ENTRIES_MAX): V {
  if (cache.set(key, value).size > entriesMax) cache.delete(cache.keys().next().value as K);
  return value;
}

/** Runs an operation of the request layer, and throws if it is refused. */
export function* replyOf<R extends ControlRequest>(start: (done: Done) => void): Task<ReplyOf<R['call']>> {
  const reply = yield* wait<Parameters<Done>[0]>(start);
  if (reply?.call === 'refused') throw errorOf(reply.fault);
  return reply as ReplyOf<R['call']>;
}

export class Session {
  readonly connection: PushConnection;
  readonly options: RocketmqOptions;
  readonly tools: BodyTools;
  readonly security: Security;
  readonly topicIds = new Map<string, TopicId>();
  readonly memberships = new Memberships(this);
  /** The topics to which the connection has sent lately, with their keys in the statistics. */
  readonly sentTo = new Map<TopicId, StatisticsKey>();
  /** By group and queue, the latest offset whose commit is under way. */
  readonly committing = new Map<string, object>();
  /** The user of the latest login. */
  user: string | undefined;
  /** One client process shares a connection among producers and consumers with different access keys. */
  readonly #logins = new Map<string, Principal>();
  readonly #waitingReads: (() => void)[] = [];
  readonly #tally: Tally;
  #publishes: Publish[] = [];
  #output: Uint8Array[] = [];
  #loggingIn = 0;
  #requests = 0;
  #reads = 0;
  #inputBytes = 0;
  #memory: RequestMemory | null = null;

  constructor(connection: PushConnection, options: RocketmqOptions, tools: BodyTools, tally: Tally) {
    this.#tally = tally;
    this.connection = connection;
    this.options = options;
    this.tools = tools;
    this.security = connection.services.security;
  }

  get loggedIn(): boolean {
    return this.#logins.size > 0;
  }

  /** Null while no quota is defined, and before the first login. */
  get quotas(): ClientQuotas | null {
    return this.loggedIn && !this.connection.services.metadata.quotas.isEmpty ? this.connection.quotas : null;
  }

  /** Runs `run`, and counts its duration if the client has a request quota. */
  timed(run: () => void): void {
    const { quotas } = this;
    if (quotas === null || quotas.limits.request === null) run();
    else quotas.timed(run);
  }

  /** The time in ms for which the client must not be given messages. */
  *readDelay(): Task<number> {
    const { quotas } = this;
    return quotas === null ? 0 : yield* wait<number>((then) => quotas.readDelay(then));
  }

  get paused(): boolean {
    return this.#loggingIn > 0 || this.#inputBytes >= INPUT_BYTES_MAX;
  }

  /** One-way requests must complete even if the client disconnects right after sending them. */
  get busy(): boolean {
    return this.#requests > 0;
  }

  /** Runs the task of a client's request, which occupies `bytes`. */
  start<T>(bytes: number, task: Task<T>, done: (outcome: T | RocketmqError) => void): void {
    if (!this.admit(bytes)) {
      done(new RocketmqError('busy', `too many requests are in flight; this connection has ${this.#requests}`));
      return;
    }
    run(task, (outcome) => {
      this.finish(bytes, 1);
      done(outcome);
    });
  }

  /** Counts a request as in flight, unless that would exceed a limit. */
  admit(bytes: number): boolean {
    if (this.#requests >= REQUESTS_MAX || !this.reserve(REQUEST_BYTES + bytes)) return false;
    this.#requests++;
    this.#inputBytes += bytes;
    return true;
  }

  /** @param bytes of all those requests together. */
  finish(bytes: number, requests: number): void {
    this.#requests -= requests;
    this.#inputBytes -= bytes;
    this.release(requests * REQUEST_BYTES + bytes);
  }

  /** Counts further bytes as input while a task runs, such as those that decompression has added. */
  holding<T>(bytes: number, task: Task<T>): Task<T> {
    return bytes > 0 ? this.#hold(bytes, task) : task;
  }

  *#hold<T>(bytes: number, task: Task<T>): Task<T> {
    const outcome = yield* wait<T | RocketmqError>((then) => this.start(bytes, task, then));
    if (outcome instanceof RocketmqError) throw outcome;
    return outcome;
  }

  /** Charges the shard's connection memory. Returns false if that, or the user's share of it, is exhausted. */
  reserve(bytes: number): boolean {
    this.#memory ??= new RequestMemory(this.connection.services.heapBudget);
    return this.#memory.take(bytes, this.connection.allowance);
  }

  /** By default, releases everything. */
  release(bytes?: number): void {
    this.#memory?.release(bytes);
  }

  /** Undefined unless the access key has a login that is still valid. */
  principalOf(accessKey: string): Principal | undefined {
    const known = this.#logins.get(this.security.enabled ? accessKey : '');
    return known !== undefined && this.security.revoked(known) === null ? known : undefined;
  }

  hasValidLogin(user: string): boolean {
    return [...this.#logins.values()].some((login) => login.user === user && this.security.revoked(login) === null);
  }

  /** Verifies the signature of an access key that has no login yet. An empty key leaves only the client certificate. */
  *login(accessKey: string, signed: () => { content: Uint8Array; signature: string }): Task<Principal> {
    const { security, connection } = this;
    const user = security.enabled ? accessKey : '';
    const credentials: Credentials = user === '' ? { type: 'none' } : { type: 'signature', user, ...signed() };
    this.#loggingIn++;
    const result = yield* wait<Result<Principal>>((then) =>
      connection.context.when<Result<Principal>>(
        (done) => security.authenticate(credentials, originOf(connection.socket), done),
        (outcome) => resume(() => then(outcome)),
      ),
    );
    this.#loggingIn--;
    const admitted = result.ok && !this.loggedIn ? this.#admit(result.value) : result;
    if (!admitted.ok) connection.services.meter?.failed(admitted.fault);
    if (!admitted.ok)
      connection.services.activity?.refused(result.ok ? result.value.user : undefined, 'rocketmq', '', admitted.fault);
    const principal = remember(this.#logins, user, unwrap(admitted));
    if (security.enabled) this.user = principal.user;
    connection.established(IDLE_MS_MAX);
    return principal;
  }

  /** A connection counts against the user of its first login. Without room, it closes after the response. */
  #admit(principal: Principal): Result<Principal> {
    const exceeded = this.connection.admit(principal);
    if (!exceeded) return { ok: true, value: principal };
    this.connection.context.after(1, () => this.loggedIn || this.connection.end(exceeded.message));
    return { ok: false, fault: exceeded };
  }

  /** Checks no rights. */
  call<R extends ControlRequest>(request: R): Task<ReplyOf<R['call']>> {
    const ask = () => replyOf<R>((done) => this.connection.request(request, done));
    return request.call === 'committed' ? acrossLeaders(this, ask) : ask();
  }

  /** Checks no rights. The messages of one turn share a request to the batcher. */
  enqueue(publish: Publish): void {
    this.#publishes.push(publish);
  }

  /** More messages may be added to this one. */
  get lastEnqueued(): Publish | undefined {
    return this.#publishes.at(-1);
  }

  sleep(ms: number): Task {
    return wait((then) => this.connection.context.after(ms, then));
  }

  isGroupPaused(group: string): boolean {
    return groupLimitsOf(this.connection.requestContext.metadata.documents, group)?.paused === true;
  }

  /**
   * Waits until the group is not paused and the fetch quota allows a read. Returns false if that is after the monotonic `deadline`.
   * @param recheck runs after each sleep, and ends the wait by throwing.
   */
  *awaitReadAllowed(group: string, deadline: number, recheck: () => void): Task<boolean> {
    const { context } = this.connection;
    for (let hasWaited = false; ; hasWaited = true) {
      const quotaMs = yield* this.readDelay();
      const delayMs = this.isGroupPaused(group) ? QUOTA_WAIT_MS_MIN : quotaMs;
      const leftMs = deadline - context.monotonic();
      if (delayMs === 0) return true;
      if ((hasWaited && leftMs <= 0) || !this.connection.open) return false;
      yield* this.sleep(Math.ceil(Math.min(delayMs, Math.max(leftMs, QUOTA_WAIT_MS_MIN))));
      recheck();
    }
  }

  /** Counts the outcome of a pull or pop in the statistics. */
  delivered(user: string, topic: TopicId, group: string, messages: number, bytes: number): void {
    this.connection.services.activity?.consumed(user, 'rocketmq', topic, group, messages, bytes);
    this.count(messages === 0 ? 'miss' : `get ${topic} ${group}`, messages, bytes);
  }

  /** Counts sent messages in the statistics. */
  received(topic: TopicId, messages: number, bytes: number): void {
    this.count(this.sentTo.get(topic) ?? remember(this.sentTo, topic, `put ${topic}` as const), messages, bytes);
  }

  count(key: StatisticsKey, messages: number, bytes: number): void {
    this.#tally.add(this, key, messages, bytes);
  }

  /** Delays a task that loads much data until the client has read earlier responses. Must not be nested. */
  *throttled<T>(task: Task<T>): Task<T> {
    yield* wait((then) => this.#waitingReads.push(then));
    try {
      return yield* task;
    } finally {
      this.#reads--;
    }
  }

  send(frame: Uint8Array): void {
    this.#output.push(frame);
  }

  sendViews(frame: readonly Uint8Array[]): void {
    for (const view of frame) this.#output.push(view);
  }

  receive(message: Message): boolean {
    this.memberships.observe(message);
    return message.type === 'rosterChanged' || message.type === 'rosterPush';
  }

  closed(): void {
    this.memberships.leaveAll();
    this.#tally.closed(this);
  }

  stopped(): void {
    this.#tally.stopped(this);
    this.release();
  }

  afterTurn(): void {
    const { quotas } = this;
    if (quotas?.hasSpentTime) quotas.settle(() => undefined);
    this.#flush();
    while (this.#waitingReads.length > 0 && this.#reads < READS_MAX && this.connection.unsentBytes < UNSENT_BYTES_MAX) {
      this.#reads++;
      this.#waitingReads.shift()?.();
      this.#flush();
    }
    if (this.#publishes.length > 0) this.#publishPending();
  }

  #flush(): void {
    if (this.#output.length === 0) return;
    const frames = this.#output;
    this.#output = [];
    this.connection.send(joinSmall(frames));
  }

  #publishPending(): void {
    const pending = this.#publishes;
    this.#publishes = [];
    const { services, context } = this.connection;
    const overdrawn = services.metadata.quotas.checkDebt(this.user, context.monotonic());
    if (overdrawn !== null) {
      const outcomes = pending.flatMap(({ messages }) => messages.map(() => ({ fault: overdrawn })));
      context.after(1, () => distribute(pending, outcomes));
      return;
    }
    const only = pending.length === 1 ? pending[0] : undefined;
    const messages = only?.messages ?? pending.flatMap((publish) => publish.messages);
    for (let first = 0, next = 0; first < messages.length; first = next) {
      const { topic } = messages[first] as NewMessage;
      let bytes = 0;
      let valueBytes = 0;
      for (; messages[next]?.topic === topic; next++) {
        const message = messages[next] as NewMessage;
        valueBytes += message.value?.length ?? 0;
        bytes += contentBytes(message);
      }
      this.connection.services.meter?.received(this.connection.traffic, next - first, valueBytes, topic);
      this.received(topic, next - first, bytes);
      this.connection.publishedBytes += bytes;
    }
    const sent = this.connection.services.plugins?.mayIntercept ? this.#withOrigins(pending) : messages;
    this.connection.publish(
      sent,
      only ?? {
        published: (outcomes) => distribute(pending, outcomes),
        denials: () => pending.flatMap((publish) => publish.denials()),
      },
    );
  }

  /** The connection's latest login need not be that of a message's producer. */
  #withOrigins(pending: readonly Publish[]): NewMessage[] {
    return pending.flatMap(({ messages, user }) => {
      const origin = this.connection.origin(user);
      return messages.map((message) => ({ ...message, origin }));
    });
  }
}

function distribute(publishes: readonly Publish[], outcomes: readonly PublishOutcome[]): void {
  let next = 0;
  for (const publish of publishes) {
    publish.published(outcomes.slice(next, next + publish.messages.length));
    next += publish.messages.length;
  }
}
