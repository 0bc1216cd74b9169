/** Polls the queue of a shared subscription on behalf of one connected member. */

import { NO_IDS } from '../../../src/core/routing/matcher.ts';
import type { Subscription } from '../../../src/core/routing/subscription-table.ts';
import { OPTION } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import type { Qos } from '../../../src/protocols/mqtt/packets.ts';
import { mqttOrigin } from '../../plugins/origin.ts';
import { MOVE_RETRY_MS } from '../../queue-coordinator/contract.ts';
import { freshUuid } from '../../uuid.ts';
import { type Environment, RETRY_MS, type Respond } from './environment.ts';
import type { GroupCommand } from './groups.ts';
import { detached, type Feed, type Outgoing } from './packet-sender.ts';
import type { Link, Session } from './session.ts';

/** Pause after a message that the member may not read. The other members get it meanwhile. */
const DENIED_RETRY_MS = 5_000;

/** What restores a feed after a planned move. */
export interface SharedNote {
  readonly group: string;
  readonly owner: string;
  readonly sent: readonly (readonly [packetId: number, position: number])[];
  readonly finished: readonly number[];
}

export class SharedFeed implements Feed {
  readonly group: string;
  readonly #environment: Environment;
  readonly #session: Session;
  readonly #link: Link;
  readonly #owner: string;
  #finished: number[] = [];
  readonly #unfinished = new Set<number>();
  /** The positions of each `ack` that has no response yet. */
  readonly #acking = new Set<readonly number[]>();
  #isRejoining = false;
  #isPolling = false;
  #isClosed = false;
  #isPaced = false;

  /** Starts polling at the next flush of the packet sender, unless the connection already polls this group. */
  static start(environment: Environment, session: Session, link: Link, group: string): void {
    const { packetSender } = link;
    if (!packetSender.feeds.some((feed) => feed instanceof SharedFeed && feed.group === group))
      packetSender.feeds = [...packetSender.feeds, new SharedFeed(environment, session, link, group)];
  }

  static takeOver(environment: Environment, session: Session, link: Link, note: SharedNote): void {
    const feed = new SharedFeed(environment, session, link, note.group, note.owner);
    link.packetSender.feeds = [...link.packetSender.feeds, feed];
    feed.#finished = [...note.finished];
    for (const [packetId, position] of note.sent) {
      link.packetSender.borrowed.add(packetId, feed, position);
      feed.#unfinished.add(position);
    }
    feed.rejoin();
  }

  private constructor(environment: Environment, session: Session, link: Link, group: string, owner?: string) {
    this.#environment = environment;
    this.#session = session;
    this.#link = link;
    this.group = group;
    this.#owner = owner ?? freshUuid(environment.host.context.random);
  }

  /** Ends the poll before a planned move. Its QoS 0 messages have no lease, so they would be lost on the way. */
  recall(then: Respond): void {
    this.#ask({ op: 'recall', group: this.group, owner: this.#owner }, then);
  }

  handOver(): SharedNote {
    return {
      group: this.group,
      owner: this.#owner,
      sent: this.#link.packetSender.borrowed.of(this),
      finished: this.#unconfirmed,
    };
  }

  get #unconfirmed(): number[] {
    return [...this.#acking, this.#finished].flat();
  }

