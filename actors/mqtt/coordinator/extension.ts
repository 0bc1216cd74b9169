/** The MQTT extension of a queue coordinator: it passes commands, state records and messages to its parts. */

import type { Address } from '../../../runtime/actor.ts';
import { localName } from '../../../runtime/address.ts';
import type { Readers } from '../../../src/core/access/foreign-consumers.ts';
import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import { mqttTopicOf } from '../../../src/model/budgets/app.ts';
import type { TopicSizes } from '../../../src/model/budgets/app-storage.ts';
import { failed, ok } from '../../../src/model/faults.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import type { MqttQuery } from '../../../src/model/mqtt/reports.ts';
import { coordinatorOfScope, type IndexedQueueRef } from '../../../src/model/queues/queue.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { queueCoordinatorAddress } from '../../queue-coordinator/contract.ts';
import type { Addressee, ExtensionHost, QueueExtension, QueueHandle } from '../../queue-coordinator/extension.ts';
import {
  type ClaimCommand,
  type ConnectCommand,
  INTEREST,
  type InheritCommand,
  type LinkCommand,
  type RelayCommand,
  type ResumeCommand,
  type RetainCommand,
  type SaveCommand,
  type START_MQTT,
  type TallyCommand,
} from '../contract.ts';
import { addresseesOf } from './addressees.ts';
import { Environment, RETAINED_COORDINATOR, type Respond, refusal } from './environment.ts';
import { receiveExactlyOnce } from './exactly-once.ts';
import { type GroupCommand, type GroupNote, type GroupRecord, Groups } from './groups.ts';
import { Handover, type Sender } from './handover.ts';
import { Interest } from './interest.ts';
import { Lifecycle, type LinkNote, type UnsentNote } from './lifecycle.ts';
import { Presence } from './presence.ts';
import { belongsTo, describeSession, listSessions } from './reports.ts';
import { type RetainedRecord, RetainedStore } from './retained.ts';
import { deleteRetained, listRetained } from './retained-admin.ts';
import type { RetainedQuery } from './retained-matches.ts';
import { Routing } from './routing.ts';
import { type SessionRecord, SessionStore } from './session.ts';
import { SharedFeed } from './shared-feed.ts';
import { Sources, type SourcesRecord, type SyncCommand } from './sources.ts';
import { Statistics } from './statistics.ts';
import { Subscriptions } from './subscriptions.ts';
import { SystemTopics } from './system-topics.ts';
import { VolatileRouting } from './volatile-routing.ts';
import { type WillRecord, Wills } from './wills.ts';

export type MqttRecord = SourcesRecord | SessionRecord | WillRecord | GroupRecord | RetainedRecord;
type Command =
  | ConnectCommand
  | LinkCommand
  | SyncCommand
  | typeof START_MQTT.command
  | RetainedQuery
  | ClaimCommand
  | ResumeCommand
  | RetainCommand
  | SaveCommand
  | InheritCommand
  | RelayCommand
  | TallyCommand
  | GroupCommand
  | MqttQuery;

const SWEEP_INTERVAL_MS = 60_000;

export class MqttExtension implements QueueExtension<MqttRecord, Command> {
  readonly selector: Interest;
  readonly #environment: Environment;
  readonly #sources: Sources;
  readonly #store: SessionStore;
  readonly #handover: Handover;
  readonly #wills: Wills;
  readonly #groups: Groups;
  readonly #lifecycle: Lifecycle;
  readonly #system: SystemTopics;
  readonly #subscriptions: Subscriptions;
  readonly #retained: RetainedStore | null;
  readonly #routing: Routing;
  readonly #volatile: VolatileRouting;
  readonly #presence: Presence;
  readonly #statistics: Statistics;
  #hasTimers = false;

