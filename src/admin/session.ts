/**
 * The caller of one HTTP request. Its calls go through a native connection that is logged in as the caller, so rights,
 * quotas, plugins and the audit log apply as they do to every other client.
 */

import type { Admin } from '../client/admin.ts';
import type { Client } from '../client/client.ts';
import { CallboardError } from '../client/errors.ts';
import type { Producer } from '../client/producer/producer.ts';
import { ignore } from '../client/wait.ts';
import type { Action, Principal, Resource } from '../model/access/access.ts';
import { type Budget, Usage } from '../model/budgets/usage.ts';
import { KIB } from '../model/limits.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { ReplyOf, Request } from '../requests/request.ts';
import { type AdminHost, Broker, nullIfRefused } from './broker.ts';
import { ACTOR_REQUEST_BYTES, actorBytesOf, REQUESTS_MAX } from './connections.ts';

const IDLE_MS_MAX = 10_000;
const IDLE_CLIENTS_MAX = 16;
/** More only while requests use them. */
const SHARED_CLIENTS_MAX = 64;
const SHARED_CLIENT_BYTES = 128 * KIB;

const PLACES = {
  httpRequests: { name: 'httpRequests', size: REQUESTS_MAX.API },
  waitingReads: { name: 'waitingReads', size: REQUESTS_MAX['waiting read'] },
} as const satisfies Record<string, Budget>;

/** One producer per connection, so that a request does not use up a producer id. */
const producers = new WeakMap<Client, Producer>();

interface Shared {
  readonly client: Promise<Client>;
  /** The requests that use it now. */
  users: number;
  timer?: NodeJS.Timeout;
}

/** Keeps connections between the requests of a caller. */
export class ClientPool {
  readonly host: AdminHost;
  /** The requests that each user has in progress. */
  readonly places = { httpRequests: new Usage(), waitingReads: new Usage(), actorRequests: new Usage() };
  readonly #idle = new Map<Client, { caller: string; timer: NodeJS.Timeout }>();
  /** By caller, the least recently used first. */
  readonly #shared = new Map<string, Shared>();
  #closed = false;

  constructor(host: AdminHost) {
    this.host = host;
  }

  get sharedBytes(): number {
    return this.#shared.size * SHARED_CLIENT_BYTES;
  }

  async take(principal: Principal): Promise<Client> {
    const [client] =
      [...this.#idle].findLast(([client, { caller }]) => client.connected && caller === JSON.stringify(principal)) ??
      [];
    if (client === undefined) return this.host.connect(principal);
    this.#forget(client);
    return client;
  }

  put(principal: Principal, client: Client): void {
    if (this.#closed || this.#idle.size >= IDLE_CLIENTS_MAX) this.discard(client);
    else
      this.#idle.set(client, {
        caller: JSON.stringify(principal),
        timer: setTimeout(() => this.discard(client), IDLE_MS_MAX),
      });
  }

