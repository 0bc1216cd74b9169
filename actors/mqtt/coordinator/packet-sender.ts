/** The packets that a session's coordinator sends to one MQTT connection. */

import type { Address } from '../../../runtime/actor.ts';
import { assert } from '../../../src/base/assert.ts';
import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { DropReason } from '../../../src/model/mqtt/events.ts';
import type { SessionReport } from '../../../src/model/mqtt/reports.ts';
import { Encoder } from '../../../src/protocols/mqtt/encoder.ts';
import { NO_PROPERTIES, PACKET_ID_MAX, type Properties, type Qos } from '../../../src/protocols/mqtt/packets.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { expiryOf, isPlain, propertiesOf } from '../../../src/protocols/mqtt/records.ts';
import { mayKeep, unpinned } from '../../../src/records/payload.ts';
import { expiryGraceMs } from '../../../src/records/properties.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import { ACK, type ConnectCommand, type LinkHistory, OUTPUT_WINDOW_BYTES, type SessionPush } from '../contract.ts';
import { BorrowedIds } from './borrowed-ids.ts';
import type { Environment } from './environment.ts';
import { type Inflight, isExactlyOnce, positionOf, RELEASED } from './inflight.ts';
import { LatencyProbe } from './latency-probe.ts';

export interface Outgoing {
  readonly topic: string;
  /** The topic that holds the record, or would have held a relayed message. */
  readonly source?: TopicId | undefined;
  readonly payload: Uint8Array;
  readonly headers: readonly RecordHeader[];
  readonly qos: Qos;
  readonly retain: boolean;
  readonly ids: readonly number[];
  readonly timestamp: number;
  /** In the queue that it came from; -1 if that queue expects no acknowledgement. */
  readonly position: number;
  /** It may have been sent before a failover, with a packet id that is lost. */
  readonly isRepeated?: boolean;
  /** Of a shared subscription: a member may have had it, and it is not known which one, usually after a failure. */
  readonly followsFailure?: boolean;
  /** Of a shared subscription: the packet id with which it was sent to this session before. */
  readonly earlierId?: number | undefined;
  /** Of a shared subscription: it was sent before, to this session or to an unknown one, so it no longer expires. */
  readonly hasBegun?: boolean;
}

/** A source of messages: the session's queue, or a shared subscription. */
export interface Feed {
  /** The message at this position needs no further delivery. */
  finished(position: number): void;
  /** Called after each step. Passes on what has finished, and asks for more if the packet sender has room. */
  advance(): void;
  /** The rules have changed. Withdraws the waiting messages that the client may no longer read. */
  recheck(): void;
  close(): void;
}

export type ClientLimits = Pick<
  ConnectCommand,
  'principal' | 'version' | 'inflightMax' | 'packetBytesMax' | 'topicAliasesMax'
>;

/** What restores a packet sender after a planned move. Topic aliases are left out, because they can be assigned again. */
export interface PacketSenderNote extends ClientLimits {
  readonly address: Address;
  readonly connectedAt: number;
  readonly pushes: number;
  readonly acks: number;
  readonly strays: number;
  readonly hasFailedOver: boolean;
  readonly lastPacketId: number;
  readonly borrowed: readonly number[];
  readonly toResend: readonly (readonly [position: number, packetId: number])[];
}

export const NO_HEADERS: readonly RecordHeader[] = [];
const ALIASED_CHARS_MAX = 256;

/** A QoS 0 message that is in no log. */
export const volatileOf = (
  topic: string,
  source: TopicId | undefined,
  payload: Uint8Array,
  headers: readonly RecordHeader[],
  timestamp: number,
): Outgoing => ({ topic, source, payload, headers, qos: 0, retain: false, ids: NO_IDS, timestamp, position: -1 });