  /** Keeps the member's leases after a planned move of its own coordinator or of the group's. */
  rejoin(): void {
    if (this.#isRejoining || this.#isClosed) return;
    this.#isRejoining = true;
    const held = [...this.#unfinished, ...this.#unconfirmed];
    this.#askSuccessor<boolean>({ op: 'rejoin', group: this.group, owner: this.#owner, held }, (isKnown) => {
      this.#isRejoining = false;
      this.#isPolling = false;
      if (this.#isClosed) return;
      if (isKnown.ok && isKnown.value) this.#link.packetSender.flush();
      else this.#failOver();
    });
  }

  /** The actor that has ended may not have had the group. A poll that is under way would show that. */
  coordinatorEnded(): void {
    if (!this.#isPolling) this.rejoin();
  }

  /** The member's deliveries wait for its fetch quota. */
  paced(): void {
    if (!this.#isPaced) this.#askSuccessor({ op: 'paced', group: this.group });
    this.#isPaced = true;
  }

  finished(position: number): void {
    this.#finished.push(position);
    this.#unfinished.delete(position);
  }

  advance(): void {
    const { group } = this;
    const { quota, room, isResending } = this.#link.packetSender;
    this.#acknowledge();
    if (this.#subscription === undefined) this.#unsubscribed();
    if (
      this.#subscription === undefined ||
      this.#isPolling ||
      this.#isRejoining ||
      this.#environment.isLeaving ||
      isResending ||
      quota <= 0 ||
      room === 0
    )
      return;
    this.#isPolling = true;
    const { user, address } = this.#link.packetSender.principal;
    const holder = mqttOrigin(this.#session.client, user, address);
    this.#ask<Outgoing[]>({ op: 'poll', group, owner: this.#owner, holder, messages: quota, bytes: room }, (result) => {
      if (result.ok) this.#polled(result.value);
      else if (result.fault.moved) this.rejoin();
      else if (!this.#isClosed) this.#failOver();
    });
  }

  recheck(): void {
    const { packetSender, feed } = this.#link;
    const denied = packetSender.withdraw(this, (message) => feed.isDenied(message));
    if (denied.length > 0) this.#restart(DENIED_RETRY_MS);
    this.#giveBack(denied);
  }

  close(): void {
    const { packetSender } = this.#link;
    this.#isClosed = true;
    packetSender.feeds = packetSender.feeds.filter((feed) => feed !== this);
    this.#acknowledge();
    this.#askSuccessor({ op: 'release', group: this.group, owner: this.#owner, sent: packetSender.borrowed.of(this) });
    this.#giveBack(packetSender.withdraw(this));
  }

  #acknowledge(): void {
    if (this.#finished.length === 0) return;
    const positions = this.#finished.splice(0);
    this.#acking.add(positions);
    this.#askSuccessor({ op: 'ack', group: this.group, owner: this.#owner, positions }, () =>
      this.#acking.delete(positions),
    );
  }

  /** Deliveries that have started are completed [MQTT-3.10.4-3], and the others go to the remaining members. */
  #unsubscribed(): void {
    const unsent = this.#link.packetSender.withdraw(this);
    if (unsent.length > 0 || this.#unfinished.size === 0) this.close();
    this.#giveBack(unsent);
  }

  get #subscription(): Subscription | undefined {
    return this.#session.link === this.#link ? this.#session.groups?.get(this.group) : undefined;
  }

  #polled(messages: readonly Outgoing[]): void {
    const subscription = this.#subscription;
    if (!this.#isClosed) {
      if (subscription === undefined) this.#restart(RETRY_MS);
      else if (!messages.some((message) => this.#link.feed.isDenied(message))) {
        this.#deliver(messages, subscription);
        return;
      } else {
        this.#restart(DENIED_RETRY_MS);
        // Ends the step, within which the session's feed remembers an allowed name.
        this.#link.packetSender.flush();
      }
    }
    this.#giveBack(messages);
  }

  /** Call after {@link SharedFeed.close}, which returns only the messages that have a lease. */
  #giveBack(messages: readonly Outgoing[]): void {
    const unleased = messages.filter(({ position }) => position < 0).map(detached);
    if (unleased.length > 0) this.#askSuccessor({ op: 'return', group: this.group, messages: unleased });
  }

  #deliver(messages: readonly Outgoing[], { options, id }: Subscription): void {
    const { now } = this.#environment;
    const ids = id === 0 ? NO_IDS : [id];
    for (const message of messages) {
      const qos = Math.min(message.qos, options & OPTION.qos) as Qos;
      const retain = message.retain && (options & OPTION.retainAsPublished) !== 0;
      if (message.position >= 0) this.#unfinished.add(message.position);
      const mayHaveHad =
        message.earlierId !== undefined || message.followsFailure || this.#link.packetSender.hasFailedOver;
      const isRepeated = message.isRepeated === true && mayHaveHad; // [MQTT-3.3.1-1]
      this.#link.packetSender.offer(this, { ...message, qos, retain, ids, isRepeated }, now);
    }
    this.#isPolling = false;
    this.#link.packetSender.flush();
  }

  #failOver(): void {
    this.#link.packetSender.hasFailedOver = true;
    this.#restart(RETRY_MS);
  }

  /** Continues as a new owner, so that late acknowledgements cannot match positions that a failover has reassigned. */
  #restart(delayMs: number): void {
    this.close();
    this.#environment.host.after(delayMs, () => {
      if (this.#subscription === undefined) return;
      this.#ask({ op: 'join', group: this.group, client: this.#session.client, user: this.#session.user }, () => {
        if (this.#subscription === undefined) return;
        SharedFeed.start(this.#environment, this.#session, this.#link, this.group);
        this.#link.packetSender.flush();
      });
    });
  }

  /** Repeats the command if the group's coordinator is moving. */
  #askSuccessor<T>(command: GroupCommand, then?: Respond<T>): void {
    this.#ask<T>(command, (result) => {
      if (result.ok || !result.fault.moved) then?.(result);
      else this.#environment.host.after(MOVE_RETRY_MS, () => this.#askSuccessor(command, then));
    });
  }

  #ask<T>(command: GroupCommand, then?: Respond<T>): void {
    this.#environment.ask(
      coordinatorOfScope(this.group),
      command,
      then,
      command.op === 'poll' ? Number.POSITIVE_INFINITY : undefined,
    );
  }
}
