/** Connects sessions to connections: clean start, resumption, takeover, disconnection and expiry (section 4.1). */
import type { Address } from '../../../runtime/actor.ts';
import { type Fault, fault, ok } from '../../../src/model/faults.ts';
import { isSystemName, OPTION, parseFilter } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope, QUEUE_PARTITIONS } from '../../../src/model/queue.ts';
import { NEVER_EXPIRES } from '../../../src/protocols/mqtt/packets.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { NO_IDS } from '../../../src/routing/matcher.ts';
import type { ConnectCommand, Connected, WillAction } from '../contract.ts';
import { authorizePublish } from '../rights.ts';
import { Deadlines } from './deadlines.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import { FlappingDetector } from './flapping.ts';
import type { GroupCommand } from './groups.ts';
import type { Handover } from './handover.ts';
import { Outbox } from './outbox.ts';
import type { Link, Session, SessionStore } from './session.ts';
import { SessionFeed } from './session-feed.ts';
import { SharedFeed } from './shared-feed.ts';
import type { Sources } from './sources.ts';
import type { Wills } from './wills.ts';

const LINK_BYTES = 1_200;

/** Null while the session is connected, or if it never expires. */
export const expiresAt = ({ offlineAt, expiry }: Session): number | null =>
  offlineAt === 0 || expiry === NEVER_EXPIRES ? null : offlineAt + expiry * 1_000;

export class Lifecycle {
  /** By the name of the connection actor. */
  readonly connected = new Map<string, Session>();
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #wills: Wills;
  readonly #handover: Handover;
  readonly #flapping: FlappingDetector;
  readonly #expiries: Deadlines<Session>;

