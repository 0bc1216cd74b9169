/**
 * SUBSCRIBE and UNSUBSCRIBE. The retained store runs on another coordinator, at its own position in the log. So a
 * SUBSCRIBE first starts to note retained updates here, then queries the store, and finally, in one step, queues the
 * store's values, the updates that the store had not seen, and activates the filters. The store's values for the names
 * of those updates are withheld, because an active filter has delivered the updates already. An old value thus never
 * follows a newer one. Consecutive packets of one type take these steps together, and all of a command share one
 * commit.
 */

import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import {
  type Subscriber,
  SubscriptionTable,
  subscriptionBytesMax,
} from '../../../src/core/routing/subscription-table.ts';
import { type Fault, fault, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { isSystemName, OPTION, type ParsedFilter, parseFilter } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { tagOf } from '../../../src/protocols/mqtt/delivery-tag.ts';
import type { TopicName } from '../../../src/protocols/mqtt/name-cache.ts';
import { isFailure, REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { qosOf } from '../../../src/protocols/mqtt/records.ts';
import { gatherEach } from '../../messaging/gather.ts';
import type { SubscribeCommand, SubscriptionChange, UnsubscribeCommand } from '../contract.ts';
import { authorizeFilter, lagsBehind } from '../rights.ts';
import { type Environment, RETAINED_COORDINATOR, type Respond, refusal } from './environment.ts';
import { existingName, newName } from './group-names.ts';
import { type GroupCommand, SHARED_QOS_MAX } from './groups.ts';
import type { Interest } from './interest.ts';
import { detached, type Outgoing, volatileOf } from './packet-sender.ts';
import type { Presence } from './presence.ts';
import { forEachMatch, type RetainedMatches, type RetainedQuery, type Run } from './retained-matches.ts';
import type { Link, Session, SessionStore } from './session.ts';
import { SharedFeed } from './shared-feed.ts';
import type { Sources } from './sources.ts';
import type { SystemTopics } from './system-topics.ts';

interface Item extends ParsedFilter, Subscriber {
  readonly options: number;
  /** The Subscription Identifier, or 0. */
  readonly id: number;
  readonly isNew: boolean;
  readonly isProvisional: boolean;
  /** The SUBACK code. */
  reason: number;
}

type Reference = Pick<StoredMessage, 'topic' | 'log' | 'logOffset'>;
type Done = (failure: Fault | null) => void;

type Update = { readonly items: readonly Item[] } & (
  | (Reference & { readonly qos: number; readonly isEmpty: boolean })
  | { readonly relayed: Outgoing }
);

interface Attempt {
  readonly session: Session;
  readonly link: Link;
  readonly commands: readonly SubscribeCommand[];
  /** The filters of all commands, in order. */
  readonly items: readonly Item[];
  readonly done: Done;
  /** The items that get retained messages, and a table of them once a retained update has to be matched. */
  retaining: readonly Item[];
  table: SubscriptionTable<Item> | null;
  /** The latest retained update of each matching name. */
  readonly updates: Map<string, Update>;
}

const NO_MATCHES: RetainedMatches = { runs: [], unsaved: [], refused: [], ends: [] };
const DISCONNECTED = fault('UNAVAILABLE', 'the connection has lost its session');
/** Other protocols can give the store a backlog at any rate. This is a little less than a connection waits. */
const QUERY_MS_MAX = 25_000;

const isOwn = ({ kind, reason }: Item): boolean => kind !== 'shared' && !isFailure(reason);
const wantsRetained = (item: Item): boolean =>
  isOwn(item) && (item.options & (item.isNew ? OPTION.noRetained : OPTION.noRetained | OPTION.retainedIfNew)) === 0;
const hasValues = ({ runs, unsaved }: RetainedMatches): boolean => runs.length + unsaved.length > 0;
const idsOf = ({ id }: Item): readonly number[] => (id === 0 ? NO_IDS : [id]);

function itemsMatching(attempt: Attempt, levels: readonly string[]): Item[] {
  const items: Item[] = [];
  if (attempt.retaining.length === 0) return items;
  if (attempt.table === null) {
    attempt.table = new SubscriptionTable();
    for (const item of attempt.retaining) attempt.table.set(item, item);
  }
  attempt.table.match(levels, (item) => items.push(item));
  return items;
}

/** The updates that the store's answer does not reflect. */
function unseenBy({ ends }: RetainedMatches, { updates }: Attempt): [name: string, Update][] {
  const endOf = new Map(ends);
  return [...updates].filter(([, update]) => 'relayed' in update || update.logOffset >= (endOf.get(update.log) ?? 0));
}

export class Subscriptions {
  readonly attempts = new Set<Attempt>();
  /** The filters that a connection has only provisionally. */
  readonly #provisional = new WeakMap<Link, Set<string>>();
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #system: SystemTopics;
  readonly #presence: Presence;
  readonly #interest: Interest;

  constructor(
    environment: Environment,
    sources: Sources,
    store: SessionStore,
    system: SystemTopics,
    presence: Presence,
    interest: Interest,
  ) {
    this.#interest = interest;
    this.#presence = presence;
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#system = system;
  }

  /** Responds behind the last acknowledgement, so that the connection's later responses keep their order. */
  change(session: Session, link: Link, changes: readonly SubscriptionChange[], respond: Respond): void {
    const op = changes[0]?.op;
    const other = changes.findIndex((change) => change.op !== op);
    const run = other < 0 ? changes : changes.slice(0, other);
    const done: Done = (failure) => {
      if (failure !== null) return respond(refusal(failure));
      if (session.persistent) link.packetSender.requireCommit();
      link.packetSender.flush();
      if (other < 0) link.packetSender.afterOutput(() => respond(ok(null)));
      else this.change(session, link, changes.slice(other), respond);
    };
    if (op === 'subscribe') this.#subscribe(session, link, run as SubscribeCommand[], done);
    else this.#unsubscribe(session, link, run as UnsubscribeCommand[], done);
  }

  /** The filters for which retained updates are noted. */
  *pendingFilters(): Generator<string> {
    for (const { retaining } of this.attempts) for (const { filter } of retaining) yield filter;
  }

  /** Called for each routed record with the retain flag. */
  noteRetained({ topic, log, logOffset, headers, value }: StoredMessage, name: TopicName): void {
    for (const attempt of this.attempts) {
      const items = itemsMatching(attempt, name.levels);
      if (items.length > 0)
        attempt.updates.set(name.text, { topic, log, logOffset, qos: qosOf(headers), isEmpty: !value?.length, items });
    }
  }

  /** Called for each relayed message with the retain flag. */
  readonly noteRelayed = (message: Outgoing, levels: readonly string[]): void => {
    for (const attempt of this.attempts) {
      const items = itemsMatching(attempt, levels);
      if (items.length > 0) attempt.updates.set(message.topic, { relayed: detached(message), items });
    }
  };

  #subscribe(session: Session, link: Link, commands: readonly SubscribeCommand[], done: Done): void {
    const items = this.#admit(session, link, commands);
    const attempt: Attempt = { session, link, commands, items, done, retaining: [], table: null, updates: new Map() };
    this.attempts.add(attempt);
    gatherEach(
      items.filter(({ kind, reason }) => kind !== 'plain' && !isFailure(reason)),
      (item, joined: Done) => this.#join(session, item, joined),
      (failures) => {
        const failure = failures.find(Boolean) ?? null;
        if (failure !== null || !items.some(isOwn)) this.#finish(attempt, failure, NO_MATCHES);
        else
          this.#environment.relays.wake(
            items.map(({ filter }) => filter),
            () => this.#catchUp(attempt),
          );
      },
    );
  }

  #unsubscribe(session: Session, link: Link, commands: readonly UnsubscribeCommand[], done: Done): void {
    this.#environment.host.barrier((failure) => {
      if (failure !== null || session.link !== link) return done(failure ?? DISCONNECTED);
      gatherEach(
        commands.flatMap(({ filters }) => filters),
        (filter, removed: (reason: number) => void) =>
          this.#remove(session, existingName(session, link.packetSender.principal.user, filter) ?? filter, removed),
        (reasons) => {
          if (session.link !== link) return done(DISCONNECTED);
          for (const { packetId, filters } of commands)
            link.packetSender.acknowledge('unsuback', packetId, reasons.splice(0, filters.length));
          done(null);
        },
      );
    });
  }

  #remove(session: Session, text: string, done: (reason: number) => void): void {
    const { kind, filter } = parseFilter(text) ?? { kind: 'shared', filter: '' };
    const exists = kind === 'plain' ? this.#store.matcher.table.has(session, filter) : session.groups?.has(text);
    if (exists) this.#presence.emit(session, { type: 'mqttUnsubscribed', filter: text });
    if (exists && kind !== 'shared') this.#store.change(session, { type: 'unsubscribed', filter });
    if (!exists || kind === 'plain') done(exists ? REASON.success : REASON.noSubscriptionExisted);
    else {
      this.#store.change(session, { type: 'groupUnsubscribed', filter: text });
      session.link?.packetSender.flush();
      const leave: GroupCommand = { op: 'leave', group: text, client: session.client };
      this.#environment.ask(coordinatorOfScope(text), leave, () => done(REASON.success));
    }
  }

  #admit(session: Session, link: Link, commands: readonly SubscribeCommand[]): Item[] {
    const { principal } = link.packetSender;
    const { host, options: limits } = this.#environment;
    const added = new Set<string>();
    const room =
      host.checkShare(principal) === null
        ? limits.subscriptionsMax - session.subscriptionCount - (session.groups?.size ?? 0)
        : 0;
    let { freeBytes } = host.budget;
    const fits = (filter: string): boolean => {
      freeBytes -= subscriptionBytesMax(filter);
      if (freeBytes < 0) host.refusal('another subscription');
      return freeBytes >= 0;
    };
    return commands.flatMap(({ filters, subscriptionId: id, isProvisional = false }) =>
      filters.map(({ filter: given, options, refusal: denied }) => {
        const name = existingName(session, principal.user, given) ?? newName(this.#environment, principal, given);
        const [text, refused] = name === null ? [given, denied || REASON.notAuthorized] : [name, denied];
        const { kind, prefix, filter } = parseFilter(text) ?? { kind: 'plain', prefix: '', filter: '' };
        // An exclusive subscription that was interrupted has its group, but not its filter.
        const exists =
          (kind === 'shared' || this.#store.matcher.table.has(session, filter)) &&
          (kind === 'plain' || session.groups?.has(text));
        const needsRoom = !added.has(text) && !exists;
        const isNew = needsRoom || (!isProvisional && this.#provisional.get(link)?.delete(text) === true);
        const granted = Math.min(options & OPTION.qos, kind === 'shared' ? SHARED_QOS_MAX : 2);
        const reason = refused || (needsRoom && (added.size >= room || !fits(text)) ? REASON.quotaExceeded : granted);
        if (needsRoom && !isFailure(reason)) added.add(text);
        return {
          kind,
          prefix,
          filter,
          options,
          id,
          isNew,
          isProvisional,
          reason,
          firstSubscription: 0,
          subscriptionCount: 0,
        };
      }),
    );
  }

  /** The session records the subscription first, because the group may ask for it at any time. */
  #join(session: Session, item: Item, done: Done): void {
    const group = item.prefix + item.filter;
    const join: GroupCommand = { op: 'join', group, client: session.client, user: session.user };
    this.#store.change(session, { type: 'groupSubscribed', subscriptions: [[group, item.options, item.id]] });
    this.#environment.askPatiently<boolean>(coordinatorOfScope(group), join, (admitted) => {
      if (!admitted.ok || !admitted.value) this.#refuse(session, item);
      done(admitted.ok ? null : admitted.fault);
    });
  }

  /** The connection has checked the filters, but the command may have waited there and here. */
  #refuseDenied({ session, link, items, commands }: Attempt): void {
    const { security } = this.#environment;
    if (commands.some(({ rightsVersion }) => lagsBehind(security, rightsVersion))) return;
    for (const item of items)
      if (
        !isFailure(item.reason) &&
        authorizeFilter(security, link.packetSender.principal, item, this.#sources.mappings)
      )
        this.#refuse(session, item, REASON.notAuthorized);
  }

  /** An interrupted SUBSCRIBE must not keep others from a filter that its session does not receive. */
  #releaseExclusive({ session, items }: Attempt): void {
    if (this.#store.sessions.get(session.client) !== session) return;
    const isWanted = (filter: string): boolean =>
      this.#store.matcher.table.has(session, filter) ||
      [...this.attempts].some(
        (other) => other.session === session && other.items.some((item) => item.filter === filter),
      );
    for (const item of items) if (item.kind === 'exclusive' && !isWanted(item.filter)) this.#refuse(session, item);
  }

  #refuse(session: Session, item: Item, reason: number = REASON.quotaExceeded): void {
    const group = item.prefix + item.filter;
    item.reason = reason;
    if (item.isNew && item.kind === 'plain' && this.#store.matcher.table.has(session, item.filter))
      this.#store.change(session, { type: 'unsubscribed', filter: item.filter });
    if (!item.isNew || !session.groups?.has(group)) return;
    this.#store.change(session, { type: 'groupUnsubscribed', filter: group });
    this.#environment.ask(coordinatorOfScope(group), {
      op: 'leave',
      group,
      client: session.client,
    } satisfies GroupCommand);
  }

  #catchUp(attempt: Attempt): void {
    if (this.#environment.metadata.clustered && attempt.items.some(wantsRetained)) this.#queryWhileCatchingUp(attempt);
    else this.#sources.follow((unrouted) => this.#queryRetained(attempt, unrouted));
  }

  /**
   * Saves round trips between nodes. The updates are complete only from where routing has caught up, so the query is
   * repeated if its answer ends before that, or if an update has come in between.
   */
  #queryWhileCatchingUp(attempt: Attempt): void {
    let answer: Result<RetainedMatches> | undefined;
    let notedFrom: RetainedMatches['ends'] | undefined;
    const join = (): void => {
      if (answer === undefined || notedFrom === undefined) return;
      const ends = answer.ok && new Map(answer.value.ends);
      if (ends && notedFrom.some(([log, offset]) => (ends.get(log) ?? 0) < offset)) this.#queryRetained(attempt, null);
      else this.#answered(attempt, answer);
    };
    attempt.retaining = attempt.items.filter(wantsRetained);
    this.#sources.follow((unrouted) => {
      const isOvertaken = attempt.updates.size > 0;
      attempt.updates.clear();
      if (unrouted !== null || isOvertaken) return this.#queryRetained(attempt, unrouted);
      this.#selectUpdates(attempt);
      notedFrom = this.#sources.position;
      join();
    });
    this.#askStore(attempt, (result) => {
      answer = result;
      join();
    });
  }

  #queryRetained(attempt: Attempt, failure: Fault | null): void {
    attempt.retaining = attempt.items.filter(wantsRetained);
    this.#selectUpdates(attempt);
    if (failure !== null || attempt.retaining.length === 0) this.#finish(attempt, failure, NO_MATCHES);
    else this.#askStore(attempt, (result) => this.#answered(attempt, result));
  }

  #selectUpdates({ retaining }: Attempt): void {
    for (const { filter } of retaining) this.#interest.add(filter);
  }

  #askStore({ retaining }: Attempt, then: Respond<RetainedMatches>): void {
    const query: RetainedQuery = { op: 'retained', filters: retaining.map(({ filter }) => filter), takesRuns: true };
    this.#environment.askPatiently(RETAINED_COORDINATOR, query, then, QUERY_MS_MAX);
  }

  /** If the store has values, routing must reach its position, or the active filters would deliver older ones after them. */
  #answered(attempt: Attempt, result: Result<RetainedMatches>): void {
    const { host } = this.#environment;
    const isRouted = (log: PartitionId, end: number): boolean => !host.rerouting && (host.routedTo(log) ?? -1) >= end;
    if (!result.ok) this.#finish(attempt, result.fault, NO_MATCHES);
    else if (!hasValues(result.value) || result.value.ends.every(([log, end]) => isRouted(log, end)))
      this.#finish(attempt, null, result.value);
    else host.barrier((unrouted) => this.#finish(attempt, unrouted, result.value));
  }

  #finish(attempt: Attempt, failure: Fault | null, retained: RetainedMatches): void {
    const { session, link, commands, items, done } = attempt;
    this.attempts.delete(attempt);
    if (failure !== null || session.link !== link) {
      this.#releaseExclusive(attempt);
      done(failure ?? DISCONNECTED);
      return;
    }
    this.#refuseDenied(attempt);
    const runs = this.#fitting(attempt, retained);
    const own = items.filter((item) => isOwn(item) && (item.isNew || !item.isProvisional));
    this.#store.subscribe(session, own);
    for (const { isProvisional, filter } of own)
      if (isProvisional) this.#provisional.set(link, (this.#provisional.get(link) ?? new Set<string>()).add(filter));
    if (this.#sources.hasInterval) this.#store.expectUnsynced(session, items);
    for (const { kind, prefix, filter, reason } of items)
      if (kind === 'shared' && !isFailure(reason)) SharedFeed.start(this.#environment, session, link, prefix + filter);
    const reasons = items.map(({ reason }) => reason);
    for (const { packetId, filters } of commands) {
      const codes = reasons.splice(0, filters.length);
      if (packetId !== 0) link.packetSender.acknowledge('suback', packetId, codes);
    }
    this.#enqueueRetained(attempt, runs, retained);
    for (const { prefix, filter, options, reason, isNew, isProvisional } of items)
      if (!isFailure(reason) && !isProvisional)
        this.#presence.emit(session, {
          type: 'mqttSubscribed',
          filter: prefix + filter,
          options: (options & ~OPTION.qos) | reason,
          isNew,
        });
    const system = items.filter((item) => wantsRetained(item) && isSystemName(item.filter));
    if (system.length > 0) this.#system.sendCurrent(session, system);
    done(null);
  }

  /** Refuses each filter whose retained messages do not fit in memory, because granting it promises all of them. */
  #fitting({ session, retaining }: Attempt, { runs, refused }: RetainedMatches): readonly Run[] {
    const counts = new Map<number, number>();
    for (const [index, , , count] of runs) counts.set(index, (counts.get(index) ?? 0) + count);
    for (const index of refused) this.#refuse(session, retaining[index] as Item);
    let total = 0;
    for (const [index, count] of counts) {
      // An existing subscription keeps working, because its entries can spill.
      if (!retaining[index]?.isNew || this.#store.hasRoomFor(session, total + count)) total += count;
      else this.#refuse(session, retaining[index] as Item);
    }
    return runs.filter(([index]) => isOwn(retaining[index] as Item));
  }

  #enqueueRetained(attempt: Attempt, runs: readonly Run[], retained: RetainedMatches): void {
    const { session, link, retaining } = attempt;
    const { now } = this.#environment;
    const updates = unseenBy(retained, attempt);
    const overtaken = new Set(updates.map(([name]) => name));
    const send = (message: Outgoing, item: Item): void => {
      if (isOwn(item))
        link.feed.sendVolatile({ ...message, retain: message.payload.length > 0, ids: idsOf(item) }, now, true);
    };
    const start = session.queue?.nextPosition ?? 0;
    let loggedEnd = start;
    const enqueue = ({ topic, log, logOffset }: Reference, item: Item, published: number, retain: boolean): void => {
      const qos = Math.min(published, item.reason);
      const tag = tagOf(qos, retain, this.#sources.prefixOf(topic) ?? 0, idsOf(item));
      this.#store.enqueueRetained(session, log, logOffset, { tag, transient: qos === 0 });
      if (qos > 0) loggedEnd = this.#store.queueOf(session).nextPosition;
    };
    for (const run of runs) {
      const [index, topic, log] = run;
      forEachMatch(run, (logOffset, qos) => enqueue({ topic, log, logOffset }, retaining[index] as Item, qos, true));
    }
    // A run has no names. They become known when its messages are read for delivery.
    this.#store.supersede(session, start, loggedEnd, overtaken);
    for (const [index, name, payload, headers] of retained.unsaved)
      if (!overtaken.has(name))
        send(volatileOf(name, this.#sources.defaultTopic, payload, headers, now), retaining[index] as Item);
    for (const [, update] of updates)
      for (const item of update.items.filter(isOwn)) {
        if ('relayed' in update) send(update.relayed, item);
        else enqueue(update, item, update.qos, !update.isEmpty);
      }
  }
}
