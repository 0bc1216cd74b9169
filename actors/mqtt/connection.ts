/**
 * The MQTT side of a push connection. It decodes and checks the client's packets, publishes its messages, and passes
 * everything else to the queue coordinator that owns the session, which also encodes the deliveries.
 */

import type { Address, Down, Message } from '../../runtime/actor.ts';
import { quoteShort } from '../../src/base/text.ts';
import { LOGIN_FRAME_BYTES_MAX, originOf, type Principal, type Security } from '../../src/model/access/access.ts';
import { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import { type Fault, fault, ok, type Result } from '../../src/model/faults.ts';
import type { NewMessage } from '../../src/model/message.ts';
import { CLUSTER_PROPERTY } from '../../src/model/mqtt/bridge.ts';
import type { DisconnectReason } from '../../src/model/mqtt/events.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { isSystemName, OPTION, parseFilter } from '../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../src/model/queues/queue.ts';
import { Decoder } from '../../src/protocols/mqtt/decoder.ts';
import { Encoder, explained } from '../../src/protocols/mqtt/encoder.ts';
import type { ClientPacket, Connect, Notice, Properties } from '../../src/protocols/mqtt/packets.ts';
import {
  connectReasonOf,
  disconnectReasonOf,
  isDenial,
  isFailure,
  MqttError,
  protocolError,
  REASON,
  reasonOf,
} from '../../src/protocols/mqtt/reasons.ts';
import { totalLength } from '../../src/records/payload.ts';
import type { Interruption, PushConnection, PushHandler } from '../connection/push-connection.ts';
import type { PublishReceiver } from '../connection/push-publishes.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { queueCoordinatorAddress } from '../queue-coordinator/contract.ts';
import type { SaslOutput } from '../requests/security.ts';
import { freshUuid } from '../uuid.ts';
import { ask, relay } from './asking.ts';
import { ClientPolicy } from './client-policy.ts';
import {
  ACK,
  type ConnectCommand,
  type Connected,
  type LinkCommand,
  type SessionPush,
  type SubscribeCommand,
  type WillAction,
} from './contract.ts';
import { credentialsOf, grantedExpiry, type Negotiated, negotiate } from './handshake.ts';
import { type Entry, Pipeline, type PipelineOwner } from './pipeline.ts';
import { Publisher } from './publisher.ts';
import { type Passed, RetainedGate, type RetainedLoad } from './retained-gate.ts';
import { assignedId, authorizeConnect, authorizeWaiting } from './rights.ts';
import { ScramLogin, type ScramStep } from './scram.ts';
import { type LinkOwner, SessionLink } from './session-link.ts';

type Step = { readonly type: 'mqttStep'; readonly run: () => void };

/** A CONNECT waits about five seconds for a coordinator that is starting or moving. */
const CONNECT_ATTEMPTS = 25;
const CONNECT_RETRY_MS = 200;
/** How long a replaced connection may take to work off the packets that it has received. */
const TAKEOVER_MS_MAX = 2_000;
/** Memory that the fixed cost of a connection already covers. */
const PREPAID_BYTES = 2_048;

interface Session {
  readonly policy: ClientPolicy;
  readonly publisher: Publisher;
  readonly link: SessionLink;
  /** How long a PINGRESP may wait for the responses before it: a quarter of the keep-alive. MQTT.js gives up at half. */
  readonly pingMs: number;
  readonly endsWithConnection: boolean;
  readonly isBridge: boolean;
}

export class MqttConnection implements PushHandler, PipelineOwner, LinkOwner {
  readonly #link: PushConnection;
  readonly #options: MqttOptions;
  readonly #security: Security;
  readonly #gate: RetainedGate;
  readonly #decoder: Decoder;
  readonly #encoder = new Encoder();
  readonly #pipeline = new Pipeline(this);
  /** Null until the CONNACK. */
  #session: Session | null = null;
  #scram: ScramLogin | null = null;
  /** Kept while the first SCRAM exchange lasts. */
  #negotiated: Negotiated | null = null;
  /** Ends the connection once the packets before it are answered. */
  #violation: MqttError | null = null;
  /** Set once another connection has the session. The text of the DISCONNECT. */
  #takeover: string | null = null;
  #hasPingTimer = false;
  #hasDelivered = false;
  #reason: DisconnectReason = 'tcp_closed';
  /** Created when the connection first needs more than its fixed cost covers. */
  #memory: RequestMemory | null = null;
  #isOverBudget = false;
  /** The wall clock of this turn; 0 until it is needed. */
  #now = 0;
  #will: WillAction = 'discard';
  #finalExpiry: number | null = null;
  /** `draining`: the session is detached, and the coordinator waits to hear that the last publishes have finished. */
  #detach: 'unneeded' | 'due' | 'draining' | 'sent' = 'unneeded';
  client = '';

  constructor(link: PushConnection, options: MqttOptions, gate = new RetainedGate()) {
    this.#link = link;
    this.#gate = gate;
    this.#options = options;
    this.#security = link.services.security;
    this.#decoder = new Decoder(options.packetBytesMax, this.#security.enabled ? LOGIN_FRAME_BYTES_MAX : undefined);
  }

  get paused(): boolean {
    if (this.#violation !== null) return true;
    if (this.#scram?.phase === 'verifying') return true;
    if (this.#session === null) return this.#decoder.version !== null && this.#scram?.phase !== 'challenged';
    return this.#pipeline.full || this.#isOverBudget || this.#session.link.isCongested;
  }

  get user(): string | undefined {
    return this.#session?.policy.principal.user;
  }

  get busy(): boolean {
    return !this.#pipeline.idle || this.#detach !== 'unneeded';
  }

  measure(bytes: Uint8Array, at: number): number {
    try {
      return this.#decoder.measure(bytes, at);
    } catch (error) {
      this.#violated(error);
      return 0;
    }
  }

  frame(bytes: Uint8Array, start: number, end: number): void {
    try {
      const packet = this.#decoder.decode(bytes, start, end);
      if (packet.type === 'connect') this.#authenticate(packet);
      else if (packet.type === 'auth') this.#continueScram(packet);
      else if (this.#session !== null) this.#handle(packet, end - start, this.#session);
      else if (packet.type === 'disconnect') this.#link.end('the client sent DISCONNECT');
      else throw protocolError('only AUTH and DISCONNECT may precede the CONNACK'); // [MQTT-3.1.2-30]
    } catch (error) {
      this.#violated(error);
    }
  }

  receive(untyped: Message, from: Address): boolean {
    const message = untyped as SessionPush | Step | Down;
    switch (message.type) {
      case 'mqttPackets':
        if (!this.#session?.link.isCurrent(from)) return true;
        // The packets may have waited for a commit. The end of the turn closes the connection.
        if (this.#security.revoked(this.#session.policy.principal) !== null) return true;
        this.#forward(message, this.#session.link);
        return true;
      case 'mqttMappings':
        this.remap(message.mappings);
        return true;
      case 'mqttClose':
        if (message.reason === REASON.sessionTakenOver) this.#takenOver(message.text);
        else if (this.#session?.link.isCurrent(from) !== false) this.#close(message.reason, message.text);
        return true;
      case 'mqttStep':
        if (this.#link.open) message.run();
        return true;
      default:
        if (message.type === 'down') this.#session?.link.down(message);
        return false;
    }
  }

  afterTurn(): void {
    this.#now = 0;
    this.#session?.policy.endTurn();
    const isHeldBack = this.paused && this.#link.hasInput;
    this.#report();
    this.#pipeline.advance();
    this.#account();
    if (this.#takeover !== null && !isHeldBack) this.#close(REASON.sessionTakenOver, this.#takeover);
    const revoked = this.#session && this.#security.revoked(this.#session.policy.principal);
    if (revoked && this.#link.open) this.#countRefusal(null, revoked);
    if (revoked) this.#close(REASON.notAuthorized, revoked.message);
    if (this.#violation !== null && this.#pipeline.idle) this.#close(this.#violation.reason, this.#violation.message);
    this.#flush();
    if (this.#detach === 'due' || this.#detach === 'draining') this.#detachSession();
  }

  interrupted(why: Interruption): void {
    if (this.#session === null) return;
    if (why === 'idle') this.#close(REASON.keepAliveTimeout, 'no packet within 1.5 times the keep-alive');
    else this.#abandon('the server is closing the connection', REASON.shuttingDown);
  }

  closed(): void {
    if (this.#session === null) return;
    this.#detach = 'due';
    this.#detachSession();
  }

  stopped(): void {
    this.#memory?.release();
  }

  checkInvariants(): void {
    this.#pipeline.checkInvariants();
  }

  inspect(): object {
    return { user: this.user, protocolLevel: this.#decoder.version };
  }

  // ---- for the pipeline

  get rightsVersion(): number {
    return (this.#session as Session).policy.rightsVersion;
  }

  deny(name: string, { topic }: NewMessage): Fault | null {
    const { principal } = (this.#session as Session).policy;
    return authorizeWaiting(this.#security, principal, name, topic, this.#options.topic);
  }

  publish(messages: readonly NewMessage[], receiver: PublishReceiver): void {
    this.#link.publish(messages, receiver);
  }

  relay(messages: readonly NewMessage[], followsLog: boolean, done: () => void): void {
    for (const { topic } of messages) this.#link.traffic.produced.noteTopic(topic);
    this.#link.services.activity?.published(this.user as string, 'mqtt', messages);
    relay(this.#link, messages, followsLog, done);
  }

  passRetained(load: RetainedLoad, done: Passed): void {
    this.#gate.pass(this.#link, this.#session?.policy.allowance, load, done, this.#options.retainedMax);
  }

  command(command: LinkCommand, done: (result: unknown) => void): void {
    const isIntercepted = command.op === 'exactlyOnce' && this.#link.services.plugins?.mayIntercept;
    this.#session?.link.command(isIntercepted ? { ...command, origin: this.#link.origin() } : command, done);
  }

  respond({ response, packetId, name = '', message, outcome }: Entry): void {
    if (message !== null) this.#link.traffic.produced.noteTopic(message.topic);
    if (message !== null && outcome === REASON.success)
      this.#link.services.activity?.produced(this.user as string, 'mqtt', message.topic, 1, message.value?.length ?? 0);
    if (response === 'pingresp') this.#encoder.pingresp();
    else if (outcome !== REASON.success && response !== 'pubcomp')
      this.#publishFailed(response, packetId, name, outcome);
    else if (response !== 'none') this.#encoder.ack(response, packetId, outcome as number);
  }

  #publishFailed(
    response: 'none' | 'puback' | 'pubrec',
    packetId: number,
    name: string,
    outcome: number | Fault,
  ): void {
    const { context } = this.#link;
    // MQTT 3 can report a refusal only by closing, and bridges publish their state under $SYS by default.
    const isSilent =
      response === 'none' || (this.#decoder.version !== 5 && (this.#options.onDenied === 'drop' || isSystemName(name)));
    const isDropped = isSilent && typeof outcome !== 'number' && isDenial(outcome);
    context.count('mqtt_publishes_refused', 1);
    if (typeof outcome !== 'number') this.#countRefusal(name, outcome);
    else if (isFailure(outcome))
      this.#countRefusal(name, fault('INVALID_RECORD', `the PUBLISH got the reason code 0x${outcome.toString(16)}`));
    if (isDropped) context.count('mqtt_denied_dropped', 1);
    if (typeof outcome !== 'number' && isDenial(outcome)) this.#session?.link.denied(name);
    if (response === 'none') {
      // QoS 0 has no other way to report that every message is being refused.
      if (typeof outcome !== 'number' && outcome.overAppLimit) {
        this.#pipeline.abort();
        this.#close(REASON.quotaExceeded, outcome.message);
      }
      return;
    }
    if (response === 'pubrec') this.#session?.publisher.forget(packetId);
    if (typeof outcome === 'number') this.#encoder.ack(response, packetId, outcome);
    else if (isDropped) this.#encoder.ack(response, packetId);
    else if (outcome.retryable && reasonOf(outcome) === REASON.implementationSpecific) {
      // Clients resend after a reconnect, but never after a negative acknowledgement.
      this.#pipeline.abort();
      this.#abandon(outcome.message);
    } else if (this.#decoder.version === 5) this.#encoder.ack(response, packetId, reasonOf(outcome), outcome.message);
    else {
      // The client resends the refused message, so later ones must not overtake it.
      this.#pipeline.abort();
      this.#close(reasonOf(outcome), outcome.message);
    }
  }

  // ---- for the session link

  lost(text: string, isTakenOver: boolean): void {
    if (isTakenOver) this.#takeover ??= text;
    this.#abandon(text);
  }

  remap(mappings: Connected['mappings']): void {
    this.#session?.policy.remap(mappings);
  }

  // ---- connecting

  #authenticate(connect: Connect): void {
    const { context, socket } = this.#link;
    const encoder = this.#encoder;
    encoder.version = this.#decoder.version ?? encoder.version;
    encoder.packetBytesMax = connect.properties.maximumPacketSize ?? encoder.packetBytesMax;
    encoder.explainsAcks = connect.properties.requestProblemInformation !== 0;
    const negotiated = negotiate(connect, encoder.version, this.#options, () => `auto-${freshUuid(context.random)}`);
    this.client = negotiated.command.clientId;
    const origin = {
      ...originOf(socket),
      ...(socket.expectsTls && { expectsTls: true as const }),
      clientId: this.client,
      username: connect.username || undefined,
    };
    const method = connect.properties.authenticationMethod;
    if (method === undefined) {
      context.when<Result<Principal>>(
        (done) => this.#security.authenticate(credentialsOf(connect), origin, done),
        (result) => step(() => (result.ok ? this.#authorize(negotiated, result.value) : this.#refuse(result.fault))),
      );
      return;
    }
    this.#scram = new ScramLogin(this.#link.services.security, origin, method);
    this.#negotiated = negotiated;
    this.#decoder.awaitsLogin = true;
    this.#verifyScram(this.#scram, connect.properties);
  }

  #continueScram(packet: Notice): void {
    if (this.#scram === null) throw protocolError('AUTH requires an Authentication Method in CONNECT');
    this.#scram.check(packet);
    this.#verifyScram(this.#scram, packet.properties);
  }

  #verifyScram(scram: ScramLogin, properties: Readonly<Properties>): void {
    this.#link.context.when<Result<SaslOutput>>(
      (done) => scram.verify(properties, done),
      (result) =>
        step(() => {
          if (result.ok) this.#scramAdvanced(scram.advance(result.value));
          else if (this.#session === null) this.#refuse(result.fault);
          else this.#close(REASON.notAuthorized, result.fault.message);
        }),
    );
  }

  #scramAdvanced({ principal, properties }: ScramStep): void {
    const negotiated = this.#negotiated;
    if (principal === undefined) this.#encoder.auth(REASON.continueAuthentication, properties);
    else if (negotiated !== null) {
      this.#negotiated = null;
      this.#decoder.awaitsLogin = false;
      this.#authorize({ ...negotiated, connack: { ...negotiated.connack, ...properties } }, principal);
    } else if (principal.user === this.user) this.#encoder.auth(REASON.success, properties);
    else this.#close(REASON.notAuthorized, 'a connection cannot change its user');
  }

  #authorize(offered: Negotiated, loggedIn: Principal): void {
    const security = this.#security;
    const isIdChosen = offered.connack.assignedClientId === undefined;
    if (!isIdChosen) this.client = assignedId(security, loggedIn, this.client);
    const negotiated = isIdChosen
      ? offered
      : { ...offered, connack: { ...offered.connack, assignedClientId: this.client } };
    const principal = security.enabled ? { ...loggedIn, client: this.client } : loggedIn;
    const username = security.enabled ? principal.user : negotiated.username;
    const placeholders = { clientid: this.client, username, host: principal.address };
    const policy = new ClientPolicy(this.#options, security, principal, placeholders, this.#link.services.metadata);
    const command = {
      ...negotiated.command,
      clientId: this.client,
      principal,
      isIdChosen,
      rightsVersion: security.version,
    };
    const denial = authorizeConnect(security, command) ?? this.#link.admit(principal);
    const { will } = command;
    const willName = will === null ? ok('') : policy.willName(will.topic);
    if (denial !== null) this.#refuse(denial, principal.user);
    else if (!willName.ok) this.#refuse(willName.fault, principal.user);
    else this.#attach(negotiated, policy, { ...command, will: will && { ...will, topic: willName.value } }, 1);
  }

  #attach(negotiated: Negotiated, policy: ClientPolicy, command: ConnectCommand, attempt: number): void {
    const { context, services } = this.#link;
    const coordinator = leaderAddress(services.metadata, coordinatorOfScope(this.client), queueCoordinatorAddress);
    ask(this.#link, this.client, command, (result) => {
      if (result.ok) {
        context.watch(coordinator);
        const session = result.value as Connected;
        this.#connected(negotiated, policy, new SessionLink(this.#link, this, coordinator, command, session), session);
      } else if (
        result.fault.retryable &&
        connectReasonOf(result.fault) === REASON.serverUnavailable &&
        attempt < CONNECT_ATTEMPTS
      )
        context.after(
          CONNECT_RETRY_MS,
          step(() => this.#attach(negotiated, policy, command, attempt + 1)),
        );
      else this.#refuse(result.fault, policy.principal.user);
    });
  }

  #connected(
    { command, idleMs, connack, isBridge, asksForCluster }: Negotiated,
    policy: ClientPolicy,
    link: SessionLink,
    session: Connected,
  ): void {
    const { metadata } = this.#link.services;
    const publisher = new Publisher(
      this.#options,
      policy,
      this.#pipeline,
      metadata,
      command.version,
      session,
      this.#link.services.plugins,
    );
    if (session.hasNoLocal) publisher.origin = this.client;
    policy.remap(session.mappings);
    this.#session = {
      policy,
      publisher,
      link,
      pingMs: idleMs / 6,
      endsWithConnection: command.sessionExpiry === 0,
      isBridge,
    };
    if (command.will !== null) this.#will = 'publish';
    this.#link.publishedBytes += command.will?.payload.length ?? 0;
    if (asksForCluster) connack.userProperties = [[CLUSTER_PROPERTY, this.#link.requestContext.facts.cluster]];
    this.#encoder.connack(REASON.success, session.sessionPresent, connack);
    this.#link.established(idleMs);
    const filters = policy.automaticSubscriptions();
    const rightsVersion = this.#security.version;
    if (filters.length > 0)
      this.#subscribe(publisher, { op: 'subscribe', packetId: 0, subscriptionId: 0, filters, rightsVersion }, 0);
  }

  /** @param name the refused topic name or filter, if there is one. */
  #countRefusal(name: string | null, why: Fault, user = this.user): void {
    const topic = name === null ? undefined : this.#session?.policy.topicOf(name);
    this.#link.services.activity?.refused(user, 'mqtt', topic ?? '', why);
  }

  #refuse(why: Fault, user?: string): void {
    this.#countRefusal(null, why, user);
    this.#close(connectReasonOf(why), why.message);
  }

  // ---- connected

  #handle(packet: Exclude<ClientPacket, Connect>, size: number, session: Session): void {
    const { policy, publisher } = session;
    switch (packet.type) {
      case 'publish':
        this.#now ||= this.#link.context.now();
        this.#link.services.meter?.received(this.#link.traffic, 1, size);
        publisher.publish(packet, size, this.#now);
        this.#link.publishedBytes += size;
        break;
      case 'puback':
      case 'pubcomp':
        session.link.acknowledge(ACK[packet.type] | packet.packetId);
        break;
      case 'pubrec':
        session.link.acknowledge((isFailure(packet.reason) ? ACK.refused : ACK.pubrec) | packet.packetId);
        break;
      case 'pubrel':
        publisher.release(packet.packetId);
        break;
      case 'subscribe': {
        const { packetId, subscriptionId } = packet;
        const filters = packet.filters.map(({ filter, options }) =>
          policy.subscription(filter, session.isBridge ? options | bridgeOptions(filter) : options),
        );
        const rightsVersion = this.#security.version;
        this.#subscribe(publisher, { op: 'subscribe', packetId, subscriptionId, filters, rightsVersion }, size);
        break;
      }
      case 'unsubscribe': {
        const filters = packet.filters.map((filter) => policy.filter(filter));
        this.#pipeline.addChange({ op: 'unsubscribe', packetId: packet.packetId, filters }, size);
        break;
      }
      case 'pingreq':
        this.#ping(session);
        break;
      case 'disconnect':
        this.#disconnect(packet, session);
        break;
    }
  }

  #subscribe(publisher: Publisher, command: SubscribeCommand, size: number): void {
    if (command.filters.some(({ options }) => (options & OPTION.noLocal) !== 0)) publisher.origin = this.client;
    for (const { filter, refusal } of command.filters)
      if (refusal === REASON.notAuthorized)
        this.#countRefusal(
          parseFilter(filter)?.filter ?? filter,
          fault('ACCESS_DENIED', `user ${this.user} may not subscribe to ${quoteShort(filter)}`),
        );
    this.#pipeline.addChange(command, size);
  }

  /** PINGRESP keeps its turn, unless a failover or a slow disk would make the client give up the connection. */
  #ping({ pingMs }: Session): void {
    const mayWait = !this.#pipeline.idle && Number.isFinite(pingMs);
    this.#pipeline.add('publish', { response: 'pingresp', packetId: 0, message: null, outcome: REASON.success }, 0);
    if (!mayWait || this.#hasPingTimer) return;
    this.#hasPingTimer = true;
    this.#link.context.after(
      Math.ceil(pingMs),
      step(() => {
        this.#hasPingTimer = false;
        for (let count = this.#pipeline.takePings(); count > 0; count--) this.#encoder.pingresp();
      }),
    );
  }

  #report(): void {
    if (this.#takeover === null) this.#session?.link.report();
  }

  /** Charges the shard's heap budget. Without room, reading waits for the connection's work in progress. */
  #account(): void {
    const bytes = Math.max(0, this.#pipeline.bytes + (this.#session?.publisher.bytes ?? 0) - PREPAID_BYTES);
    if (bytes > 0) this.#memory ??= new RequestMemory(this.#link.services.heapBudget);
    const memory = this.#memory;
    if (memory === null) return;
    this.#isOverBudget = !memory.resize(bytes, this.#link.allowance);
    if (this.#isOverBudget && this.#pipeline.idle)
      this.#close(REASON.quotaExceeded, memory.refusal('topic aliases and packet identifiers').message);
  }

  #flush(): void {
    if (this.#encoder.output.length > 0) this.#link.send([this.#encoder.output.take()]);
  }

  // ---- closing

  #disconnect({ reason, properties: { sessionExpiry } }: Notice, session: Session): void {
    if (sessionExpiry !== undefined) {
      if (sessionExpiry > 0 && session.endsWithConnection)
        throw protocolError('Session Expiry Interval was 0 in CONNECT and cannot be raised');
      this.#finalExpiry = grantedExpiry(sessionExpiry, this.#options);
    }
    this.#reason = 'normal';
    if (reason === REASON.success && this.#will !== 'discard' && this.#pipeline.needsSession)
      session.link.discardWill();
    if (reason === REASON.success) this.#will = 'discard'; // [MQTT-3.14.4-3]
    this.#pipeline.advance();
    this.#flush();
    // No packet may follow [MQTT-3.14.4-1], but some clients still acknowledge the deliveries that were under way.
    this.#link.end('the client sent DISCONNECT', !this.#hasDelivered);
  }

  #forward(push: SessionPush & { readonly type: 'mqttPackets' }, session: SessionLink): void {
    const views = push.rest === undefined ? [push.packets] : [push.packets, ...push.rest];
    const bytes = totalLength(views);
    this.#flush();
    this.#link.send(views);
    session.forwarded(bytes, push);
    this.#hasDelivered ||= push.messages > 0;
    if (push.messages > 0) this.#link.services.meter?.sent(this.#link.traffic, push.messages, bytes);
  }

  #violated(error: unknown): void {
    if (!(error instanceof MqttError)) throw error;
    this.#link.context.count('mqtt_protocol_errors', 1);
    this.#encoder.version = this.#decoder.version ?? this.#encoder.version;
    this.#violation = error;
  }

  /** Closes for a reason that is not the client's fault. */
  #abandon(text: string, reason: number = REASON.serverBusy): void {
    if (this.#link.open && this.#will === 'publish') this.#will = 'postpone';
    if (this.#takeover === null) this.#close(reason, text);
    else this.#close(REASON.sessionTakenOver, this.#takeover);
  }

  /** The client may have sent its last messages just before it reconnected, so the connection closes after reading them. */
  #takenOver(text: string): void {
    this.#takeover = text;
    this.#session?.link.replaced();
    this.#link.context.after(
      TAKEOVER_MS_MAX,
      step(() => this.#close(REASON.sessionTakenOver, text)),
    );
  }

  #close(reason: number, text: string): void {
    const { context, socket, open } = this.#link;
    if (!open) return;
    this.#reason = disconnectReasonOf(reason);
    if (this.#session === null) this.#encoder.connack(reason, false, explained(text));
    else this.#encoder.disconnect(reason, text);
    if (reason !== REASON.shuttingDown)
      context.log.info(
        { remote: socket.remote, client: this.client.slice(0, 100), reason: text },
        'closing an MQTT connection',
      );
    this.#flush();
    this.#link.end(text);
  }

  /** A will must follow the client's last messages. Otherwise, detach early, before the client can reconnect. */
  #detachSession(): void {
    this.#report();
    const isDraining = !this.#pipeline.idle;
    if (isDraining && (this.#will !== 'discard' || this.#pipeline.needsSession || this.#detach === 'draining')) return;
    this.#detach = isDraining ? 'draining' : 'sent';
    this.#session?.link.disconnect(
      { op: 'disconnect', will: this.#will, sessionExpiry: this.#finalExpiry, isDraining, reason: this.#reason },
      () => {
        if (!isDraining) this.#detach = 'unneeded';
      },
    );
  }
}

/** What keeps a bridge from echoing messages and from losing their retain flag. A shared subscription has no No Local. */
const bridgeOptions = (filter: string): number =>
  OPTION.retainAsPublished | (parseFilter(filter)?.kind === 'shared' ? 0 : OPTION.noLocal);

const step = (run: () => void): Step => ({ type: 'mqttStep', run });
