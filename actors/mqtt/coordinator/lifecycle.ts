/** Connects sessions to connections: clean start, resumption, takeover, disconnection and expiry (section 4.1). */

import type { Address } from '../../../runtime/actor.ts';
import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import { type Fault, fault, ok } from '../../../src/model/faults.ts';
import type { DisconnectReason } from '../../../src/model/mqtt/events.ts';
import { isSystemName, OPTION, parseFilter } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope, QUEUE_PARTITIONS } from '../../../src/model/queues/queue.ts';
import { NEVER_EXPIRES } from '../../../src/protocols/mqtt/packets.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import type { ConnectCommand, Connected, ResumeCommand, Resumed, WillAction } from '../contract.ts';
import { authorizeConnect, authorizePublish, lagsBehind } from '../rights.ts';
import { readerOf } from './app-isolation.ts';
import { Deadlines } from './deadlines.ts';
import { type Environment, type Respond, refusal } from './environment.ts';
import { FlappingDetector } from './flapping.ts';
import type { GroupCommand } from './groups.ts';
import type { Handover } from './handover.ts';
import { type ClientLimits, PacketSender, type PacketSenderNote } from './packet-sender.ts';
import type { Presence } from './presence.ts';
import type { Link, Peer, Session, SessionStore } from './session.ts';
import { SessionFeed } from './session-feed.ts';
import { SharedFeed, type SharedNote } from './shared-feed.ts';
import type { Sources } from './sources.ts';
import { inNotes, type Unsent } from './volatile-queue.ts';
import { FAILOVER_GRACE_MS, type Wills } from './wills.ts';

/** What restores a session's link after a planned move. */
export interface LinkNote {
  readonly client: string;
  /** The packet sender's state. The name is stored in the notes of a planned move. */
  readonly outbox: PacketSenderNote;
  readonly repeatsBelow: number;
  readonly shared: readonly SharedNote[];
}

/** Follows the client's {@link LinkNote}. */
export interface UnsentNote {
  readonly client: string;
  readonly unsent: readonly Unsent[];
}

const LINK_BYTES = 2_000;

/** Null while the session is connected, or if it never expires. */
export const expiresAt = ({ offlineAt, expiry }: Session): number | null =>
  offlineAt === 0 || expiry === NEVER_EXPIRES ? null : offlineAt + expiry * 1_000;

