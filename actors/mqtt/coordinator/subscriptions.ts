/**
 * SUBSCRIBE and UNSUBSCRIBE. The retained store runs on another coordinator, at its own position in the log. So a
 * SUBSCRIBE first starts to note retained updates here, then queries the store, and finally, in one step, queues the
 * store's values, the updates that the store had not seen, and activates the filters. An old value thus never follows
 * a newer one.
 */
import { type Fault, fault, ok } from '../../../src/model/faults.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { filterMatches, isSystemName, OPTION, type ParsedFilter, parseFilter } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../../src/model/queue.ts';
import { tagOf } from '../../../src/protocols/mqtt/delivery-tag.ts';
import { isFailure, REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { qosOf } from '../../../src/protocols/mqtt/records.ts';
import type { SubscribeCommand } from '../contract.ts';
import { type Environment, gather, RETAINED_COORDINATOR, type Respond, refusal } from './environment.ts';
import { type GroupCommand, SHARED_QOS_MAX } from './groups.ts';
import type { RetainedMatches, RetainedQuery } from './retained.ts';
import type { Link, Session, SessionStore } from './session.ts';
import { SharedFeed } from './shared-feed.ts';
import type { Sources } from './sources.ts';
import type { SystemTopics } from './system-topics.ts';

interface Item extends ParsedFilter {
  readonly options: number;
  readonly isNew: boolean;
  /** The SUBACK code. */
  reason: number;
}

type Reference = Pick<StoredMessage, 'topic' | 'log' | 'logOffset'>;

interface Attempt {
  readonly session: Session;
  readonly link: Link;
  readonly command: SubscribeCommand;
  readonly items: readonly Item[];
  readonly respond: Respond;
  /** The items that get retained messages. */
  retaining: readonly Item[];
  /** The latest retained update of each matching name. */
  readonly updates: Map<string, Reference & { readonly qos: number; readonly isEmpty: boolean }>;
}

const NO_MATCHES: RetainedMatches = { matches: [], ends: [] };
const DISCONNECTED = fault('UNAVAILABLE', 'the connection has lost its session');

const isOwn = ({ kind, reason }: Item): boolean => kind !== 'shared' && !isFailure(reason);
const wantsRetained = (item: Item): boolean =>
  isOwn(item) && (item.options & (item.isNew ? OPTION.noRetained : OPTION.noRetained | OPTION.retainedIfNew)) === 0;

export class Subscriptions {
  readonly attempts = new Set<Attempt>();
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #system: SystemTopics;

  constructor(environment: Environment, sources: Sources, store: SessionStore, system: SystemTopics) {
    this.#environment = environment;
    this.#sources = sources;
    this.#store = store;
    this.#system = system;
  }

  subscribe(session: Session, link: Link, command: SubscribeCommand, respond: Respond): void {
    const items = this.#admit(session, command);
    const attempt: Attempt = { session, link, command, items, respond, retaining: [], updates: new Map() };
    this.attempts.add(attempt);
    gather(
      items.filter(({ kind, reason }) => kind !== 'plain' && !isFailure(reason)),
      (item, done: (failure: Fault | null) => void) => this.#join(attempt, item, done),
      (failures) => {
        const failure = failures.find(Boolean) ?? null;
        if (failure !== null || !items.some(isOwn)) this.#finish(attempt, failure, NO_MATCHES);
        else this.#sources.follow((unrouted) => this.#queryRetained(attempt, unrouted));
      },
    );
  }

  /** Called for each routed record with the retain flag. */
  noteRetained({ topic, log, logOffset, headers, value }: StoredMessage, name: string): void {
    for (const { retaining, updates } of this.attempts)
      if (retaining.some(({ filter }) => filterMatches(filter, name)))
        updates.set(name, { topic, log, logOffset, qos: qosOf(headers), isEmpty: !value?.length });
  }

  unsubscribe(session: Session, link: Link, packetId: number, filters: readonly string[], respond: Respond): void {
    this.#environment.host.barrier((failure) => {
      if (failure !== null || session.link !== link) return respond(refusal(failure ?? DISCONNECTED));
      gather(
        filters,
        (filter, done: (reason: number) => void) => this.#remove(session, filter, done),
        (reasons) => {
          link.outbox.encoder.unsuback(packetId, reasons);
          this.#acknowledge(session, link, respond);
        },
      );
    });
  }

  #remove(session: Session, text: string, done: (reason: number) => void): void {
    const { kind, filter } = parseFilter(text) ?? { kind: 'shared', filter: '' };
    const exists = kind === 'plain' ? this.#store.matcher.table.has(session, filter) : session.groups?.has(text);
    if (exists && kind !== 'shared') this.#store.change(session, { type: 'unsubscribed', filter });
    if (!exists || kind === 'plain') done(exists ? REASON.success : REASON.noSubscriptionExisted);
    else {
      this.#store.change(session, { type: 'groupUnsubscribed', filter: text });
      session.link?.outbox.flush();
      const leave: GroupCommand = { op: 'leave', group: text, client: session.client };
      this.#environment.ask(coordinatorOfScope(text), leave, () => done(REASON.success));
    }
  }

  #admit(session: Session, { filters }: SubscribeCommand): Item[] {
    const { host, options: limits } = this.#environment;
    const added = new Set<string>();
    const room =
      host.full || host.checkShare(session.link?.outbox.principal) !== null
        ? 0
        : limits.subscriptionsMax - session.subscriptionCount - (session.groups?.size ?? 0);
    return filters.map(({ filter: text, options, refusal: refused }) => {
      const { kind, prefix, filter } = parseFilter(text) ?? { kind: 'plain', prefix: '', filter: '' };
      const isNew =
        !added.has(text) &&
        !(kind === 'plain' ? this.#store.matcher.table.has(session, filter) : session.groups?.has(text));
      const granted = Math.min(options & OPTION.qos, kind === 'shared' ? SHARED_QOS_MAX : 2);
      const reason = refused || (isNew && added.size >= room ? REASON.quotaExceeded : granted);
      if (isNew && !isFailure(reason)) added.add(text);
      return { kind, prefix, filter, options, isNew, reason };
    });
  }

  /** The session records the subscription first, because the group may ask for it at any time. */
  #join({ session, command }: Attempt, item: Item, done: (failure: Fault | null) => void): void {
    const group = item.prefix + item.filter;
    const join: GroupCommand = { op: 'join', group, client: session.client, user: session.user };
    this.#store.change(session, {
      type: 'groupSubscribed',
      subscriptions: [[group, item.options, command.subscriptionId]],
    });
    this.#environment.askPatiently<boolean>(coordinatorOfScope(group), join, (admitted) => {
      if (!admitted.ok || !admitted.value) {
        item.reason = REASON.quotaExceeded;
        if (item.isNew && session.groups?.has(group))
          this.#store.change(session, { type: 'groupUnsubscribed', filter: group });
      }
      done(admitted.ok ? null : admitted.fault);
    });
  }

  #queryRetained(attempt: Attempt, failure: Fault | null): void {
    attempt.retaining = attempt.items.filter(wantsRetained);
    const query: RetainedQuery = { op: 'retained', filters: attempt.retaining.map(({ filter }) => filter) };
    if (failure !== null || query.filters.length === 0) this.#finish(attempt, failure, NO_MATCHES);
    else
      this.#environment.askPatiently<RetainedMatches>(RETAINED_COORDINATOR, query, (result) => {
        if (result.ok) this.#environment.host.barrier((unrouted) => this.#finish(attempt, unrouted, result.value));
        else this.#finish(attempt, result.fault, NO_MATCHES);
      });
  }

  #finish(attempt: Attempt, failure: Fault | null, retained: RetainedMatches): void {
    const { session, link, command, items, respond } = attempt;
    this.attempts.delete(attempt);
    if (failure !== null || session.link !== link) {
      respond(refusal(failure ?? DISCONNECTED));
      return;
    }
    const own = items.filter(isOwn).map(({ filter, options }) => ({ filter, options, id: command.subscriptionId }));
    this.#store.subscribe(session, own);
    this.#enqueueRetained(attempt, retained);
    for (const { kind, prefix, filter, reason } of items)
      if (kind === 'shared' && !isFailure(reason)) SharedFeed.start(this.#environment, session, link, prefix + filter);
    if (command.packetId !== 0)
      link.outbox.encoder.suback(
        command.packetId,
        items.map(({ reason }) => reason),
      );
    this.#acknowledge(session, link, respond);
    const systemFilters = items
      .filter(wantsRetained)
      .map(({ filter }) => filter)
      .filter(isSystemName);
    if (systemFilters.length > 0) this.#system.sendCurrent(session, systemFilters, command.subscriptionId);
  }

  /** Responds behind the packet, so that the connection's later responses keep their order. */
  #acknowledge(session: Session, { outbox }: Link, respond: Respond): void {
    if (session.persistent) outbox.requireCommit();
    outbox.flush();
    outbox.afterOutput(() => respond(ok(null)));
  }

  #enqueueRetained({ session, command, retaining, updates }: Attempt, { matches, ends }: RetainedMatches): void {
    const ids = command.subscriptionId === 0 ? [] : [command.subscriptionId];
    const enqueue = ({ topic, log, logOffset }: Reference, qos: number, retain: boolean): void => {
      const tag = tagOf(qos, retain, this.#sources.prefixOf(topic) ?? 0, ids);
      this.#store
        .queueOf(session)
        ?.enqueue({ log, logOffset, value: null, headers: [], timestamp: -1 }, { tag, transient: qos === 0 });
    };
    for (const [index, qos, topic, log, logOffset] of matches)
      enqueue({ topic, log, logOffset }, Math.min(qos, (retaining[index] as Item).reason), true);
    const endOf = new Map(ends);
    for (const [name, update] of updates) {
      if (update.logOffset < (endOf.get(update.log) ?? 0)) continue;
      for (const { filter, reason } of retaining)
        if (filterMatches(filter, name)) enqueue(update, Math.min(update.qos, reason), !update.isEmpty);
    }
  }
}