/**
 * The sender of one connection, in its session's coordinator. It assigns packet ids, follows the QoS 1 and 2
 * handshakes, and encodes the packets. The feeds choose the messages and check the client's rights. `Inflight` stores
 * the session's packet ids, which outlast the connection. lifecycle.ts creates a sender for each connection, and closes
 * it.
 *
 * A feed calls `offer` while there is `room` in the connection's output window. The message is encoded at once, or
 * waits for the Receive Maximum, and `flush` pushes the encoded packets to the connection. The connection reports the
 * client's acknowledgements and the written bytes to `progress`. A QoS 1 message is finished by its PUBACK, and a QoS 2
 * message by its PUBREC, after which its id is `RELEASED` until the PUBCOMP. The next connection's sender repeats the
 * PUBRELs, and resends the unacknowledged messages with their ids. After a planned move, the sender is instead
 * suspended until `proceed`.
 *
 * Invariants:
 * - Messages are sent in the order in which they were offered. While one waits, later ones wait too, even those of QoS
 *   0.
 * - A QoS 1 or 2 message is sent only while `quota` is positive.
 * - A packet id stands for one message. It is in `#inflight` if the message is in the session's queue, and otherwise in
 *   `borrowed`, which is not logged. A message that is still to be resent keeps its id in `#inflight`.
 * - A feed learns that a message is finished only once the client has acknowledged it, or if it has QoS 0, has expired
 *   or is too large for the client.
 * - In a logged session, a QoS 2 PUBLISH or its PUBREL leaves only after the state of its id is logged. Later packets
 *   wait behind it (`afterOutput`), so the connection gets all packets in the order of their encoding.
 * - Every waiting message belongs to an open feed, and a suspended sender pushes no packets.
 */
export class PacketSender {
  readonly address: Address;
  readonly principal: Principal;
  readonly connectedAt: number;
  readonly encoder = new Encoder();
  /** The first is the session's queue, whose deliveries continue on the next connection. */
  feeds: readonly Feed[] = [];
  readonly dropped: (reason: DropReason, topic: string) => void;
  readonly #environment: Environment;
  readonly #inflight: Inflight;
  readonly #inflightMax: number;
  readonly #aliasesMax: number;
  readonly #probe: LatencyProbe;
  #aliases: Map<string, number> | null = null;
  /** Messages that wait for the Receive Maximum. */
  #waiting: { readonly feed: Feed; readonly message: Outgoing }[] = [];
  /** The version of the access rules under which the oldest waiting message was checked. */
  #rightsVersion = 0;
  /** The packet ids of QoS 1 messages that come from a shared subscription, or have bypassed the session's queue. */
  readonly borrowed = new BorrowedIds();
  /** The packet ids, by position, of the previous connection's messages that are not resent yet. */
  #toResend: Map<number, number> | null = null;
  /** The bytes that may be pushed until the connection reports further writes. The last push may overdraw it. */
  #windowBytes = OUTPUT_WINDOW_BYTES;
  /** The PUBLISH packets, and the SUBACKs and UNSUBACKs, that were encoded since the last push. */
  #published = 0;
  #acknowledgements = 0;
  /** The next push must wait for the state log. */
  #needsCommit = false;
  /** How many pushes and callbacks wait for the state log. */
  #awaitingCommit = 0;
  /** See {@link LinkHistory}. */
  #pushes = 0;
  #acks = 0;
  /** The QoS 1 messages that were encoded since the last push, without those that were resent. */
  #started = 0;
  /** The QoS 1 messages that the client holds from before a failover. They count against its Receive Maximum. */
  #strays = 0;
  /** A planned move has restored the sender. It sends nothing until the connection has resumed the session. */
  isSuspended = false;
  /** The client was connected when a coordinator failed, so a shared subscription's redelivery may be one of its own messages. */
  hasFailedOver = false;

