/** The AMQP extension of a queue coordinator: its roles in virtual hosts, and the sessions of connections. */

import type { Address } from '../../../runtime/actor.ts';
import type { Review } from '../../../src/core/access/review.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import type { AmqpQuery } from '../../../src/model/amqp/reports.ts';
import { type Fault, ok, type Result } from '../../../src/model/faults.ts';
import type { NewMessage, StoredMessage } from '../../../src/model/message.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { withHistoryMarked } from '../../../src/protocols/amqp/deaths.ts';
import type {
  Addressee,
  DeadLetter,
  ExtensionHost,
  QueueExtension,
  QueueHandle,
} from '../../queue-coordinator/extension.ts';
import type { Selector } from '../../queue-coordinator/selections.ts';
import { RESPONSE_MS_MAX } from '../../requests/request-context.ts';
import type { AttachCommand, RejoinCommand, SessionCommand } from '../contract.ts';
import { addresseesOf } from './addressees.ts';
import type { ChannelNote } from './channel-feed.ts';
import { Client } from './client.ts';
import { refusesUnconsumed } from './congestion.ts';
import { deadLetterOf, denyDeadLetter } from './dead-letters.ts';
import type { Environment } from './environment.ts';
import type { HistoryRecord } from './history.ts';
import { inSteps } from './in-steps.ts';
import { manage } from './management.ts';
import { Primary } from './primary.ts';
import { listTopology, reviewVirtualHost } from './reports.ts';
import { type Retired, Retirement } from './retirement.ts';
import type { Role } from './role.ts';
import { type Add, type Elsewhere, Routing } from './routing.ts';
import { Secondary, type SecondaryRecord } from './secondary.ts';
import { NO_SESSION, Session, type SessionNote, unlessFailed } from './session.ts';
import { Sources, type SourcesRecord } from './sources.ts';
import type { PeerCommand } from './sync.ts';
import { type ReviveCommand, revive } from './undo.ts';
import type { AmqpQueue, DeadLetterSource, Reconfiguring, VirtualHost } from './virtual-host.ts';

type RoleRecord = HistoryRecord | SecondaryRecord;
/** `started` tells the restart of a standalone node from that of the coordinator alone. */
export type AmqpRecord =
  | SourcesRecord
  | Reconfiguring
  | Retired
  | (RoleRecord & { readonly vhost: string })
  | { readonly type: 'started'; readonly at: number };
type Command = AttachCommand | RejoinCommand | SessionCommand | PeerCommand | AmqpQuery | ReviveCommand;
type Respond = (result: Result<unknown>) => void;

/** After a failover or the loss of a link, connections have this long to reclaim their exclusive and auto-delete queues. */
const RECLAIM_MS = 10_000;
const RECLAIM_POLL_MS = 250;

