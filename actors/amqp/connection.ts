/**
 * The AMQP side of a push connection: framing, the handshake, heartbeats and the set of channels.
 * Publishes and acks are pipelined. Any other method waits for the earlier publishes and holds back the later
 * frames of its channel, so a channel's methods take effect in the order in which the client sent them.
 */

import type { Down, Message } from '../../runtime/actor.ts';
import { readInt16, readUint32 } from '../../src/base/bytes.ts';
import { type Credentials, originOf, type Principal, type Security } from '../../src/model/access/access.ts';
import type { Cause } from '../../src/model/activity/refusals.ts';
import { AMQP_DOCUMENTS } from '../../src/model/amqp/management.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { ConnectionDetails } from '../../src/model/amqp/reports.ts';
import { findVhost } from '../../src/model/amqp/vhosts.ts';
import { RequestMemory } from '../../src/model/budgets/request-memory.ts';
import type { Result } from '../../src/model/faults.ts';
import { AmqpError, causeOf, type Reason, reason, reasonOf, shortened } from '../../src/protocols/amqp/errors.ts';
import {
  decodeMethod,
  FRAME,
  FRAME_BYTES_MAX,
  FRAME_END,
  FRAME_HEADER_BYTES,
  FrameWriter,
  PROTOCOL_HEADER,
} from '../../src/protocols/amqp/frames.ts';
import { checkGuest, checkTuning, credentialsOf, startMethod, traitsOf } from '../../src/protocols/amqp/handshake.ts';
import type { Method, MethodName } from '../../src/protocols/amqp/methods.ts';
import { bufferOf, EMPTY, Reader } from '../../src/protocols/amqp/wire.ts';
import type { Interruption, PushConnection, PushHandler } from '../connection/push-connection.ts';
import { resume } from '../messaging/continuation.ts';
import { freshUuid } from '../uuid.ts';
import { Channel, type ChannelOwner } from './channel.ts';
import type { ChannelId, SessionPush } from './contract.ts';
import type { CoordinatorLink, LinkOwner } from './coordinator-link.ts';
import { Coordinators } from './coordinators.ts';
import { Publisher } from './publisher.ts';
import { WaitingChannels } from './waiting-channels.ts';

/** During the handshake, the method that must come next. */
type Phase = 'header' | 'connection.start-ok' | 'connection.tune-ok' | 'connection.open' | 'running' | 'closing';

interface Session {
  readonly vhost: string;
  readonly coordinators: Coordinators;
  readonly publisher: Publisher;
}

/** How long the client has to answer `connection.close`. */
const CLOSE_MS_MAX = 1_000;
/** A check looks at all unacked deliveries, so the pause between two has a minimum. */
const ACK_CHECK_MS = { min: 100, max: 60_000 };
const FRAME_TYPES: readonly number[] = Object.values(FRAME);
/** For a coordinator of 0.6.0, which gives no reason. */
const BLOCKED_REASON = 'low on memory or storage, or over the share of this user or the backlog limit of a queue';

export class AmqpConnection implements PushHandler, ChannelOwner, LinkOwner {
  readonly link: PushConnection;
  readonly options: AmqpOptions;
  readonly output = new FrameWriter();
  readonly waiting = new WaitingChannels();
  readonly id: string;
  readonly #security: Security;
  readonly #byNumber = new Map<number, Channel>();
  readonly #byId = new Map<ChannelId, Channel>();
  #phase: Phase = 'header';
  #principal: Principal | null = null;
  #session: Session | null = null;
  #tuning = { channelMax: 0, heartbeat: 0 };
  #lastChannel = 0;
  /** Monotonic ms. */
  #ackCheckAt = Number.POSITIVE_INFINITY;
  /** Runs once all channels and messages are finished. Nothing is read meanwhile. */
  #afterAll: (() => void) | null = null;
  #awaitsAnswer = false;
  #detach: 'unneeded' | 'due' | 'sent' = 'unneeded';
  #memory: RequestMemory | null = null;
  #isOverBudget = false;
  #vhostSeenAt = -1;
  #isVhostDeleted = false;
  traits = traitsOf(EMPTY);
  user: string | undefined;

  constructor(link: PushConnection, options: AmqpOptions) {
    this.link = link;
    this.options = options;
    this.id = freshUuid(link.context.random);
    this.#security = link.services.security;
  }