  /** Runs `work` on a connection that all such requests of the caller use at once, and that outlives their failures. */
  async share<T>(principal: Principal, work: (client: Client) => Promise<T>): Promise<T> {
    const caller = JSON.stringify(principal);
    const shared = this.#shared.get(caller) ?? { client: this.host.connect(principal), users: 0 };
    this.#shared.delete(caller);
    this.#shared.set(caller, shared);
    clearTimeout(shared.timer);
    shared.users++;
    let client: Client | undefined;
    try {
      client = await shared.client;
      return await work(client);
    } finally {
      if (--shared.users === 0) {
        if (this.#closed || !client?.connected) this.#unshare(caller);
        else shared.timer = setTimeout(() => this.#unshare(caller), IDLE_MS_MAX);
      }
      for (const [oldest, { users }] of this.#shared) {
        if (this.#shared.size <= SHARED_CLIENTS_MAX) break;
        if (users === 0) this.#unshare(oldest);
      }
    }
  }

  #unshare(caller: string): void {
    const shared = this.#shared.get(caller);
    clearTimeout(shared?.timer);
    this.#shared.delete(caller);
    shared?.client.then((client) => this.discard(client), ignore);
  }

  /** Closes the client without waiting for its requests, whose callers then get an error. */
  discard(client: Client): void {
    this.#forget(client);
    void Promise.allSettled([client.close({ signal: AbortSignal.abort() })]);
  }

  close(): void {
    this.#closed = true;
    for (const client of this.#idle.keys()) this.discard(client);
    for (const caller of this.#shared.keys()) this.#unshare(caller);
  }

  #forget(client: Client): void {
    clearTimeout(this.#idle.get(client)?.timer);
    this.#idle.delete(client);
  }
}

export class Session {
  readonly principal: Principal;
  readonly #pool: ClientPool;
  #client: Promise<Client> | null = null;
  #ended = false;
  #sharing: AbortController | undefined;
  #leavePlace = (): void => {};

  constructor(pool: ClientPool, principal: Principal) {
    this.#pool = pool;
    this.principal = principal;
  }

  may(action: Action, resource: Resource): boolean {
    return this.#pool.host.security.authorize(this.principal, action, resource) === null;
  }

  /** The apps whose team the caller is a member of. */
  get teams(): string[] {
    return this.#pool.host.security.teamsOf(this.principal);
  }

  /** The caller, and the apps whose team it is a member of. */
  get users(): string[] {
    return [this.principal.user, ...this.teams];
  }

  /** Whether the name is the caller's own, or that of an app whose team the caller is a member of. */
  speaksFor(user: string): boolean {
    return user === this.principal.user || this.teams.includes(user);
  }

  /** @throws CallboardError unless the caller has the right. */
  require(action: Action, resource: Resource): void {
    const denied = this.#pool.host.security.authorize(this.principal, action, resource);
    if (denied === null) return;
    const topic = resource.type === 'topic' ? resource.name : '';
    const query = { kind: 'httpRefusal', user: this.principal.user, topic, fault: denied } as const;
    const { host } = this.#pool;
    new Broker(host)
      .monitor(query)
      .catch(nullIfRefused)
      .catch((error: unknown) => host.logger.warn({ error }, 'failed to record a refusal'));
    throw CallboardError.from(denied);
  }

  /**
   * Counts the request against the caller's share of the admin port until the session ends, in place of any earlier kind.
   * @throws CallboardError if the caller has its share of such requests in progress.
   */
  takePlace(kind: keyof typeof PLACES): void {
    this.#take(PLACES[kind], 1);
  }

  /** Like {@link takePlace}, for an ask or a send, which count by their memory. The content is copied on its way. */
  takeActorMemory(contentBytes: number): void {
    const size = actorBytesOf(this.#pool.host.settings.memory);
    this.#take({ name: 'actorRequests', size: size - this.#pool.sharedBytes }, ACTOR_REQUEST_BYTES + 2 * contentBytes);
  }

  #take(budget: Budget & { readonly name: keyof ClientPool['places'] }, amount: number): void {
    if (this.#ended) return;
    const usage = this.#pool.places[budget.name];
    const allowance = this.#pool.host.security.allowance(this.principal);
    this.#leavePlace();
    const exceeded = usage.check(allowance, amount, budget);
    if (exceeded !== null) throw CallboardError.from(exceeded);
    if (budget.name === 'actorRequests' && usage.total + amount > budget.size)
      throw new CallboardError('OVERLOADED', 'too many requests to actors are waiting; retry, or raise memory');
    // The callers without a share count toward the total.
    const user = allowance?.user ?? '';
    usage.add(user, amount);
    this.#leavePlace = () => {
      usage.add(user, -amount);
      this.#leavePlace = () => {};
    };
  }

  /** Runs a read that waits for messages. @throws CallboardError if the caller has its share of those in flight. */
  async waiting<T>(read: () => Promise<T>): Promise<T> {
    this.takePlace('waitingReads');
    try {
      return await read();
    } finally {
      this.#leavePlace();
    }
  }

  /** Records a change that did not go through the caller's connection. */
  audit(operation: string, type: string, name: string, details?: unknown): void {
    this.#pool.host.security.audit(this.principal, { operation, resource: { type, name }, details });
  }

  async client(): Promise<Client> {
    if (this.#ended) throw new CallboardError('ABORTED', 'the HTTP request has ended');
    this.#client ??= this.#pool.take(this.principal);
    return this.#client;
  }

  /** For frequent requests that leave nothing behind on a connection. `signal` is aborted when the HTTP request ends. */
  async withSharedClient<T>(work: (client: Client, signal: AbortSignal) => Promise<T>): Promise<T> {
    if (this.#ended) throw new CallboardError('ABORTED', 'the HTTP request has ended');
    this.#sharing ??= new AbortController();
    const { signal } = this.#sharing;
    return this.#pool.share(this.principal, (client) => work(client, signal));
  }

  async admin(): Promise<Admin> {
    return (await this.client()).admin();
  }

  async producer(): Promise<Producer> {
    const client = await this.client();
    const producer = producers.get(client) ?? client.producer({ lingerMs: 0, deliveryTimeoutMs: 25_000 });
    producers.set(client, producer);
    return producer;
  }

  /** Sends a request of the native protocol. */
  async call<R extends Request>(request: R): Promise<ReplyOf<R['call']>> {
    return (await this.client()).call(request);
  }

  async topic(name: string): Promise<Topic> {
    const [found] = (await this.call({ call: 'resolve', names: [name], create: false })).topics;
    if (found === undefined) throw new CallboardError('INTERNAL', `no result for topic ${name}`);
    if ('fault' in found) throw CallboardError.from(found.fault);
    return found.topic;
  }

  /** After a failure the connection is not reused, because requests may still be pending on it. */
  async end(succeeded: boolean): Promise<void> {
    this.#ended = true;
    if (!succeeded) this.#sharing?.abort();
    this.#leavePlace();
    const client = await this.#client?.catch(() => null);
    if (client && succeeded) this.#pool.put(this.principal, client);
    else if (client) this.#pool.discard(client);
  }
}