  constructor(host: ExtensionHost) {
    const environment = new Environment(host);
    const store = new SessionStore(environment);
    const sources = new Sources(environment, {
      needsRecords: () => this.#retained !== null || !this.mayLag,
      announced: (mappings) => {
        for (const { link } of this.#lifecycle.connected.values())
          link?.packetSender.afterOutput(() => link.packetSender.push({ type: 'mqttMappings', mappings }));
      },
      changed: () => this.selector.mappingsChanged(),
    });
    this.selector = new Interest(environment, sources, store, {
      pendingFilters: () => this.#subscriptions.pendingFilters(),
      mayLag: () => this.mayLag,
      skipped: (counts) => this.#routing.countSkipped(counts),
    });
    this.#environment = environment;
    this.#store = store;
    this.#sources = sources;
    this.#handover = new Handover(host.mover);
    this.#wills = new Wills(environment, sources, this.#handover);
    this.#groups = new Groups(environment, sources, store);
    this.#presence = new Presence(environment);
    this.#lifecycle = new Lifecycle(environment, sources, store, this.#wills, this.#handover, this.#presence);
    this.#statistics = new Statistics(environment, store, this.#lifecycle.connected);
    this.#volatile = new VolatileRouting(environment, sources, store, this.#groups);
    this.#system = new SystemTopics(environment, store, this.#volatile);
    this.#subscriptions = new Subscriptions(environment, sources, store, this.#system, this.#presence, this.selector);
    this.#retained = host.log === RETAINED_COORDINATOR ? new RetainedStore(environment, sources) : null;
    this.#routing = new Routing(environment, sources, store, this.#subscriptions, this.#retained, this.#presence);
  }

  apply(record: MqttRecord): void {
    switch (record.type) {
      case 'sources':
        this.#sources.apply(record);
        break;
      case 'will':
      case 'willDue':
      case 'willEnded':
        this.#wills.apply(record);
        break;
      case 'group':
      case 'joined':
      case 'left':
        this.#groups.apply(record);
        break;
      case 'retained':
      case 'retainedBlock':
      case 'retainedDeleted':
        this.#retained?.apply(record);
        break;
      default:
        this.#store.apply(record);
    }
  }

  *snapshot(): Generator<MqttRecord> {
    for (const part of [this.#sources, this.#store, this.#wills, this.#groups, this.#retained])
      yield* part?.snapshot() ?? [];
  }

  loaded(): void {
    if (this.#sources.inUse) {
      this.#retained?.start();
      this.#sources.topicsChanged();
      this.#startTimers();
    }
    this.#lifecycle.loaded();
    this.#wills.loaded();
    this.#groups.sweep();
  }

  draining(): void {
    this.#retained?.saveNow();
    for (const session of this.#lifecycle.connected.values()) this.#store.syncIds(session);
  }

  checkInvariants(): void {
    for (const { link } of this.#lifecycle.connected.values()) link?.packetSender.checkInvariants();
  }

  deposed(): void {
    this.#retained?.succession.bequeath();
  }

  finish(done: () => void): void {
    this.#environment.isLeaving = true;
    gatherEach<SharedFeed, unknown>(
      [...this.#sharedFeeds()],
      (feed, recalled) => feed.recall(recalled),
      () => (this.#retained === null ? done() : this.#retained.saveFromNowOn(done)),
    );
  }

  *handOver(): Generator<LinkNote | UnsentNote | GroupNote> {
    yield* this.#lifecycle.handOver();
    yield* this.#groups.handOver();
  }

  takeOver(note: LinkNote | UnsentNote | GroupNote): void {
    const { arrivals } = this.#environment.host;
    if ('group' in note) this.#groups.takeOver(note);
    else if ('unsent' in note) this.#store.sessions.get(note.client)?.link?.feed.takeOver(note.unsent);
    else
      this.#lifecycle.takeOver(
        note,
        arrivals.expect(note.outbox.address, (absent) => this.down(absent, false)),
      );
  }

  keepsLeases({ ref }: QueueHandle): boolean {
    return ref.name === 'session' || ref.name === 'shared';
  }

  readersOf({ ref }: QueueHandle): Readers | undefined {
    const { name, scope = '' } = ref as IndexedQueueRef;
    if (name === 'shared') return this.#groups.usersOf(scope);
    const session = name === 'session' ? this.#store.sessions.get(scope) : undefined;
    return session && [session.peer?.username ?? session.reader?.user];
  }

  topicOf({ runAs }: QueueHandle): string {
    return mqttTopicOf(runAs?.user ?? '');
  }

  storedCopies(): TopicSizes {
    return this.#retained?.storedCopies() ?? [];
  }

  /** The output keeps flowing, so that fewer QoS 0 messages have to be handed over. */
  servesToTheEnd({ op }: Command): boolean {
    return op === 'progress' || op === 'resume';
  }

  topicsChanged(): void {
    this.#sources.topicsChanged();
  }

  /** A connection that ends by itself detaches first, so this one has crashed or become unreachable. */
  down(address: Address, hasMoved: boolean): void {
    const session = this.#lifecycle.connected.get(address.name);
    this.#handover.release(address.name);
    session?.link?.packetSender.push({
      type: 'mqttClose',
      reason: REASON.serverBusy,
      text: 'the session was unreachable',
    });
    if (session !== undefined) this.#lifecycle.connectionLost(session);
    else if (address.name.startsWith('queue-coordinator/')) {
      this.#groups.coordinatorDown(address, hasMoved);
      this.#followGroups(address);
    }
  }

  /** A member that has no room for messages has no poll whose failure would tell it that its group's coordinator has ended. */
  #followGroups({ node, name }: Address): void {
    const isAffected = ({ group }: SharedFeed): boolean =>
      queueCoordinatorAddress(node, coordinatorOfScope(group)).name === localName(name);
    for (const feed of this.#sharedFeeds()) if (isAffected(feed)) feed.coordinatorEnded();
  }

  *#sharedFeeds(): Generator<SharedFeed> {
    for (const { link } of this.#lifecycle.connected.values())
      for (const feed of link?.packetSender.feeds ?? []) if (feed instanceof SharedFeed) yield feed;
  }

  route(message: StoredMessage, add: (queue: QueueHandle, options?: EnqueueOptions) => void): void {
    this.#routing.route(message, add);
  }

  addressees(message: StoredMessage): Iterable<Addressee> {
    return addresseesOf(this.#environment, this.#store, this.#sources, message);
  }

  /** Without subscriptions, only the retained store reads records, and its queries wait for a barrier. */
  get mayLag(): boolean {
    return this.#store.matcher.table.size + this.#subscriptions.attempts.size + this.#groups.joining === 0;
  }

  get marksRedeliveries(): boolean {
    return this.#store.matcher.table.size > 0;
  }

  routed(): void {
    this.#routing.endTurn();
  }

  command(command: Command, from: Address, respond: Respond): void {
    if ('group' in command) {
      this.#startTimers();
      this.#groups.command(command, from, respond);
      return;
    }
    switch (command.op) {
      case 'connect':
        this.#startTimers();
        this.#lifecycle.connect(command, from, respond);
        break;
      case 'resume':
        this.#startTimers();
        this.#lifecycle.resume(command, from, respond);
        break;
      case 'start':
        this.#startTimers();
        this.#sources.whenReady((failure) => respond(failure === null ? ok(null) : refusal(failure)));
        break;
      case 'relay':
      case 'events':
        this.#relayed(command, from, respond);
        break;
      case 'retain':
        this.#retained?.retain(command, respond);
        break;
      case 'save':
        this.#retained?.saveFromNowOn(() => respond(ok(null)));
        break;
      case 'inherit':
        this.#retained?.inherit(command, respond);
        break;
      case 'tally':
        this.#statistics.tally(command);
        respond(ok(null));
        break;
      case 'sync': {
        this.#startTimers();
        const failure = this.#retained?.start();
        if (failure) respond(refusal(failure));
        else this.#sources.sync(command, respond);
        break;
      }
      case 'retained':
        if ('claims' in command) this.#retained?.claim(command, respond);
        else this.#retained?.query(command, respond);
        break;
      case 'handover':
        this.#handover.whenSettled(from.name, command.client, command.topic, () => respond(ok(null)));
        break;
      case 'statistics':
        respond(ok(this.#statistics.report(this.#retained?.size ?? 0)));
        break;
      case 'list':
        respond(ok(listSessions(this.#store, command)));
        break;
      case 'describe':
        respond(ok(describeSession(this.#store, command)));
        break;
      case 'deleteSession': {
        const { clientId, users } = command;
        const found = belongsTo(users, this.#store.sessions.get(clientId)) && this.#lifecycle.delete(clientId);
        this.#environment.host.whenCommitted(() => respond(ok(found)));
        break;
      }
      case 'listRetained':
        listRetained(this.#environment, this.#sources, this.#retained as RetainedStore, command, respond);
        break;
      case 'deleteRetained':
        deleteRetained(this.#environment, this.#sources, this.#retained as RetainedStore, command, respond);
        break;
      case 'exactlyOnce': {
        const sender = this.#senderOf(from);
        const link = sender?.session.link;
        const mayContinue = (): boolean =>
          this.#handover.senderOf(from.name) !== undefined ||
          (this.#lifecycle.connected.has(from.name) && sender?.session.link === link);
        if (sender === undefined) this.#refuseUnlinked(respond);
        else receiveExactlyOnce(this.#environment, this.#sources, this.#store, sender, mayContinue, command, respond);
        break;
      }
      default:
        this.#linkCommand(command, from, respond);
    }
  }

  /** A replaced connection finishes its messages, and its successor waits for that. */
  #senderOf({ name }: Address): Sender | undefined {
    const session = this.#lifecycle.connected.get(name);
    if (!session?.link || session.link.packetSender.isSuspended) return this.#handover.senderOf(name);
    return { session, principal: session.link.packetSender.principal };
  }

  /** Waiting for the commit lets the notice of a takeover arrive first. */
  #refuseUnlinked(respond: Respond): void {
    this.#environment.host.whenLogged(() => respond(failed('UNAVAILABLE', 'the connection has lost its session')));
  }

  #linkCommand(
    command: Exclude<LinkCommand, { readonly op: 'handover' | 'exactlyOnce' }>,
    from: Address,
    respond: Respond,
  ): void {
    const session = this.#lifecycle.connected.get(from.name);
    if (command.op === 'disconnect' && !command.isDraining) this.#handover.release(from.name);
    if (!session?.link || (session.link.packetSender.isSuspended && command.op !== 'disconnect'))
      this.#refuseUnlinked(respond);
    else if (command.op === 'changes') this.#subscriptions.change(session, session.link, command.changes, respond);
    else if (command.op === 'progress') {
      if (command.denied) this.#presence.dropped(session, 'publish_denied', command.denied.topic, command.denied.count);
      if (command.discardsWill) this.#wills.disconnected(session.client, 'discard', session.expiry);
      if (command.isPaced) this.#store.setPaced(session, true);
      if (command.isPaced)
        for (const feed of session.link.packetSender.feeds) if (feed instanceof SharedFeed) feed.paced();
      session.link.packetSender.progress(command.acks, command.writtenBytes);
      respond(ok(null));
    } else {
      if (command.isDraining) this.#handover.hold(from.name, session.client);
      this.#lifecycle.disconnect(session, command.will, command.reason, command.sessionExpiry ?? session.expiry);
      respond(ok(null));
    }
  }

  #relayed(command: RelayCommand, from: Address, respond: Respond): void {
    const done = (): void => {
      const { table } = this.#store.matcher;
      const wantsAll = this.#subscriptions.attempts.size + this.#groups.joining > 0 || table.hasFilterUnder('$SYS');
      const interest = wantsAll ? INTEREST.all : table.size > 0 ? INTEREST.messages : 0;
      this.#environment.relays.told(from, interest);
      respond(ok(interest));
    };
    if (command.op === 'events') this.#volatile.events(command.events);
    if (command.op === 'events' || this.mayLag) done();
    else this.#volatile.relayed(command, this.#subscriptions.noteRelayed, done);
  }

  #startTimers(): void {
    if (this.#hasTimers) return;
    this.#hasTimers = true;
    this.#every(this.#environment.options.sysIntervalMs, () => {
      this.#statistics.sample();
      this.#system.update();
    });
    this.#every(SWEEP_INTERVAL_MS, () => {
      this.#groups.sweep();
      this.#retained?.sweep();
      this.#sources.unfollowIfIdle();
    });
  }

  #every(ms: number, run: () => void): void {
    this.#environment.host.after(ms, () => {
      run();
      this.#every(ms, run);
    });
  }
}