const NO_SPACE_TO_RESUME: Fault = {
  ...fault('DISK_FULL', 'the session cannot resume while earlier messages wait for disk space'),
  retryable: false,
};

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
  readonly #presence: Presence;
  /** The sessions that have lost their connection to a failure, and when. They are reported after a grace period. */
  readonly #orphans = new Map<Session, number>();
  readonly #graceEnds: Deadlines<Session>;
  /**
   * The sessions that were connected when the previous coordinator failed, and are offline. Their clients may have the
   * messages before this position, although the packet ids were not logged. A connection takes the position over, and
   * returns it when it ends, because it may not have repeated all those messages.
   */
  readonly #interrupted = new Map<Session, number>();

  constructor(
    environment: Environment,
    sources: Sources,
    store: SessionStore,
    wills: Wills,
    handover: Handover,
    presence: Presence,
  ) {
    this.#presence = presence;
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#wills = wills;
    this.#handover = handover;
    this.#flapping = new FlappingDetector(environment.host);
    this.#graceEnds = new Deadlines(environment.host, (session) => this.#giveUp(session));
    this.#expiries = new Deadlines(environment.host, (session) => {
      environment.totals.expired++;
      this.#end(session);
    });
  }

  /** In a cluster, the connections of recovered sessions get as long to return as their wills wait. */
  loaded(): void {
    for (const session of this.#store.sessions.values()) {
      this.#store.recoverQueue(session);
      this.#store.recoverIds(session);
      if (session.offlineAt === 0) this.#interrupted.set(session, Number.POSITIVE_INFINITY);
      if (session.offlineAt !== 0) this.#scheduleExpiry(session);
      else if (session.peer !== null && this.#environment.metadata.clustered) this.#addOrphan(session);
      else this.#giveUp(session);
    }
    if (this.#interrupted.size > 0)
      this.#environment.host.barrier(() => {
        for (const session of this.#interrupted.keys())
          this.#interrupted.set(session, session.queue?.nextPosition ?? 0);
      });
  }

  *handOver(): Generator<LinkNote | UnsentNote> {
    for (const { client, link } of this.connected.values()) {
      const { packetSender, feed } = link as Link;
      const shared = packetSender.feeds.filter((one) => one instanceof SharedFeed).map((one) => one.handOver());
      yield { client, outbox: packetSender.handOver(), repeatsBelow: feed.repeatsBelow, shared };
      for (const unsent of inNotes(feed.handOver())) yield { client, unsent };
    }
  }

  takeOver({ client, outbox: packetSender, repeatsBelow, shared }: LinkNote, from: Address): void {
    const session = this.#store.sessions.get(client) as Session;
    this.#removeOrphan(session);
    this.#wills.resumed(client);
    const link = this.#link(session, packetSender, from);
    const { borrowed } = link.packetSender;
    this.#expectRepeats(session, link, repeatsBelow);
    for (const note of shared) SharedFeed.takeOver(this.#environment, session, link, note);
    for (const packetId of packetSender.borrowed) if (!borrowed.has(packetId)) borrowed.add(packetId, link.feed, -1);
    this.#startFeeds(session, link);
  }

  connect(command: ConnectCommand, from: Address, respond: Respond<Connected>): void {
    this.#sources.whenReady((unready) => {
      const { security } = this.#environment;
      const denial = lagsBehind(security, command.rightsVersion) ? null : authorizeConnect(security, command);
      const failure = unready ?? denial ?? this.#check(command);
      if (failure === null) this.#attach(command, from, respond);
      else respond(refusal(failure));
    });
  }

  /**
   * Waits for the pending moves, because the connection's next message must not overtake its QoS 2 messages. If a full
   * disk may hold those up, the client has to connect again: a new connection consumes while its publishes wait.
   */
  resume(command: ResumeCommand, from: Address, respond: Respond<Resumed>): void {
    const { host } = this.#environment;
    // The sources wait for routing, which must therefore not wait for this connection any longer.
    host.arrivals.forget(from);
    this.#sources.whenReady((unready) => {
      if (unready !== null) respond(refusal(unready));
      else
        host.mover.whenMovedOrRefused((refused) => {
          const { topics, retainedTopic } = this.#sources;
          if (refused.some((topic) => topic !== retainedTopic && topics.includes(topic)))
            respond(refusal(NO_SPACE_TO_RESUME));
          else this.#resume(command, from, respond);
        });
    });
  }

  disconnect(session: Session, will: WillAction, reason: DisconnectReason, expiry = session.expiry): void {
    this.#unlink(session);
    this.#reportDisconnected(session, reason);
    this.#wills.disconnected(session.client, will, expiry);
    this.#goOffline(session, expiry, this.#environment.now);
  }

  /** The event waits as the will does, because the sessions of its subscribers may be moving off the same failed node. */
  connectionLost(session: Session): void {
    if (!this.#environment.metadata.clustered) {
      this.disconnect(session, 'postpone', 'node_down');
      return;
    }
    this.#unlink(session);
    this.#wills.disconnected(session.client, 'postpone', session.expiry);
    this.#addOrphan(session);
  }

  /** Ends a session for an operator. Returns false if there is none. */
  delete(clientId: string): boolean {
    const session = this.#store.sessions.get(clientId);
    if (session?.link) {
      const { packetSender } = session.link;
      packetSender.push({
        type: 'mqttClose',
        reason: REASON.administrativeAction,
        text: 'an operator has deleted the session',
      });
      this.disconnect(session, 'publish', 'kicked', 0);
    } else if (session !== undefined) {
      if (this.#removeOrphan(session)) this.#reportDisconnected(session, 'kicked');
      this.#wills.sessionDeleted(clientId);
      this.#end(session);
    }
    return session !== undefined;
  }

  #resume(
    { connect, id, hasWill, lastPacketId, acks, history }: ResumeCommand,
    from: Address,
    respond: Respond<Resumed>,
  ): void {
    const session = this.#store.sessions.get(connect.clientId);
    if (session?.peer?.id === id && session.link?.packetSender.agreesWith(history)) {
      respond(ok({ mappings: this.#sources.confirmedMappings }));
      session.link.packetSender.proceed(history, acks);
      return;
    }
    if (session?.peer?.id !== id || (hasWill && !this.#wills.resumed(connect.clientId))) {
      const outcome = (session?.peer?.id ?? id) === id ? 'ended' : 'takenOver';
      this.#environment.host.whenCommitted(() => respond(ok(outcome)));
      return;
    }
    if (session.link !== null) this.#unlink(session);
    this.#removeOrphan(session);
    // Only the present leader can commit this record.
    this.#goOnline(session, session.expiry, session.reader, session.peer);
    const inflight = this.#store.inflightOf(session);
    inflight.lastId ||= lastPacketId;
    const link = this.#link(session, connect, from);
    this.#expectRepeats(session, link);
    link.packetSender.expectStrays(history);
    this.#start(session, link, () => respond(ok({ mappings: this.#sources.confirmedMappings })));
    link.packetSender.progress(acks, 0);
  }

  /** Unless the position is known, the failed coordinator may have sent any message that is in the log by now. */
  #expectRepeats(session: Session, { feed }: Link, below = Number.POSITIVE_INFINITY): void {
    feed.repeatsBelow = below;
    if (Number.isFinite(below)) return;
    this.#environment.host.barrier(() => {
      feed.repeatsBelow = session.queue?.nextPosition ?? 0;
    });
  }

  #addOrphan(session: Session): void {
    const { now } = this.#environment;
    this.#orphans.set(session, now);
    this.#graceEnds.set(session, now + FAILOVER_GRACE_MS);
  }

  #removeOrphan(session: Session): boolean {
    this.#graceEnds.delete(session);
    return this.#orphans.delete(session);
  }

  #giveUp(session: Session): void {
    const since = this.#orphans.get(session) ?? this.#environment.now;
    this.#removeOrphan(session);
    if (session.peer !== null) this.#reportDisconnected(session, 'node_down');
    this.#goOffline(session, session.expiry, since);
  }

  #reportDisconnected(session: Session, reason: DisconnectReason): void {
    this.#presence.reportDrops(session);
    this.#presence.emit(session, { type: 'mqttDisconnected', reason });
  }

  #check({ clientId, principal, will }: ConnectCommand): Fault | null {
    const { host, options, security } = this.#environment;
    const { sessions } = this.#store;
    if (!sessions.has(clientId)) {
      if (host.budget.full) this.#flapping.trim();
      if (host.budget.full) return host.refusal('another session');
      if (sessions.size >= options.sessionsMax / QUEUE_PARTITIONS)
        return fault('QUEUE_FULL', `mqtt.sessionsMax, ${options.sessionsMax}, is reached`);
      const size = options.sessionsMax / QUEUE_PARTITIONS;
      const budget = { name: 'mqttSessions', size, used: sessions.size } as const;
      const exceeded = this.#store.byUser.check(security.allowance(principal), 1, budget) ?? host.checkShare(principal);
      if (exceeded !== null) return exceeded;
    }
    if (will !== null && !this.#wills.hasRoomFor(clientId, will)) return host.refusal('the will');
    // Bridges have a will under $SYS by default. Like every will, it is checked when it is due.
    const needsRight = will !== null && options.onDenied === 'refuse' && !isSystemName(will.topic);
    const denial = needsRight ? authorizePublish(security, principal, will.topic, this.#sources.mappings) : null;
    return (
      denial ??
      (will && this.#wills.appRefusal(will)) ??
      this.#flapping.connecting(clientId, host.context.time.steadyNow())
    );
  }

  #attach(command: ConnectCommand, from: Address, respond: Respond<Connected>): void {
    const { host, security, totals, now } = this.#environment;
    const { clientId, sessionExpiry: expiry, principal, version, cleanStart, keepAlive } = command;
    const resumed = this.#takeOver(command, from);
    const isResumable = this.#environment.metadata.clustered;
    const session =
      resumed ?? this.#store.create(clientId, expiry > 0 || isResumable, security.allowance(principal)?.user);
    const id = isResumable ? Math.floor(host.context.random.next() * Number.MAX_SAFE_INTEGER) : 0;
    const username = security.enabled ? principal.user : (command.username ?? '');
    this.#expiries.delete(session);
    this.#goOnline(session, expiry, expiry > 0 ? readerOf(this.#environment, principal) : undefined, {
      id,
      node: from.node,
      address: principal.address,
      username,
      version,
      connectedAt: now,
    });
    this.#wills.connected(command, resumed !== undefined);
    const connected: Connected = {
      sessionPresent: resumed !== undefined,
      persistent: expiry > 0 || resumed !== undefined,
      hasNoLocal: this.#store.matcher.table.of(session).some(({ options }) => (options & OPTION.noLocal) !== 0),
      mappings: this.#sources.confirmedMappings,
      unsettled: this.#handover.unsettled(clientId, this.#sources.topics),
      takesChanges: true,
      ...(isResumable && { resumeId: id }),
    };
    totals.connections++;
    this.#presence.emit(session, { type: 'mqttConnected', cleanStart, keepAlive, sessionExpiry: expiry });
    const repeatsBelow = this.#interrupted.get(session);
    const link = this.#link(session, command, from);
    link.packetSender.hasFailedOver = repeatsBelow !== undefined;
    this.#expectRepeats(session, link, repeatsBelow ?? 0);
    this.#start(session, link, () => respond(ok(connected)));
    link.packetSender.flush();
  }

  /** No packet may precede the response, and with it the CONNACK [MQTT-3.2.0-1]. */
  #start(session: Session, link: Link, respond: () => void): void {
    if (this.#sources.hasInterval) this.#store.expectUnsynced(session, this.#store.matcher.table.of(session));
    link.packetSender.requireCommit();
    link.packetSender.afterOutput(respond);
    this.#startFeeds(session, link);
  }

  #startFeeds(session: Session, link: Link): void {
    if (session.queue !== null) link.feed.consume(session.queue);
    for (const group of session.groups?.keys() ?? [])
      if (parseFilter(group)?.kind === 'shared') SharedFeed.start(this.#environment, session, link, group);
  }

  #unlink(session: Session): void {
    const { packetSender, feed } = session.link as Link;
    if (feed.repeatsBelow > 0) this.#interrupted.set(session, feed.repeatsBelow);
    packetSender.close();
    this.#store.holdSent(session);
    session.link = null;
    this.connected.delete(packetSender.address.name);
    this.#environment.host.charge(-LINK_BYTES);
  }

  #goOnline(session: Session, expiry: number, reader: Session['reader'], peer: Peer): void {
    const { user } = session;
    this.#store.change(session, {
      type: 'session',
      expiry,
      offlineAt: 0,
      peer,
      ...(user && { user }),
      ...(reader && { reader }),
    });
  }

  #link(session: Session, command: ClientLimits, from: Address): Link {
    const { matcher } = this.#store;
    const packetSender = new PacketSender(
      this.#environment,
      from,
      command,
      this.#store.inflightOf(session),
      (reason, topic) => this.#presence.dropped(session, reason, topic),
    );
    const feed = new SessionFeed(this.#environment, this.#sources, packetSender, {
      idsOf: ({ levels }) => matcher.match(levels).find(({ subscriber }) => subscriber === session)?.ids ?? NO_IDS,
      delivered: (count) => this.#store.delivered(session, count),
      isSuperseded: (position, name) => this.#store.isSuperseded(session, position, name),
      skipped: () => {
        session.accountedSince = this.#environment.now;
      },
    });
    packetSender.feeds = [feed];
    this.#interrupted.delete(session);
    session.link = { packetSender, feed };
    this.connected.set(from.name, session);
    this.#environment.host.context.watch(from);
    this.#environment.host.charge(LINK_BYTES);
    return session.link;
  }

  /** Closes the client's current connection [MQTT-3.1.4-3]. Returns its session if that is to be resumed. */
  #takeOver({ clientId, cleanStart }: ConnectCommand, from: Address): Session | undefined {
    const { now } = this.#environment;
    const current = this.#store.sessions.get(clientId);
    if (current !== undefined && this.#orphans.has(current)) this.#giveUp(current);
    else if (current?.link) {
      const { packetSender } = current.link;
      const isRetry = packetSender.address.name === from.name;
      if (!isRetry)
        packetSender.afterOutput(() =>
          packetSender.push({
            type: 'mqttClose',
            reason: REASON.sessionTakenOver,
            text: 'another connection has this client id',
          }),
        );
      if (!isRetry)
        this.#handover.hold(packetSender.address.name, clientId, {
          session: current,
          principal: packetSender.principal,
        });
      this.disconnect(current, isRetry ? 'discard' : 'publish', cleanStart ? 'discarded' : 'takenover');
    }
    const session = this.#store.sessions.get(clientId);
    if (session === undefined || (!cleanStart && this.#deadlineOf(session) > now)) return session;
    this.#end(session);
    return undefined;
  }

  #goOffline(session: Session, expiry: number, offlineAt: number): void {
    this.#store.setPaced(session, false);
    if (expiry === 0) this.#end(session);
    else {
      this.#store.change(session, { type: 'session', expiry, offlineAt });
      if (session.queue?.ready === 0 && !session.queue.awaitsUndo && session.inflight === null)
        this.#store.deleteQueue(session);
      // The positions of its next queue start again.
      if (session.queue === null && Number.isFinite(this.#interrupted.get(session))) this.#interrupted.set(session, 0);
      this.#scheduleExpiry(session);
    }
  }

  #scheduleExpiry(session: Session): void {
    if (expiresAt(session) !== null) this.#expiries.set(session, this.#deadlineOf(session));
  }

  /** A forward step of the clock does not count towards the time that a session has been offline. */
  #deadlineOf(session: Session): number {
    const { time } = this.#environment.host.context;
    const { offlineAt, expiry } = session;
    return expiresAt(session) === null ? Number.POSITIVE_INFINITY : time.restated(offlineAt) + expiry * 1_000;
  }

  #end(session: Session): void {
    const { client } = session;
    this.#presence.reportDrops(session);
    this.#expiries.delete(session);
    this.#interrupted.delete(session);
    for (const group of session.groups?.keys() ?? [])
      this.#environment.ask(coordinatorOfScope(group), { op: 'leave', group, client } satisfies GroupCommand);
    this.#store.change(session, { type: 'sessionEnded' });
    this.#store.deleteQueue(session);
  }
}