  get client(): string {
    return this.traits.name;
  }

  get paused(): boolean {
    if (this.#phase === 'closing') return false;
    return (
      this.#awaitsAnswer ||
      this.#afterAll !== null ||
      this.waiting.full ||
      this.#isOverBudget ||
      this.#session?.publisher.full === true
    );
  }

  get busy(): boolean {
    return this.#detach !== 'unneeded';
  }

  get isBlocked(): boolean {
    if (this.#session === null) return false;
    const { publisher, coordinators } = this.#session;
    return publisher.isBlocked || coordinators.links.some((link) => link.hasGivenUp);
  }

  get holdsFrames(): boolean {
    return this.#phase === 'running' && this.waiting.bytes > 0;
  }

  measure(bytes: Uint8Array, at: number): number {
    if (this.#phase === 'header') return PROTOCOL_HEADER.length;
    if (bytes.length - at < FRAME_HEADER_BYTES) return 0;
    const size = readUint32(bytes, at + 3);
    // Like RabbitMQ, tolerate clients that apply frame_max to the payload alone.
    if (size > this.output.frameMax) this.#abort(`frame size ${size} is larger than frame_max ${this.output.frameMax}`);
    else if (!FRAME_TYPES.includes(bytes[at] as number)) this.#abort(`unknown frame type ${bytes[at]}`);
    else return FRAME_HEADER_BYTES + size + 1;
    return 0;
  }

  frame(bytes: Uint8Array, start: number, end: number): void {
    if (this.#phase === 'header') this.#greet(bytes.subarray(start, end));
    else if (bytes[end - 1] !== FRAME_END)
      this.#abort(`a frame must end with octet ${FRAME_END}, got ${bytes[end - 1]}`);
    else
      this.#admit(
        bytes[start] as number,
        readInt16(bytes, start + 1) & 0xffff,
        new Reader(bytes, start + FRAME_HEADER_BYTES, end - 1),
      );
  }

  receive(untyped: Message): boolean {
    const message = untyped as SessionPush | Down;
    const coordinators = this.#session?.coordinators;
    switch (message.type) {
      case 'amqpDeliveries':
      case 'amqpStarved':
      case 'amqpCancelled': {
        const link = coordinators?.linkTo(message.origin.log);
        if (message.origin.epoch !== link?.epoch || this.#phase === 'closing') return true;
        if ('cost' in message) link.unreported += message.cost;
        this.#byId.get(message.origin.channel)?.pushed(message);
        return true;
      }
      default:
        if (message.type === 'down') coordinators?.down(message);
        return false;
    }
  }

  afterTurn(): void {
    const session = this.#session;
    if (session !== null && this.#phase === 'running') {
      if (!this.waiting.idle) this.#resumeChannels(session);
      const next = session.publisher.idle && this.waiting.idle ? this.#afterAll : null;
      if (next !== null) this.#afterAll = null;
      next?.();
      this.#account(session);
      if (session.coordinators.isSpread) for (const channel of this.#byId.values()) channel.lendCredit();
      const revoked = this.#security.revoked(this.#principal as Principal);
      if (revoked) this.fail(reason('CONNECTION_FORCED', revoked.message));
      else if (!this.#exists(session.vhost))
        this.fail(reason('CONNECTION_FORCED', `vhost '${session.vhost}' is deleted`));
    }
    this.#flush();
    session?.coordinators.report();
    if (session?.publisher.idle === false && this.#exists(session.vhost)) session.publisher.flush();
    if (this.#detach === 'due' && session?.publisher.idle) this.#sendDetach(session);
  }

  #resumeChannels({ publisher }: Session): void {
    publisher.runWaiting();
    this.waiting.resume((type, number, payload) => this.#dispatch(type, number, payload));
  }

  #sendDetach({ coordinators }: Session): void {
    this.#detach = 'sent';
    coordinators.detach(() => {
      this.#detach = 'unneeded';
    });
  }

  interrupted(why: Interruption, cause: string): void {
    const vhost = this.#session?.vhost;
    if (why === 'shutdown' && vhost !== undefined && !this.#exists(vhost))
      this.#sendClose(reason('CONNECTION_FORCED', `vhost '${vhost}' is deleted`));
    else if (why === 'shutdown' && this.#phase !== 'header')
      this.#sendClose(reason('CONNECTION_FORCED', `broker forced connection closure with reason 'shutdown': ${cause}`));
  }

  closed(): void {
    this.#beginClosing();
  }

  stopped(): void {
    this.#memory?.release();
  }

  checkInvariants(): void {
    for (const channel of this.#byId.values()) channel.checkInvariants();
  }

  inspect(inDetail?: boolean): object {
    const summary = { user: this.user, vhost: this.#session?.vhost, channels: this.#byId.size };
    if (!inDetail) return summary;
    const { local, encrypted = false } = this.link.socket;
    const { heartbeat, channelMax } = this.#tuning;
    const channels = [...this.#byId.values()].map((channel) => channel.inspect());
    const details: ConnectionDetails = {
      local,
      encrypted,
      heartbeat,
      channelMax,
      frameMax: this.output.frameMax,
      channels,
    };
    return { ...summary, details };
  }

  /** Stops reading until the returned function is called. */
  #pauseUntil<Values extends unknown[]>(done: (...values: Values) => void): (...values: Values) => void {
    this.#awaitsAnswer = true;
    return (...values) => {
      this.#awaitsAnswer = false;
      done(...values);
    };
  }

  // ---- for channels, the publisher and the coordinator links

  after(ms: number, run: () => void): void {
    this.link.context.after(ms, run);
  }

  attachment(link: CoordinatorLink): ReturnType<LinkOwner['attachment']> {
    const channels = this.#phase === 'closing' ? [] : [...this.#byId.values()];
    const resume = channels.flatMap((channel) => channel.resumption(link));
    const unacked = channels.flatMap((channel) => channel.unackedAt(link));
    return { connection: this.id, name: this.client, principal: this.#principal as Principal, resume, unacked };
  }

  isOpen(channel: ChannelId): boolean {
    return this.#phase === 'running' && this.#byId.get(channel)?.open === true;
  }

  blocked(isBlocked: boolean, reason = BLOCKED_REASON): void {
    if (isBlocked) this.link.context.count('amqp_connections_blocked', 1);
    if (this.traits.acceptsBlocked)
      this.output.method(
        0,
        isBlocked ? { name: 'connection.blocked', reason: shortened(reason) } : { name: 'connection.unblocked' },
      );
  }

  forget({ id, number }: Channel): void {
    this.#byId.delete(id);
    this.#byNumber.delete(number);
  }

  openChannel(number: number): void {
    const channel = new Channel(this, this.#session as Session, ++this.#lastChannel, number);
    this.#byNumber.set(number, channel);
    this.#byId.set(channel.id, channel);
    this.output.method(number, { name: 'channel.open-ok', channelId: EMPTY });
  }

  expectAck(deadline: number): void {
    if (deadline >= this.#ackCheckAt) return;
    const { context } = this.link;
    const waitMs = Math.min(ACK_CHECK_MS.max, Math.max(ACK_CHECK_MS.min, Math.ceil(deadline - context.monotonic())));
    const checkAt = Math.min(deadline, context.monotonic() + waitMs);
    this.#ackCheckAt = checkAt;
    this.after(waitMs, () => {
      if (this.#ackCheckAt !== checkAt || this.#phase !== 'running') return;
      this.#ackCheckAt = Number.POSITIVE_INFINITY;
      for (const channel of this.#byId.values()) channel.checkAckTimeout(context.monotonic());
    });
  }

  /** @param listed what the list of refusals shows. */
  fail(why: Reason, cause?: MethodName, listed: Cause = causeOf(why)): void {
    if (this.#phase === 'closing') return;
    const { context, socket } = this.link;
    context.count('amqp_connection_errors', 1);
    this.link.services.activity?.refused(this.#principal?.user, 'amqp', '', listed);
    context.log.info(
      { remote: socket.remote, client: this.client, reason: why.replyText },
      'closing an AMQP connection',
    );
    if (this.#phase === 'connection.start-ok' && why.replyCode === 403 && !this.traits.acceptsLoginFailure) {
      this.#flush();
      this.link.end(why.replyText);
      return;
    }
    this.#sendClose(why, cause);
    this.after(CLOSE_MS_MAX, () => this.link.end(why.replyText));
  }

  // ---- input

  #greet(header: Uint8Array): void {
    if (bufferOf(header).equals(PROTOCOL_HEADER)) {
      this.#phase = 'connection.start-ok';
      this.output.method(0, startMethod(this.options.version, originOf(this.link.socket).certificate !== undefined));
    } else {
      this.link.send([PROTOCOL_HEADER]);
      this.link.end('the client does not use AMQP 0-9-1');
    }
  }

  /** A method of the connection follows everything before it. */
  #admit(type: number, number: number, payload: Reader): void {
    if (this.#phase !== 'running' || this.waiting.idle) this.#dispatch(type, number, payload);
    else if (number === 0 && type !== FRAME.heartbeat) this.#afterAll = () => this.#dispatch(type, number, payload);
    else if (!this.waiting.hold(number, type, payload)) this.#dispatch(type, number, payload);
  }

  #dispatch(type: number, number: number, payload: Reader): void {
    const channel = this.#phase === 'running' ? this.#byNumber.get(number) : undefined;
    if (channel !== undefined) channel.frame(type, payload);
    else if (type === FRAME.method && (number === 0 || this.#phase !== 'closing')) this.#method(number, payload);
    else if (type !== FRAME.heartbeat || number !== 0)
      this.fail(reason('UNEXPECTED_FRAME', `unexpected frame of type ${type} on channel ${number}`));
  }

  #method(number: number, payload: Reader): void {
    let method: Method | undefined;
    try {
      method = decodeMethod(payload);
      if (number !== 0) this.#acceptChannel(number, method);
      else if (method.name === 'connection.close') this.#acceptClose();
      else if (this.#phase === 'closing') this.link.end('closed after an error');
      else if (method.name === this.#phase) this.#handshake(method);
      else if (method.name === 'connection.update-secret' && this.#phase === 'running') this.#updateSecret(method);
      else throw new AmqpError('CHANNEL_ERROR', `unexpected method ${method.name} on channel 0`);
    } catch (error) {
      this.fail(reasonOf(error), method?.name);
    }
  }

  #handshake(method: Method): void {
    const { channelsMax, heartbeatMs } = this.options;
    if (method.name === 'connection.start-ok') {
      const credentials = credentialsOf(method);
      this.traits = traitsOf(method.clientProperties);
      if (!this.#security.enabled) checkGuest(credentials, originOf(this.link.socket).address);
      this.#authenticate(credentials, ({ user }) => {
        this.user = !this.#security.enabled && 'user' in credentials ? credentials.user : user;
        this.#phase = 'connection.tune-ok';
        this.output.method(0, {
          name: 'connection.tune',
          channelMax: channelsMax,
          frameMax: FRAME_BYTES_MAX,
          heartbeat: Math.ceil(heartbeatMs / 1_000),
        });
      });
    } else if (method.name === 'connection.tune-ok') {
      checkTuning(method, channelsMax);
      this.#tuning = method;
      this.output.frameMax = method.frameMax;
      this.#phase = 'connection.open';
    } else if (method.name === 'connection.open') this.#open(method.vhost);
  }

  #authenticate(credentials: Credentials, then: (principal: Principal) => void): void {
    const finish = (result: Result<Principal>): void => {
      this.#awaitsAnswer = false;
      if (!result.ok)
        this.fail(reason('ACCESS_REFUSED', `Login was refused: ${result.fault.message}`), undefined, result.fault);
      else if (this.#principal !== null && this.#principal.user !== result.value.user)
        this.fail(reason('NOT_ALLOWED', 'the new secret belongs to another user'));
      else if (this.#phase !== 'closing') {
        this.#principal = result.value;
        then(result.value);
      }
    };
    this.#awaitsAnswer = true;
    this.link.context.when<Result<Principal>>(
      (done) => this.#security.authenticate(credentials, originOf(this.link.socket), done),
      (result) => resume(() => finish(result)),
    );
  }

  #updateSecret({ secret }: Method<'connection.update-secret'>): void {
    this.#authenticate(
      { type: 'password', user: this.user ?? '', password: bufferOf(secret).toString() },
      (principal) => {
        const { coordinators } = this.#session as Session;
        const confirm = this.#pauseUntil(() => this.output.method(0, { name: 'connection.update-secret-ok' }));
        coordinators.call([...coordinators.links], { op: 'login', principal }, confirm);
      },
    );
  }

  #open(vhost: string): void {
    if (!this.#exists(vhost))
      throw new AmqpError('NOT_ALLOWED', `vhost ${vhost} not found; add it to amqp.vhosts or with the management API`);
    const exceeded = this.link.admit(this.#principal as Principal);
    if (exceeded) throw new AmqpError('NOT_ALLOWED', exceeded.message);
    const coordinators = new Coordinators(this, vhost);
    this.#session = { vhost, coordinators, publisher: new Publisher(this, coordinators) };
    this.#phase = 'running';
    this.#awaitsAnswer = true;
    this.link.established(Number.POSITIVE_INFINITY);
    coordinators.primary.whenAttached(() => {
      const heartbeatMs = this.#tuning.heartbeat * 1_000;
      this.#awaitsAnswer = false;
      this.output.method(0, { name: 'connection.open-ok', knownHosts: '' });
      if (heartbeatMs === 0) return;
      // Section 4.2.7 allows two silent intervals. RabbitMQ notices them during the third.
      this.link.established(2.5 * heartbeatMs);
      this.#every(heartbeatMs / 2, () => this.output.heartbeat());
    });
  }

  /** Looks again only after a change of the documents. A deletion is final, even if the name is used again. */
  #exists(vhost: string): boolean {
    const { documents } = this.link.services.metadata;
    const version = documents.version(AMQP_DOCUMENTS);
    if (version !== this.#vhostSeenAt)
      this.#isVhostDeleted ||= findVhost(this.options, documents, vhost)?.deleting !== false;
    this.#vhostSeenAt = version;
    return !this.#isVhostDeleted;
  }

  #acceptChannel(number: number, { name }: Method): void {
    const { channelMax } = this.#tuning;
    if (this.#session === null) throw new AmqpError('CHANNEL_ERROR', `expected '${this.#phase}'`);
    if (name === 'channel.close-ok') return;
    if (name !== 'channel.open') throw new AmqpError('CHANNEL_ERROR', "expected 'channel.open'");
    if (number > channelMax)
      throw new AmqpError('NOT_ALLOWED', `channel ${number} is above the negotiated channel_max (${channelMax})`);
    this.openChannel(number);
  }

  #every(ms: number, run: () => void): void {
    this.after(ms, () => {
      run();
      if (this.#phase === 'running') this.#every(ms, run);
    });
  }

  /** Charges the shard's heap budget. Without room, reading waits for the messages in flight. */
  #account({ publisher }: Session): void {
    let bytes = publisher.bytes + this.waiting.bytes;
    for (const channel of this.#byId.values()) bytes += channel.bytes;
    this.#memory ??= new RequestMemory(this.link.services.heapBudget);
    this.#isOverBudget = !this.#memory.resize(bytes, this.link.allowance);
    if (this.#isOverBudget && publisher.idle && this.waiting.idle)
      this.fail(reason('RESOURCE_ERROR', this.#memory.refusal('channels, partial messages and transactions').message));
  }

  // ---- closing

  /** Nothing may follow `connection.close`. */
  #flush(): void {
    if (this.output.length === 0) return;
    const views = this.output.takeViews();
    if (this.#phase !== 'closing') this.link.send(views);
  }

  /** By the time of `close-ok`, the client's messages and acks are durable and its exclusive queues are gone. */
  #acceptClose(): void {
    const confirm = (): void => {
      this.#flush();
      this.#phase = 'closing';
      this.output.method(0, { name: 'connection.close-ok' });
      this.link.send([this.output.take()]);
      this.link.end('the client closed the connection');
    };
    if (this.#phase !== 'running') confirm();
    else if (this.#session?.publisher.idle === false) this.#afterAll = () => this.#acceptClose();
    else {
      this.#byId.clear();
      this.#session?.coordinators.detach(this.#pauseUntil(confirm));
    }
  }

  #sendClose(why: Reason, cause?: MethodName): void {
    this.output.close(0, why, cause);
    this.#flush();
    this.#beginClosing();
  }

  #beginClosing(): void {
    if (this.#phase === 'running') this.#detach = 'due';
    this.#phase = 'closing';
  }

  /** Frame boundaries are lost, so the client's `close-ok` cannot be awaited. */
  #abort(detail: string): void {
    this.fail(reason('FRAME_ERROR', detail));
    this.link.end(detail);
  }
}