export class AmqpExtension implements QueueExtension<AmqpRecord, Command> {
  /** A secondary gets its selections with the primary's syncs, and cannot ask for one. */
  readonly selector: Selector = {
    select: () => Number.POSITIVE_INFINITY,
    demanded: () => {
      for (const role of this.#roles.values()) if (role instanceof Secondary) role.wakePrimaryIfNeeded();
    },
  };
  readonly #init: ExtensionHost['init'];
  readonly #environment: Environment;
  readonly #roles = new Map<string, Role>();
  readonly #primaries = new Set<Primary>();
  readonly #retirement: Retirement;
  /** By the name of the connection's actor, which includes its node. */
  readonly #sessions = new Map<string, Session>();
  /** The connections whose `attach` waits for the other coordinators or the topic, each with its latest command. */
  readonly #attaching = new Map<string, AttachCommand>();
  readonly #routings = new Map<string, Routing>();
  /** How many connections have lost their link, and may still return to their queues. */
  #returning = 0;
  #startedAt: number | null = null;
  #isLoaded = false;
  /** The name of the session to which the next notes belong. */
  #restoring = '';

  constructor(host: ExtensionHost) {
    this.#init = host.init;
    const { metadata } = this.#init;
    const serves = (vhost: string): boolean => this.#roles.has(vhost) || coordinatorOfScope(vhost) === host.log;
    this.#environment = {
      host,
      metadata,
      options: this.#init.amqp,
      sources: new Sources(host, metadata, this.#init.amqp, serves, () => {
        for (const role of this.#roles.values()) role.sourcesChanged();
        this.#advance();
        this.#retirement.schedule();
      }),
      security: this.#init.requests.security,
      mayIntercept: () => this.#init.requests.plugins?.mayIntercept === true,
    };
    this.#retirement = new Retirement(this.#environment, {
      roles: this.#roles,
      attached: () => [...this.#sessions.values()].map(({ client }) => client.vhost.name),
      drop: (vhost) => this.#drop(vhost),
    });
  }

  get marksRedeliveries(): boolean {
    return this.#roles.size > 0;
  }

  apply(record: AmqpRecord): void {
    if (record.type === 'sources') this.#environment.sources.apply(record);
    else if (record.type === 'started') this.#startedAt = record.at;
    else if (record.type === 'retired') this.#drop(record.vhost);
    else if (record.type === 'reconfiguring') this.#role(record.vhost).vhost.reconfiguring = record.topic;
    else this.#role(record.vhost).apply(record);
  }

  *snapshot(): Generator<AmqpRecord> {
    if (this.#startedAt !== null) yield { type: 'started', at: this.#startedAt };
    yield* this.#environment.sources.snapshot();
    for (const [vhost, role] of this.#roles) {
      for (const record of role.snapshot()) yield { ...(record as RoleRecord), vhost };
      if (role.vhost.reconfiguring !== null) yield { type: 'reconfiguring', vhost, topic: role.vhost.reconfiguring };
    }
  }

  loaded(): void {
    this.#isLoaded = true;
    if (this.#startedAt === null && this.#roles.size === 0) return;
    this.#recover();
    this.#retirement.schedule();
    this.#environment.sources.loaded();
    for (const primary of this.#primaries) primary.loaded();
    for (const { vhost, withheld } of this.#roles.values()) {
      withheld.loaded();
      vhost.resumeReconfiguring();
    }
    this.#advance();
  }

  *handOver(): Generator<SessionNote | ChannelNote> {
    for (const session of this.#sessions.values()) yield* session.handOver();
  }

  takeOver(note: SessionNote | ChannelNote): void {
    if (note.op === 'session') {
      const address = this.#environment.host.arrivals.expect(note.address, (absent) => this.down(absent));
      this.#sessions.set(address.name, new Session(new Client(this.#role(note.vhost), address, note)));
      this.#restoring = address.name;
    }
    this.#sessions.get(this.#restoring)?.takeOver(note);
  }

  servesToTheEnd({ op }: Command): boolean {
    return op === 'rejoin';
  }

  keepsLeases(handle: QueueHandle): boolean {
    return this.#ownerOf(handle)[1] !== undefined;
  }

  topicsChanged(): void {
    this.#environment.sources.topicsChanged();
    this.#advance();
  }

  command(command: Command, from: Address, respond: Respond): void {
    switch (command.op) {
      case 'list':
        listTopology(this.#roles.get(command.vhost) as Primary | undefined, command, respond);
        break;
      case 'attach':
        this.#attachWhenReady(command, from, respond);
        break;
      case 'rejoin':
        this.#rejoin(command, from, respond);
        break;
      case 'manage':
        if (this.#startedAt === null && command.action.action !== 'report') this.#logStart();
        manage(this.#role(command.vhost), command, from, respond);
        break;
      case 'revive':
        revive(this.#role(command.vhost) as Primary, command, respond);
        break;
      case 'detach':
        this.#detach(from, respond);
        break;
      case 'sync': {
        const answer = this.#retirement.answerIfRetired(command);
        if (answer === undefined) (this.#role(command.vhost) as Secondary).sync(command, respond);
        else respond(ok(answer));
        break;
      }
      case 'retire':
        this.#retirement.retire(command, respond);
        break;
      case 'inspect':
        (this.#role(command.vhost) as Secondary).inspect(command, respond);
        break;
      case 'expect':
        (this.#role(command.vhost) as Secondary).expectConsumer(command.queue);
        break;
      case 'wake':
        (this.#role(command.vhost) as Primary).wake(command);
        break;
      case 'abandon':
        (this.#role(command.vhost) as Primary).deleteAbandoned(command.queue, respond);
        break;
      default: {
        const session = this.#sessions.get(from.name);
        if (session === undefined) respond(NO_SESSION);
        else session.handle(command, respond);
      }
    }
  }

  down(address: Address, _hasMoved = false, isUnreachable = false): void {
    const session = this.#sessions.get(address.name);
    if (session === undefined) {
      for (const primary of this.#primaries) primary.down(address);
      return;
    }
    const { role, vhost, connection } = session.client;
    this.#sessions.delete(address.name);
    if (isUnreachable) {
      this.#awaitReturn(session);
      return;
    }
    session.close(true);
    if (role instanceof Primary) inSteps(this.#environment.host, this.#deleteOwned(vhost, connection));
  }

  /** A connection outlives a broken link between two nodes, and attaches again without its client noticing. */
  #awaitReturn(session: Session): void {
    const { host, metadata } = this.#environment;
    const { role, vhost, connection, address } = session.client;
    const autoDeleted = session.consumed.filter(({ definition }) => definition.autoDelete);
    session.close(false);
    if (autoDeleted.length === 0 && !(role instanceof Primary && vhost.owned.has(connection))) return;
    const deadline = host.context.monotonic() + RECLAIM_MS;
    this.#returning++;
    const check = (): void => {
      const isBack = this.#sessions.get(address.name)?.client.connection === connection;
      const mayReturn = host.context.monotonic() < deadline && metadata.cluster.nodes.get(address.node)?.alive === true;
      if (!isBack && (mayReturn || this.#attaching.has(connection))) return void host.after(RECLAIM_POLL_MS, check);
      this.#returning--;
      for (const queue of autoDeleted) vhost.deleteIfUnused(queue);
      if (!isBack && role instanceof Primary) inSteps(host, this.#deleteOwned(vhost, connection));
    };
    check();
  }

  *#deleteOwned(vhost: VirtualHost, connection: string): Generator<void> {
    for (const queue of [...(vhost.owned.get(connection) ?? [])])
      if (vhost.owned.get(connection)?.has(queue)) yield vhost.deleteQueue(queue);
  }

  route(message: StoredMessage, add: Add): Elsewhere {
    const { sources } = this.#environment;
    const tag = sources.tagOf(message.topic);
    if (tag === undefined) return undefined;
    const source = sources.get(tag);
    if (!this.#routings.has(source.vhost)) this.#role(source.vhost);
    return (this.#routings.get(source.vhost) as Routing).route(message, tag, source, add);
  }

  addressees(message: StoredMessage): Iterable<Addressee> {
    const { sources } = this.#environment;
    const tag = sources.tagOf(message.topic);
    return tag === undefined ? [] : addresseesOf(this.#role(sources.get(tag).vhost), sources.get(tag), message);
  }

  routed(): void {
    for (const routing of this.#routings.values()) routing.finish();
    this.#advance();
  }

  /** See congestion.ts. In a mapped topic, only streams are left out, because other protocols write there too. */
  hasOwnLimit(handle: QueueHandle, { settings }: Topic): boolean {
    if (!refusesUnconsumed(settings)) return false;
    return settings.amqpExchange === VHOST_TOPIC_MARK || this.#ownerOf(handle)[1]?.isStream === true;
  }

  topicOf({ ref }: QueueHandle): string {
    return this.#environment.host.init.amqp.topicOf((ref as { scope: string }).scope)[0];
  }

  isProtected(handle: QueueHandle): boolean {
    return this.#ownerOf(handle)[1]?.args['x-protected'] === true;
  }

  denyDeadLetter(handle: QueueHandle, message: StoredMessage): Fault | null {
    return denyDeadLetter(...this.#sourceOf(handle), message);
  }

  deadLetterUser(handle: QueueHandle): Principal | undefined {
    return this.#sourceOf(handle)[1].runAs;
  }

  review(review: Review): void {
    for (const { vhost } of this.#primaries) reviewVirtualHost(review, vhost, this.#environment.sources);
    for (const { held, withheld } of this.#roles.values()) {
      held?.review(review);
      withheld.review(review);
    }
  }

  relocating(message: StoredMessage): StoredMessage {
    const { sources, host } = this.#environment;
    return sources.tagOf(message.topic) === undefined ? message : withHistoryMarked(message, host.topics);
  }

  deadLetter(handle: QueueHandle, letter: DeadLetter): NewMessage | null {
    return deadLetterOf(...this.#sourceOf(handle), letter);
  }

  #sourceOf(handle: QueueHandle): [Role, DeadLetterSource] {
    const [role, queue] = this.#ownerOf(handle);
    return [role, handle.remains ? (handle.remains as DeadLetterSource) : role.vhost.deadLetterSourceOf(queue)];
  }

  /** The queue is undefined if it is deleted, and for the internal ones, which have no dead letters. */
  #ownerOf({ ref, id }: QueueHandle): [Role, AmqpQueue] {
    const role = this.#role((ref as { scope: string }).scope);
    return [role, role.vhost.queuesById.get(id) as AmqpQueue];
  }

  #attachWhenReady(command: AttachCommand, from: Address, respond: Respond): void {
    const { host, sources } = this.#environment;
    const end = (): void => {
      if (this.#attaching.get(command.connection) === command) this.#attaching.delete(command.connection);
    };
    // A first attach has nothing to reclaim. The connection gives up after this time.
    if (command.epoch > 0) this.#attaching.set(command.connection, command);
    const timer = command.epoch > 0 ? host.after(RESPONSE_MS_MAX, end) : undefined;
    const answer: Respond = (result) => {
      timer?.cancel();
      end();
      respond(result);
    };
    const attach = unlessFailed(answer, () => this.#attach(command, from, answer));
    this.#role(command.vhost).whenReady(unlessFailed(answer, () => sources.whenRoomy(command.vhost, attach)));
  }

  #attach(command: AttachCommand, from: Address, respond: Respond): void {
    const earlier = this.#sessions.get(from.name);
    const role = this.#role(command.vhost);
    if (earlier?.client.connection === command.connection) earlier.close(false);
    else if (earlier !== undefined) this.down(from);
    if (this.#startedAt === null) this.#logStart();
    const session = new Session(new Client(role, from, command));
    this.#sessions.set(from.name, session);
    this.#environment.host.arrivals.forget(from);
    this.#environment.host.context.watch(from);
    respond(ok(role instanceof Primary ? { secondaries: role.secondaries } : {}));
    session.resume(command);
  }

  #rejoin(command: RejoinCommand, from: Address, respond: Respond): void {
    const session = this.#sessions.get(from.name);
    const hasSession = session?.isAwaiting(command) === true;
    respond(ok({ hasSession }));
    if (!hasSession) return;
    this.#environment.host.arrivals.forget(from);
    session.rejoined();
  }

  #detach(from: Address, respond: Respond): void {
    const role = this.#sessions.get(from.name)?.client.role;
    const done = (): void => respond(ok({}));
    if (role === undefined) this.#environment.host.whenCommitted(done);
    else {
      this.down(from);
      role.whenSettled(unlessFailed(respond, done));
    }
  }

  #advance(): void {
    for (const role of this.#roles.values()) role.advance();
  }

  /** Waits for a barrier, because confirmed messages may still have to pass through a transient exchange. */
  #recover(): void {
    const { host } = this.#environment;
    host.barrier((failure) => {
      if (failure !== null) return void host.after(1_000, () => this.#recover());
      const hasRestarted = !this.#init.metadata.clustered && this.#startedAt !== this.#init.startedAt;
      if (hasRestarted) this.#deleteTransient();
      for (const { vhost } of this.#roles.values())
        for (const queue of vhost.queuesById.values()) {
          const expiresMs = queue.args['x-expires'];
          if (expiresMs !== undefined) vhost.touch(queue, Math.max(expiresMs, RECLAIM_MS));
        }
      host.after(RECLAIM_MS, () => this.#endReclaim(new Set(this.#attaching.keys())));
    });
  }

  /** @param waiting the connections that have asked in time. After a failover, an attach may wait long for the secondaries. */
  #endReclaim(waiting: ReadonlySet<string>): void {
    const { host } = this.#environment;
    if (this.#returning > 0 || [...waiting].some((connection) => this.#attaching.has(connection)))
      host.after(RECLAIM_POLL_MS, () => this.#endReclaim(waiting));
    else inSteps(host, this.#deleteUnclaimed());
  }

  #deleteTransient(): void {
    for (const { vhost } of this.#primaries) {
      for (const queue of vhost.queues.values()) if (!queue.definition.durable) vhost.deleteQueue(queue);
      for (const exchange of vhost.exchanges.values()) if (!exchange.definition.durable) vhost.deleteExchange(exchange);
    }
    this.#logStart();
  }

  *#deleteUnclaimed(): Generator<void> {
    const connections = new Set([...this.#sessions.values()].map(({ client }) => client.connection));
    const unclaimed = [...this.#primaries].map(
      ({ vhost }) => [vhost, [...vhost.owned.keys()].filter((owner) => !connections.has(owner))] as const,
    );
    for (const [vhost, owners] of unclaimed) for (const owner of owners) yield* this.#deleteOwned(vhost, owner);
    for (const { vhost } of this.#roles.values())
      for (const queue of vhost.queuesById.values()) if (!queue.definition.durable) yield vhost.deleteIfUnused(queue);
  }

  #logStart(): void {
    this.#environment.host.propose({ type: 'started', at: this.#init.startedAt } satisfies AmqpRecord);
  }

  #role(vhost: string): Role {
    const known = this.#roles.get(vhost);
    if (known !== undefined) return known;
    const isPrimary = coordinatorOfScope(vhost) === this.#environment.host.log;
    const role = new (isPrimary ? Primary : Secondary)(this.#environment, vhost);
    this.#roles.set(vhost, role);
    this.#routings.set(vhost, new Routing(role));
    if (role instanceof Primary) this.#primaries.add(role);
    if (this.#isLoaded) this.#retirement.schedule();
    return role;
  }

  #drop(vhost: string): void {
    const role = this.#roles.get(vhost);
    this.#roles.delete(vhost);
    this.#routings.delete(vhost);
    this.#primaries.delete(role as Primary);
    this.#environment.sources.forget(vhost);
    role?.dispose();
  }
}
