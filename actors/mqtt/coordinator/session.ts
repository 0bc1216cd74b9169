/**
 * The state of MQTT sessions, and the records that change it. A session that ends with its connection is logged only
 * in a cluster, where the connection can outlive the coordinator.
 */

import { assert } from '../../../src/base/assert.ts';
import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import { idleBytesOf } from '../../../src/core/delivery/queue-state.ts';
import { Matcher } from '../../../src/core/routing/matcher.ts';
import type { Subscriber, Subscription } from '../../../src/core/routing/subscription-table.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { accountOf, Usage } from '../../../src/model/budgets/usage.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { OPTION } from '../../../src/model/mqtt/topics.ts';
import { QUEUE_DEFAULTS } from '../../../src/model/queues/queue.ts';
import type { ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';
import { MQTT_EXTENSION } from '../contract.ts';
import type { Environment } from './environment.ts';
import { Inflight, type InflightRecord, positionOf, RELEASED } from './inflight.ts';
import { NO_HEADERS, type PacketSender } from './packet-sender.ts';
import type { SessionFeed } from './session-feed.ts';

export interface Link {
  readonly packetSender: PacketSender;
  readonly feed: SessionFeed;
}

/** The connection that has a session. Part of the storage format. */
export interface Peer {
  /** Random. The connection names it to resume the session. */
  readonly id: number;
  readonly node: number;
  readonly address: string;
  readonly username: string;
  readonly version: number;
  /** Unix ms. */
  readonly connectedAt: number;
}

/** A session or a shared subscription. */
export interface Recipient extends Subscriber {
  queue: QueueHandle | null;
  link: Link | null;
  /** Every matching message with a later timestamp is in the queue, in its totals, or acknowledged. Unix ms. */
  accountedSince: number;
}

/** Of the retained messages at the queue positions from `start` up to `end`, those with these names are out of date. */
export interface Superseded {
  /** The id of the queue, since the session's next one has the same positions. */
  readonly queue: number;
  readonly start: number;
  readonly end: number;
  readonly names: Set<string>;
}

/** Collections are null while they are empty, which they are for most sessions. */
export interface Session extends Recipient {
  readonly client: string;
  /** Whether it is logged. */
  readonly persistent: boolean;
  /** Null while it is offline. */
  peer: Peer | null;
  /** The user who created it, and whose share it counts against. */
  readonly user: string | undefined;
  /** Its latest login, in a cluster that has apps. */
  reader: Principal | undefined;
  /** The bytes of its subscriptions and packet ids that count against that share. */
  attributed: number;
  /** See {@link reservedBytesOf}. */
  reserved: number;
  /** Seconds. */
  expiry: number;
  /** Unix ms; 0 while connected. */
  offlineAt: number;
  /** The queue may not drop a message until this many have left it, because retained ones are among them. */
  promised: number;
  /** In the order of the queue. Their removal is not logged, because the next delivery repeats it. */
  superseded: Superseded[] | null;
  inflight: Inflight | null;
  /** Ids of inbound QoS 2 messages that await their PUBREL. */
  received: Set<number> | null;
  /** Shared and exclusive subscriptions, by their full text. */
  groups: Map<string, Subscription> | null;
}

type PackedSubscription = readonly [filter: string, options: number, id: number];

/** All inbound ids of the session belong to `interval` messages, so their releases have that durability too. */
type Unsynced = readonly [boot: string, flushIntervalMs: number];

type SessionChange =
  | {
      readonly type: 'session';
      readonly expiry: number;
      readonly offlineAt: number;
      readonly user?: string;
      readonly peer?: Peer;
      readonly reader?: Principal;
    }
  | { readonly type: 'sessionEnded' }
  | ({ readonly type: 'superseded'; readonly names: readonly string[] } & Omit<Superseded, 'names'>)
  | { readonly type: 'subscribed' | 'groupSubscribed'; readonly subscriptions: readonly PackedSubscription[] }
  | { readonly type: 'unsubscribed' | 'groupUnsubscribed'; readonly filter: string }
  | { readonly type: 'received' | 'released'; readonly packetIds: readonly number[]; readonly unsynced?: Unsynced };

export type SessionRecord = (SessionChange & { readonly client: string }) | InflightRecord;

const pack = ({ filter, options, id }: Subscription): PackedSubscription => [filter, options, id];

const queueRefOf = ({ client }: Session) => ({ name: 'session', extension: MQTT_EXTENSION, scope: client });

/** With its expiry deadline. */
const SESSION_BYTES = 420;
/** The session, its queue and that queue's key may each have a copy of the client id. */
const CLIENT_CHAR_BYTES = 6;
/** A growing backlog's last block and page, which cannot spill, and its changes on their way to the log. */
const BACKLOG_BYTES = 1_400;
/** Up to half of that is a passing peak. It can use the charge for a subscription's rows, which lie outside the heap. */
const SUBSCRIPTION_ROW_BYTES = 70;
const PEER_BYTES = 200;
const READER_BYTES = 600;
const RULE_BYTES = 150;
const COLLECTION_BYTES = 300;
const PACKET_ID_BYTES = 56;
/** With the feed that polls it while the session is connected. */
const GROUP_BYTES = 1_500;
/** Keeps a record below the batch limit even with filters of 64 KiB. */
const SUBSCRIPTIONS_PER_RECORD = 64;
const QUEUE_ENTRY_BYTES = 12;
/** This many retained messages always have room, because a subscription is refused anyway while memory is full. */
const FEW_RETAINED = 1_000;
/** The rest stays free for live messages. */
const FREE_MEMORY_FOR_RETAINED = 0.8;
const ENTRIES_PER_CHECKPOINT = 20_000;
/** While a queue has retained messages to deliver. {@link SessionStore.admits} then applies the limits. */
const KEEPING_ALL = { lengthMax: -1, overflow: 'reject-publish' } as const;

const fixedBytesOf = ({ client, user = '' }: Session): number =>
  SESSION_BYTES + CLIENT_CHAR_BYTES * client.length + 2 * user.length;
const idBytesOf = (ids: { readonly size: number } | null): number =>
  ids === null ? 0 : COLLECTION_BYTES + PACKET_ID_BYTES * ids.size;
/** With the rights that are cached for it. */
const readerBytesOf = (reader: Principal | undefined): number =>
  reader === undefined
    ? 0
    : (reader.rules ?? []).reduce(
        (sum, { name }) => sum + RULE_BYTES + 2 * name.length,
        READER_BYTES + 2 * reader.user.length,
      );
/** The outbound ids of a connected session change without records, and are charged with the deliveries of its queue. */
const varyingBytesOf = ({ peer, reader, received, inflight }: Session): number =>
  readerBytesOf(reader) +
  idBytesOf(received) +
  (peer === null ? idBytesOf(inflight) : PEER_BYTES + 2 * peer.username.length);

/** One message can give every subscriber a backlog, and has been acknowledged by then. */
function reservedBytesOf(session: Session): number {
  const { queue, subscriptionCount } = session;
  if (subscriptionCount === 0) return 0;
  const queueBytes = queue === null ? idleBytesOf({ ref: queueRefOf(session), settings: QUEUE_DEFAULTS }) : 0;
  return queueBytes + Math.max(BACKLOG_BYTES / 2, BACKLOG_BYTES - SUBSCRIPTION_ROW_BYTES * subscriptionCount);
}

function* inRecords(subscriptions: readonly Subscription[]): Generator<PackedSubscription[]> {
  for (let at = 0; at < subscriptions.length; at += SUBSCRIPTIONS_PER_RECORD)
    yield subscriptions.slice(at, at + SUBSCRIPTIONS_PER_RECORD).map(pack);
}

function* changesOf({ names, ...range }: Superseded): Generator<SessionChange> {
  const all = range.start < range.end ? [...names] : [];
  for (let at = 0; at < all.length; at += SUBSCRIPTIONS_PER_RECORD)
    yield { type: 'superseded', ...range, names: all.slice(at, at + SUBSCRIPTIONS_PER_RECORD) };
}

export class SessionStore {
  readonly matcher = new Matcher<Recipient>();
  readonly sessions = new Map<string, Session>();
  readonly byUser = new Usage();
  readonly #environment: Environment;
  readonly #unsynced = new Map<Session, Unsynced>();
  readonly #paced = new WeakSet<Session>();
  readonly #host: ExtensionHost;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.#host = environment.host;
  }

  create(client: string, persistent: boolean, user: string | undefined): Session {
    const session = {
      client,
      persistent,
      user,
      reader: undefined,
      peer: null,
      attributed: 0,
      reserved: 0,
      expiry: 0,
      offlineAt: 0,
      queue: null,
      link: null,
      accountedSince: 0,
      promised: 0,
      superseded: null,
      inflight: null,
      received: null,
      groups: null,
      firstSubscription: 0,
      subscriptionCount: 0,
    };
    this.sessions.set(client, session);
    this.byUser.add(user, 1);
    this.#host.charge(fixedBytesOf(session), user);
    return session;
  }

  change(session: Session, change: SessionChange, flushIntervalMs = 0): void {
    const { client, persistent } = session;
    if (persistent) this.#host.propose({ ...change, client }, flushIntervalMs);
    else this.apply({ ...change, client });
    this.#reserveQueue(session);
  }

  releaseIntervalOf(session: Session): number {
    return this.#unsynced.get(session)?.[1] ?? 0;
  }

  /** If a power failure has undone a release, the client's next message with that id would be taken for a duplicate. */
  recoverIds(session: Session): void {
    const { boot } = this.#environment;
    if ((this.#unsynced.get(session)?.[0] ?? boot) !== boot)
      this.change(session, { type: 'released', packetIds: [...(session.received ?? [])] });
    session.inflight?.recover(boot);
  }

  /** Call before a clean stop, after which a new start of the host is no sign of a power failure. */
  syncIds(session: Session): void {
    if (this.#unsynced.has(session)) this.change(session, { type: 'received', packetIds: [] });
    session.inflight?.close();
  }

  /** Call before a commit that the client waits for anyway, so that its first QoS 2 message need not wait for the disk. */
  expectUnsynced(session: Session, subscriptions: readonly Subscription[]): void {
    if (subscriptions.some(({ options }) => (options & OPTION.qos) === 2))
      session.inflight?.allowUnsynced(this.#environment.boot);
  }

  #reserveQueue(session: Session): void {
    const bytes = reservedBytesOf(session);
    this.#host.charge(bytes - session.reserved, session.user);
    session.reserved = bytes;
  }

  subscribe(session: Session, added: readonly Subscription[]): void {
    for (const subscriptions of inRecords(added)) this.change(session, { type: 'subscribed', subscriptions });
  }

  /**
   * A session gets a queue with the first message that needs one, because an idle queue is larger than the rest of the
   * session. Its memory is reserved.
   */
  queueOf(session: Session): QueueHandle {
    if (session.queue !== null) return session.queue;
    const queue = this.#host.declare(queueRefOf(session), this.#settingsOf(session), {
      transient: !session.persistent,
      evenIfFull: true,
      runAs: session.user === undefined ? undefined : accountOf(session.user),
    });
    assert(queue.ok, 'the queue of a session was refused');
    session.queue = queue.value;
    this.#reserveQueue(session);
    session.link?.feed.consume(queue.value);
    return queue.value;
  }

  /** From the first wait for its fetch quota until it goes offline, a session's queue has no length limit. */
  setPaced(session: Session, isPaced: boolean): void {
    if (isPaced) this.#paced.add(session);
    else if (!this.#paced.delete(session)) return;
    if (session.promised === 0) this.#environment.limit(session.queue, isPaced);
  }

  #settingsOf(session: Session): Environment['queueSettings'] {
    const { queueSettings } = this.#environment;
    return this.#paced.has(session) ? { ...queueSettings, lengthMax: -1 } : queueSettings;
  }

  /** Finds the session's queue after a replay, and applies the current limits to it. */
  recoverQueue(session: Session): void {
    session.queue = this.#host.queue(queueRefOf(session)) ?? null;
    this.#reserveQueue(session);
    if (session.superseded?.[0]?.queue !== session.queue?.id) session.superseded = null;
    if (session.queue === null) return;
    this.holdSent(session);
    if (session.queue.settings.overflow === KEEPING_ALL.overflow) session.promised = session.queue.ready;
    else if (session.queue.settings.lengthMax < 0 && session.offlineAt === 0) this.#paced.add(session);
    if (session.promised === 0) this.#host.declare(queueRefOf(session), this.#settingsOf(session));
  }

  /** Keeps the unacknowledged messages for the next connection, even beyond their expiry [MQTT-4.3.3-7] [MQTT-4.4.0-1]. */
  holdSent({ queue, inflight }: Session): void {
    let sentBelow = 0;
    for (const [, state] of inflight?.entries() ?? [])
      if (state !== RELEASED) sentBelow = Math.max(sentBelow, positionOf(state) + 1);
    if (queue === null || sentBelow === 0) return;
    queue.hold(sentBelow - 1);
    queue.traits = { sentBelow };
  }

  hasRoomFor({ link }: Session, retained: number): boolean {
    if (retained <= FEW_RETAINED) return true;
    const bytes = retained * QUEUE_ENTRY_BYTES;
    const allowance = link ? this.#environment.security.allowance(link.packetSender.principal) : undefined;
    const fits = bytes <= FREE_MEMORY_FOR_RETAINED * this.#host.budget.freeBytes;
    return !(fits
      ? this.#host.budget.checkShare(allowance, 'queueMemory', 'QUEUE_FULL', bytes)
      : this.#host.refusal('the retained messages of a filter'));
  }

  /** Adds a retained message, which no limit of the queue drops [MQTT-3.3.1-9]. */
  enqueueRetained(session: Session, log: PartitionId, logOffset: number, options: EnqueueOptions): void {
    const queue = this.queueOf(session);
    if (session.promised === 0) this.#host.declare(queueRefOf(session), KEEPING_ALL);
    queue.enqueue({ log, logOffset, value: null, headers: NO_HEADERS, timestamp: -1 }, options);
    session.promised = queue.ready;
    if (session.promised % ENTRIES_PER_CHECKPOINT === 0) this.#host.checkpoint();
  }

  /**
   * Withholds the messages with these names that were queued from position `start` on.
   * @param loggedEnd only messages of QoS 0 follow, whose positions a replay gives to other messages.
   */
  supersede(session: Session, start: number, loggedEnd: number, names: Set<string>): void {
    if (session.queue === null) return;
    const { id: queue, nextPosition: end } = session.queue;
    for (const change of changesOf({ queue, start, end: loggedEnd, names })) this.change(session, change);
    for (const change of changesOf({ queue, start: loggedEnd, end, names }))
      this.apply({ ...change, client: session.client });
  }

  /** Call for each delivery from the queue. */
  isSuperseded(session: Session, position: number, name: string): boolean {
    if (session.superseded === null) return false;
    while (position >= (session.superseded[0]?.end ?? Number.POSITIVE_INFINITY)) session.superseded.shift();
    const [first] = session.superseded;
    if (first === undefined) session.superseded = null;
    return first !== undefined && position >= first.start && first.names.has(name);
  }

  /** Whether the session takes a live message. Behind retained ones, the newest is dropped instead of the oldest. */
  admits(session: Session): boolean {
    const { queue, promised } = session;
    if (promised === 0 || queue === null || this.#paced.has(session)) return true;
    return queue.ready - promised < this.#environment.options.queuedMessagesMax;
  }

  /** Call when messages have left the queue. */
  delivered(session: Session, count: number): void {
    if (session.promised === 0) return;
    session.promised = Math.max(0, Math.min(session.promised - count, session.queue?.ready ?? 0));
    if (session.promised === 0) this.#host.declare(queueRefOf(session), this.#settingsOf(session));
  }

  deleteQueue(session: Session): void {
    const { dropped = 0, expired = 0 } = session.queue?.totals ?? {};
    if (dropped + expired > 0) session.accountedSince = this.#environment.now;
    if (session.queue !== null) this.#host.delete(session.queue);
    session.queue = null;
    this.#reserveQueue(session);
    session.promised = 0;
    session.superseded = null;
  }

  inflightOf(session: Session): Inflight {
    session.inflight ??= new Inflight(session, session.persistent ? this.#host : null);
    return session.inflight;
  }

  apply(record: SessionRecord): void {
    const session =
      this.sessions.get(record.client) ?? this.create(record.client, true, 'user' in record ? record.user : undefined);
    const measure = (): number => this.matcher.table.bytes + varyingBytesOf(session);
    const before = measure();
    this.#apply(session, record);
    const added = (record.type === 'sessionEnded' ? this.matcher.table.bytes : measure()) - before;
    // Sessions share the nodes of the table, so one may free more than it has added, or less.
    const own = record.type === 'sessionEnded' ? -session.attributed : Math.max(added, -session.attributed);
    session.attributed += own;
    this.#host.charge(own, session.user);
    this.#host.charge(added - own);
  }

  *snapshot(): Generator<SessionRecord> {
    for (const session of this.sessions.values()) {
      const { client, persistent, user, reader, peer, expiry, offlineAt, inflight, received, groups } = session;
      if (!persistent) continue;
      yield {
        type: 'session',
        client,
        expiry,
        offlineAt,
        ...(user && { user }),
        ...(peer && { peer }),
        ...(reader && { reader }),
      };
      for (const subscriptions of inRecords(this.matcher.table.of(session)))
        yield { type: 'subscribed', client, subscriptions };
      for (const group of groups?.values() ?? [])
        yield { type: 'groupSubscribed', client, subscriptions: [pack(group)] };
      for (const range of session.superseded ?? []) for (const change of changesOf(range)) yield { ...change, client };
      const unsynced = this.#unsynced.get(session);
      if (received !== null)
        yield { type: 'received', client, packetIds: [...received], ...(unsynced && { unsynced }) };
      if (inflight !== null && !inflight.isEmpty) yield inflight.record();
    }
  }

  #apply(session: Session, record: SessionRecord): void {
    const { table } = this.matcher;
    switch (record.type) {
      case 'session':
        session.expiry = record.expiry;
        session.offlineAt = record.offlineAt;
        session.peer = record.peer ?? null;
        if (record.peer ?? record.reader) session.reader = record.reader;
        if (record.offlineAt !== 0 && session.inflight?.isEmpty) session.inflight = null;
        this.#unsynced.delete(session);
        break;
      case 'sessionEnded':
        this.#remove(session);
        break;
      case 'subscribed':
        for (const [filter, options, id] of record.subscriptions) table.set(session, { filter, options, id });
        session.accountedSince = this.#environment.now;
        break;
      case 'unsubscribed':
        table.delete(session, record.filter);
        break;
      case 'groupSubscribed':
        for (const [filter, options, id] of record.subscriptions) this.#addGroup(session, { filter, options, id });
        break;
      case 'groupUnsubscribed':
        this.#removeGroup(session, record.filter);
        break;
      case 'superseded': {
        const { queue, start, end, names } = record;
        if (session.superseded?.[0]?.queue !== queue) session.superseded = [];
        const last = session.superseded.at(-1);
        if (last?.start === start) for (const name of names) last.names.add(name);
        else session.superseded.push({ queue, start, end, names: new Set(names) });
        break;
      }
      case 'received':
        session.received ??= new Set();
        for (const packetId of record.packetIds) session.received.add(packetId);
        if (record.unsynced === undefined) this.#unsynced.delete(session);
        else this.#unsynced.set(session, record.unsynced);
        break;
      case 'released':
        for (const packetId of record.packetIds) session.received?.delete(packetId);
        if (session.received?.size === 0) this.#forgetIds(session);
        break;
      case 'inflight':
        this.inflightOf(session).apply(record);
        break;
    }
  }

  #forgetIds(session: Session): void {
    session.received = null;
    this.#unsynced.delete(session);
  }

  #remove(session: Session): void {
    this.matcher.table.clear(session);
    for (const filter of session.groups?.keys() ?? []) this.#removeGroup(session, filter);
    this.#forgetIds(session);
    this.sessions.delete(session.client);
    this.byUser.add(session.user, -1);
    this.#host.charge(-fixedBytesOf(session), session.user);
  }

  #addGroup(session: Session, subscription: Subscription): void {
    session.groups ??= new Map();
    if (!session.groups.has(subscription.filter))
      this.#host.charge(GROUP_BYTES + 2 * subscription.filter.length, session.user);
    session.groups.set(subscription.filter, subscription);
  }

  #removeGroup(session: Session, filter: string): void {
    if (session.groups?.delete(filter)) this.#host.charge(-GROUP_BYTES - 2 * filter.length, session.user);
  }
}