  constructor(environment: Environment, sources: Sources, store: SessionStore, wills: Wills, handover: Handover) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#wills = wills;
    this.#handover = handover;
    this.#flapping = new FlappingDetector(environment.options);
    this.#expiries = new Deadlines(environment.host, (session) => this.#end(session));
  }

  /** Connections close when their coordinator stops, so every recovered session is offline. */
  loaded(): void {
    for (const session of this.#store.sessions.values()) {
      this.#store.recoverQueue(session);
      if (session.offlineAt === 0) this.#goOffline(session, session.expiry);
      else this.#scheduleExpiry(session);
    }
  }

  connect(command: ConnectCommand, from: Address, respond: Respond<Connected>): void {
    this.#sources.whenReady((unready) => {
      const failure = unready ?? this.#check(command);
      if (failure === null) this.#attach(command, from, respond);
      else respond(refusal(failure));
    });
  }

  disconnect(session: Session, will: WillAction, expiry = session.expiry): void {
    const { outbox } = session.link as Link;
    outbox.close();
    session.link = null;
    this.connected.delete(outbox.address.name);
    this.#environment.host.charge(-LINK_BYTES);
    this.#wills.disconnected(session.client, will, expiry);
    this.#goOffline(session, expiry);
  }

  /** Ends a session for an operator. Returns false if there is none. */
  delete(clientId: string): boolean {
    const session = this.#store.sessions.get(clientId);
    if (session?.link) {
      const { outbox } = session.link;
      outbox.push({
        type: 'mqttClose',
        reason: REASON.administrativeAction,
        text: 'an operator has deleted the session',
      });
      this.disconnect(session, 'publish', 0);
    } else if (session !== undefined) {
      this.#wills.sessionDeleted(clientId);
      this.#end(session);
    }
    return session !== undefined;
  }

  #check({ clientId, principal, will }: ConnectCommand): Fault | null {
    const { host, options, security, now } = this.#environment;
    const { sessions } = this.#store;
    if (!sessions.has(clientId)) {
      if (host.full) return fault('QUEUE_FULL', 'no memory is left for another session');
      if (sessions.size >= options.sessionsMax / QUEUE_PARTITIONS)
        return fault('QUEUE_FULL', `mqtt.sessionsMax, ${options.sessionsMax}, is reached`);
      const budget = {
        size: options.sessionsMax / QUEUE_PARTITIONS,
        unit: 'MQTT sessions on this coordinator',
        code: 'QUEUE_FULL',
      } as const;
      const exceeded = this.#store.byUser.check(security.allowance(principal), 1, budget) ?? host.checkShare(principal);
      if (exceeded !== null) return exceeded;
    }
    // Bridges have a will under $SYS by default. Like every will, it is checked when it is due.
    const needsRight = will !== null && options.onDenied === 'refuse' && !isSystemName(will.topic);
    const denial = needsRight ? authorizePublish(security, principal, will.topic, this.#sources.mappings) : null;
    return denial ?? this.#flapping.connecting(clientId, now);
  }

  #attach(command: ConnectCommand, from: Address, respond: Respond<Connected>): void {
    const { clientId, sessionExpiry: expiry } = command;
    const resumed = this.#takeOver(command, from);
    const session =
      resumed ??
      this.#store.create(clientId, expiry > 0, this.#environment.security.allowance(command.principal)?.user);
    this.#expiries.delete(session, expiresAt(session) ?? 0);
    this.#store.change(session, { type: 'session', expiry, offlineAt: 0, ...(session.user && { user: session.user }) });
    this.#wills.connected(command, resumed !== undefined);
    const link = this.#link(session, command, from);
    const { mappings } = this.#sources;
    const hasNoLocal = this.#store.matcher.table.of(session).some(({ options }) => (options & OPTION.noLocal) !== 0);
    const unsettled = this.#handover.unsettled(clientId, this.#sources.topics);
    const { persistent } = session;
    // No packet may precede the CONNACK [MQTT-3.2.0-1].
    link.outbox.requireCommit();
    link.outbox.afterOutput(() =>
      respond(
        ok({ sessionPresent: resumed !== undefined, persistent, hasNoLocal, mappings, unsettled, takesChanges: true }),
      ),
    );
    if (session.queue !== null) link.feed.consume(session.queue);
    for (const group of session.groups?.keys() ?? [])
      if (parseFilter(group)?.kind === 'shared') SharedFeed.start(this.#environment, session, link, group);
    link.outbox.flush();
  }

  #link(session: Session, command: ConnectCommand, from: Address): Link {
    const { matcher } = this.#store;
    const outbox = new Outbox(this.#environment, from, command, this.#store.inflightOf(session));
    const feed = new SessionFeed(this.#environment, this.#sources, outbox, {
      idsOf: ({ levels }) => matcher.match(levels).find(({ subscriber }) => subscriber === session)?.ids ?? NO_IDS,
      delivered: (count) => this.#store.delivered(session, count),
    });
    outbox.feeds = [feed];
    session.link = { outbox, feed };
    this.connected.set(from.name, session);
    this.#environment.host.watch(from);
    this.#environment.host.charge(LINK_BYTES);
    return session.link;
  }

  /** Closes the client's current connection [MQTT-3.1.4-3]. Returns its session if that is to be resumed. */
  #takeOver({ clientId, cleanStart }: ConnectCommand, from: Address): Session | undefined {
    const { now } = this.#environment;
    const current = this.#store.sessions.get(clientId);
    if (current?.link) {
      const { outbox } = current.link;
      const isRetry = outbox.address.name === from.name;
      if (!isRetry)
        outbox.afterOutput(() =>
          outbox.push({
            type: 'mqttClose',
            reason: REASON.sessionTakenOver,
            text: 'another connection has this client id',
          }),
        );
      if (!isRetry) this.#handover.hold(outbox.address.name, clientId);
      this.disconnect(current, isRetry ? 'discard' : 'publish');
    }
    const session = this.#store.sessions.get(clientId);
    if (session === undefined || (!cleanStart && (expiresAt(session) ?? Number.POSITIVE_INFINITY) > now))
      return session;
    this.#end(session);
    return undefined;
  }

  #goOffline(session: Session, expiry: number): void {
    if (expiry === 0) this.#end(session);
    else {
      this.#store.change(session, { type: 'session', expiry, offlineAt: this.#environment.now });
      if (session.queue?.ready === 0 && session.inflight === null) this.#store.deleteQueue(session);
      this.#scheduleExpiry(session);
    }
  }

  #scheduleExpiry(session: Session): void {
    const at = expiresAt(session);
    if (at !== null) this.#expiries.add(session, at);
  }

  #end(session: Session): void {
    const { client } = session;
    this.#expiries.delete(session, expiresAt(session) ?? 0);
    for (const group of session.groups?.keys() ?? [])
      this.#environment.ask(coordinatorOfScope(group), { op: 'leave', group, client } satisfies GroupCommand);
    this.#store.change(session, { type: 'sessionEnded' });
    this.#store.deleteQueue(session);
  }
}