  constructor(
    environment: Environment,
    address: Address,
    command: ClientLimits | PacketSenderNote,
    inflight: Inflight,
    dropped: PacketSender['dropped'],
  ) {
    this.dropped = dropped;
    this.#environment = environment;
    this.address = address;
    this.principal = command.principal;
    this.connectedAt = 'connectedAt' in command ? command.connectedAt : environment.now;
    this.#inflight = inflight;
    this.#inflightMax = command.inflightMax;
    this.#aliasesMax = command.topicAliasesMax;
    this.#probe = new LatencyProbe(environment.options.slowSubscriberMs, this.connectedAt);
    this.encoder.version = command.version;
    this.encoder.packetBytesMax = command.packetBytesMax;
    if ('pushes' in command) this.#takeOver(command);
    else this.#prepareResending();
  }

  #prepareResending(): void {
    for (const [packetId, state] of this.#inflight.entries()) {
      if (state === RELEASED)
        this.encoder.ack('pubrel', packetId); // [MQTT-4.4.0-1]
      else this.#toResend = (this.#toResend ?? new Map()).set(positionOf(state), packetId);
    }
    for (const packetId of this.#inflight.lostIds()) this.encoder.ack('pubrel', packetId);
  }

  handOver(): PacketSenderNote {
    const { address, principal, connectedAt, encoder } = this;
    this.#inflight.save(true);
    return {
      address,
      principal,
      connectedAt,
      version: encoder.version,
      packetBytesMax: encoder.packetBytesMax,
      inflightMax: this.#inflightMax,
      topicAliasesMax: this.#aliasesMax,
      pushes: this.#pushes,
      acks: this.#acks,
      strays: this.#strays,
      hasFailedOver: this.hasFailedOver,
      lastPacketId: this.#inflight.lastId,
      borrowed: this.borrowed.all,
      toResend: [...(this.#toResend ?? [])],
    };
  }

  #takeOver({ pushes, acks, strays, hasFailedOver, lastPacketId, toResend }: PacketSenderNote): void {
    this.isSuspended = true;
    this.#windowBytes = 0;
    this.#pushes = pushes;
    this.#acks = acks;
    this.#strays = strays;
    this.hasFailedOver = hasFailedOver;
    this.#inflight.lastId = lastPacketId;
    this.#toResend = toResend.length > 0 ? new Map(toResend) : null;
  }

  /** Whether the connection has all that the predecessor sent, and can repeat the acknowledgements that it missed. */
  agreesWith({ pushes, reported, unconfirmed }: LinkHistory): boolean {
    const missed = reported - this.#acks;
    return this.isSuspended && pushes === this.#pushes && missed >= 0 && missed <= unconfirmed.length;
  }

  /** Resumes sending, and applies the acknowledgements that the predecessor missed. Requires {@link agreesWith}. */
  proceed({ reported, unconfirmed }: LinkHistory, acks: readonly number[]): void {
    assert(this.isSuspended, 'only a suspended sender can proceed');
    const missed = unconfirmed.slice(unconfirmed.length - (reported - this.#acks));
    this.isSuspended = false;
    this.#pushes = 0;
    this.progress([...missed, ...acks], OUTPUT_WINDOW_BYTES);
    this.#acks = acks.length;
  }

  /** Call after a failover, which may have lost the ids of QoS 1 messages that the client has yet to acknowledge. */
  expectStrays({ unacknowledged }: LinkHistory): void {
    this.#strays = unacknowledged;
    this.hasFailedOver = true;
  }

  /** Bytes that feeds may deliver now. */
  get room(): number {
    return this.#waiting.length > 0 ? 0 : Math.max(0, this.#windowBytes - this.encoder.output.length);
  }

  /** QoS 1 and 2 messages that may be sent now [MQTT-3.3.4-9]. */
  get quota(): number {
    return this.#inflightMax - this.#strays - this.unacknowledged + (this.#toResend?.size ?? 0);
  }

  get unacknowledged(): number {
    return this.#inflight.size + this.borrowed.size;
  }

  /** The previous connection's messages go first. */
  get isResending(): boolean {
    return Boolean(this.#toResend?.size);
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  get slow(): SessionReport['slow'] {
    return this.#probe.report(this.#environment.now, this.#windowBytes <= 0);
  }

  push(message: SessionPush): void {
    this.#environment.host.context.reply(this.address, message);
  }

  /** Holds back the packets encoded so far, and any later ones, until the coordinator's changes are committed. */
  requireCommit(): void {
    this.#needsCommit = true;
    this.#inflight.save(true);
  }

  acknowledge(type: 'suback' | 'unsuback', packetId: number, reasons: readonly number[]): void {
    this.encoder[type](packetId, reasons);
    this.#acknowledgements++;
  }

  /** Adds QoS 0 PUBLISH packets of MQTT 3. */
  append(source: TopicId | undefined, packets: Uint8Array, payloadLengths: readonly number[]): void {
    this.encoder.output.payload(packets);
    this.#published += payloadLengths.length;
    let bytes = 0;
    for (const length of payloadLengths) bytes += length;
    this.#countSent(source, payloadLengths.length, bytes);
  }

  #countSent(source: TopicId | undefined, messages: number, payloadBytes: number): void {
    const { totals, services } = this.#environment;
    totals.sentPayloadBytes += payloadBytes;
    if (source !== undefined)
      services.activity?.consumed(this.principal.user, 'mqtt', source, '', messages, payloadBytes);
  }

  /** Call {@link PacketSender.flush} after a run of messages. */
  offer(feed: Feed, message: Outgoing, now: number): void {
    if (this.#waiting.length === 0 && (message.qos === 0 || this.quota > 0)) this.#send(feed, message, now);
    else if (this.#waiting.push({ feed, message: detached(message) }) === 1)
      this.#rightsVersion = this.#environment.security.version;
  }

  /** Takes back messages of a feed that wait for the Receive Maximum. */
  withdraw(from: Feed, matches: (message: Outgoing) => boolean = () => true): Outgoing[] {
    const withdrawn = new Set(this.#waiting.filter(({ feed, message }) => feed === from && matches(message)));
    this.#waiting = this.#waiting.filter((entry) => !withdrawn.has(entry));
    return [...withdrawn].map(({ message }) => message);
  }

  /** Closes the connection if its login is revoked. The session's messages then wait for the next login. */
  closeIfRevoked(): boolean {
    const revoked = this.#environment.security.revoked(this.principal);
    if (revoked !== null) this.push({ type: 'mqttClose', reason: REASON.notAuthorized, text: revoked.message });
    return revoked !== null;
  }

  /** Applies the connection's report, and sends the waiting messages for which it has made room. */
  progress(acks: readonly number[], writtenBytes: number): void {
    const { now } = this.#environment;
    this.#windowBytes += writtenBytes;
    this.#acks += acks.length;
    for (const ack of acks) this.#acknowledged(ack & ~PACKET_ID_MAX, ack & PACKET_ID_MAX, now);
    if (this.#waiting.length > 0 && !this.closeIfRevoked()) this.#sendWaiting(now);
    this.flush();
  }

  #sendWaiting(now: number): void {
    const { version } = this.#environment.security;
    if (version !== this.#rightsVersion) for (const feed of this.feeds) feed.recheck();
    this.#rightsVersion = version;
    let sent = 0;
    for (const { feed, message } of this.#waiting) {
      if (message.qos > 0 && this.quota <= 0) break;
      this.#send(feed, message, now);
      sent++;
    }
    if (sent > 0) this.#waiting = this.#waiting.slice(sent);
  }

  /** The session's queue is empty, so any message that is still to be resent has expired or was deleted. */
  resendingEnded(): void {
    if (this.#toResend === null || this.#waiting.length > 0) return;
    for (const packetId of this.#toResend.values()) this.#giveUp(packetId);
    this.#toResend = null;
    this.flush();
  }

  /** Lets the feeds advance, and pushes the encoded packets to the connection. */
  flush(): void {
    for (const feed of this.feeds) feed.advance();
    this.#inflight.save(this.#needsCommit);
    if (this.encoder.output.length === 0 || this.isSuspended) return;
    const { output } = this.encoder;
    const { length } = output;
    // On their way to another node the packets are copied anyway.
    const views = this.address.node === this.#environment.host.context.node ? output.takeViews() : [output.take()];
    this.#windowBytes -= length;
    const push: SessionPush = {
      type: 'mqttPackets',
      packets: views[0] as Uint8Array,
      rest: views.length > 1 ? views.slice(1) : undefined,
      messages: this.#published,
      acknowledged: this.#acknowledgements,
      lastPacketId: this.#inflight.lastId,
      started: this.#started,
    };
    this.#pushes++;
    this.#started = 0;
    this.#environment.totals.sent += this.#published;
    this.#environment.totals.sentBytes += length;
    this.#published = 0;
    this.#acknowledgements = 0;
    this.afterOutput(() => this.push(push));
  }

  /** Calls back once the packets flushed so far have been passed to the connection. */
  afterOutput(then: () => void): void {
    if (this.#needsCommit || this.#awaitingCommit > 0) {
      this.#needsCommit = false;
      this.#awaitingCommit++;
      this.#environment.host.whenLogged(() => {
        this.#awaitingCommit--;
        then();
      });
    } else then();
  }

  close(): void {
    for (const feed of this.feeds) feed.close();
    this.feeds = [];
    this.#inflight.close();
  }

  checkInvariants(): void {
    for (const packetId of this.borrowed.all)
      assert(this.#inflight.get(packetId) === undefined, 'a packet id must stand for one message');
    for (const [position, packetId] of this.#toResend ?? [])
      assert(positionOf(this.#inflight.get(packetId) ?? RELEASED) === position, 'a message to resend must keep its id');
    for (const { feed } of this.#waiting) assert(this.feeds.includes(feed), 'a closed feed must withdraw its messages');
  }

  /** Encodes a message, or drops it if it has expired or is too large. */
  #send(feed: Feed, message: Outgoing, now: number): void {
    const { qos, position } = message;
    assert(qos === 0 || this.quota > 0, 'a message must not exceed the Receive Maximum');
    const isOwn = feed === this.feeds[0] && position >= 0;
    const resentId = isOwn ? this.#toResend?.get(position) : undefined;
    if (resentId !== undefined) this.#toResend?.delete(position);
    const packetId = qos === 0 ? 0 : (resentId ?? this.#idFor(message));
    const hasBegun = resentId !== undefined || message.hasBegun === true; // [MQTT-4.4.0-1]
    const hasExpired = !hasBegun && expiryOf(message.headers) < now && this.#expiryOf(message) < now; // [MQTT-3.3.2-5]
    const dup = resentId !== undefined || (qos === 1 && message.isRepeated === true);
    const isSent = !hasExpired && this.#encode(message, packetId, dup, now);
    if (isSent && qos === 1 && resentId === undefined) this.#started++;
    if (isSent) this.#countSent(message.source, 1, message.payload.length);
    else this.dropped(hasExpired ? 'expired' : 'frame_too_large', message.topic);
    if (isSent) this.#probe.sent(message.topic, packetId, message.retain ? now : message.timestamp, now);
    else if (resentId !== undefined) this.#giveUp(resentId);
    if (!isSent || qos === 0) {
      if (position >= 0) feed.finished(position);
    } else if (isOwn) {
      this.#inflight.sent(packetId, position, qos);
      this.#needsCommit ||= qos === 2 && this.#inflight.isLogged;
    } else this.borrowed.add(packetId, feed, position);
  }

  #idFor({ earlierId: id, qos }: Outgoing): number {
    const isFree = id !== undefined && this.#inflight.get(id) === undefined && !this.borrowed.has(id);
    return isFree ? id : this.#inflight.freeId(this.borrowed, qos === 2 ? this.#environment.boot : undefined);
  }

  #encode(message: Outgoing, packetId: number, dup: boolean, now: number): boolean {
    const hasProperties = this.encoder.version === 5 && (message.ids.length > 0 || !isPlain(message.headers));
    const properties = hasProperties ? this.#propertiesOf(message, now) : NO_PROPERTIES;
    const isSent =
      (this.#aliasesMax > 0 && this.#encodeAliased(message, properties, packetId, dup)) ||
      this.encoder.publish(message, properties, packetId, dup);
    if (isSent) this.#published++;
    else this.#environment.host.context.count('mqtt_messages_skipped', 1); // [MQTT-3.1.2-25]
    return isSent;
  }

  #expiryOf(message: Outgoing): number {
    return expiryOf(message.headers) + expiryGraceMs(message, this.#environment.host.context.time);
  }

  #propertiesOf(message: Outgoing, now: number): Properties {
    const { headers, ids } = message;
    const { context } = this.#environment.host;
    const graceMs = expiryGraceMs(message, context.time);
    return {
      ...propertiesOf(headers, now - graceMs, () => context.count('mqtt_properties_omitted', 1)),
      subscriptionIds: ids,
    };
  }

  /** Returns false, and writes nothing, if no alias is free or the packet would be too large with one. */
  #encodeAliased(message: Outgoing, properties: Properties, packetId: number, dup: boolean): boolean {
    const { topic } = message;
    const known = this.#aliases?.get(topic);
    const topicAlias = known ?? (this.#aliases?.size ?? 0) + 1;
    if (topicAlias > this.#aliasesMax || topic.length > ALIASED_CHARS_MAX) return false;
    const aliased = known === undefined ? message : { ...message, topic: '' };
    if (!this.encoder.publish(aliased, { ...properties, topicAlias }, packetId, dup)) return false;
    this.#aliases = (this.#aliases ?? new Map()).set(topic, topicAlias);
    return true;
  }

  /** An acknowledgement that does not fit the state of its packet id is ignored: it may predate a failover. */
  #acknowledged(kind: number, packetId: number, now: number): void {
    const state = this.#inflight.get(packetId);
    this.#probe.acknowledged(packetId, now);
    if (kind === ACK.puback && this.#strays > 0) this.#strays--;
    if (kind === ACK.pubrec) this.#inflight.lostIdsReleased();
    if (state === undefined) {
      if (kind === ACK.puback) this.borrowed.acknowledged(packetId);
      else if (kind === ACK.pubcomp) this.#inflight.lostIdsReleased(packetId);
      else if (kind === ACK.pubrec) this.encoder.ack('pubrel', packetId, REASON.packetIdNotFound);
    } else if (state === RELEASED) {
      if (kind === ACK.pubcomp) this.#inflight.delete(packetId);
      else if (kind === ACK.pubrec) this.encoder.ack('pubrel', packetId);
    } else if (kind !== ACK.pubcomp && isExactlyOnce(state) === (kind !== ACK.puback)) {
      this.#received(positionOf(state));
      if (kind === ACK.pubrec) this.#release(packetId);
      else this.#inflight.delete(packetId);
    }
  }

  #received(position: number): void {
    const own = this.feeds[0];
    if (this.#toResend?.delete(position))
      this.#waiting = this.#waiting.filter(({ feed, message }) => feed !== own || message.position !== position);
    own?.finished(position);
  }

  /** After PUBREL the client would take a resent PUBLISH for a new message, so the PUBREC is committed first. */
  #release(packetId: number): void {
    this.#inflight.released(packetId);
    this.#needsCommit ||= this.#inflight.isLogged;
    this.encoder.ack('pubrel', packetId);
  }

  /** The client may still hold a QoS 2 id, and would discard the next message that uses it. */
  #giveUp(packetId: number): void {
    if (isExactlyOnce(this.#inflight.get(packetId) ?? 0)) this.#release(packetId);
    else this.#inflight.delete(packetId);
  }
}

/** Separates a message's bytes from the whole read that they are views of. */
export function detached(message: Outgoing): Outgoing {
  const headers = isPlain(message.headers)
    ? []
    : message.headers.map(({ key, value }) => ({ key, value: value && Buffer.from(value) }));
  const payload = mayKeep(message.payload) ? unpinned(message.payload) : Buffer.from(message.payload);
  return { ...message, payload, headers };
}
