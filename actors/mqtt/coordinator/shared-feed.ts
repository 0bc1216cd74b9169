/** Polls the queue of a shared subscription on behalf of one connected member. */

import { OPTION } from '../../../src/model/mqtt/topics.ts';
import { coordinatorOfScope } from '../../../src/model/queue.ts';
import type { Qos } from '../../../src/protocols/mqtt/packets.ts';
import { NO_IDS } from '../../../src/routing/matcher.ts';
import type { Subscription } from '../../../src/routing/subscription-table.ts';
import { mqttOrigin } from '../../plugins/origin.ts';
import { freshUuid } from '../../uuid.ts';
import { type Environment, RETRY_MS, type Respond } from './environment.ts';
import type { GroupCommand } from './groups.ts';
import { detached, type Feed, type Outgoing } from './outbox.ts';
import type { Link, Session } from './session.ts';

/** Pause after a message that the member may not read. The other members get it meanwhile. */
const DENIED_RETRY_MS = 5_000;

export class SharedFeed implements Feed {
  readonly group: string;
  readonly #environment: Environment;
  readonly #session: Session;
  readonly #link: Link;
  readonly #owner: string;
  #finished: number[] = [];
  #unfinished = 0;
  #isPolling = false;
  #isClosed = false;

  /** Starts polling at the next flush of the outbox, unless the connection already polls this group. */
  static start(environment: Environment, session: Session, link: Link, group: string): void {
    const { outbox } = link;
    if (!outbox.feeds.some((feed) => feed instanceof SharedFeed && feed.group === group))
      outbox.feeds = [...outbox.feeds, new SharedFeed(environment, session, link, group)];
  }

  private constructor(environment: Environment, session: Session, link: Link, group: string) {
    this.#environment = environment;
    this.#session = session;
    this.#link = link;
    this.group = group;
    this.#owner = freshUuid(environment.host.context.random);
  }

  finished(position: number): void {
    this.#finished.push(position);
    this.#unfinished--;
  }

  advance(): void {
    const { group } = this;
    const { quota, room, isResending } = this.#link.outbox;
    this.#acknowledge();
    if (this.#subscription === undefined) this.#unsubscribed();
    if (this.#subscription === undefined || this.#isPolling || isResending || quota <= 0 || room === 0) return;
    this.#isPolling = true;
    const { user, address } = this.#link.outbox.principal;
    const holder = mqttOrigin(this.#session.client, user, address);
    this.#ask<Outgoing[]>({ op: 'poll', group, owner: this.#owner, holder, messages: quota, bytes: room }, (result) => {
      if (result.ok) this.#polled(result.value);
      else if (!this.#isClosed) this.#restart(RETRY_MS);
    });
  }

  recheck(): void {
    const { outbox, feed } = this.#link;
    const denied = outbox.withdraw(this, (message) => feed.isDenied(message));
    if (denied.length > 0) this.#restart(DENIED_RETRY_MS);
    this.#giveBack(denied);
  }

  close(): void {
    const { outbox } = this.#link;
    this.#isClosed = true;
    outbox.feeds = outbox.feeds.filter((feed) => feed !== this);
    this.#acknowledge();
    this.#ask({ op: 'release', group: this.group, owner: this.#owner });
    this.#giveBack(outbox.withdraw(this));
  }

  #acknowledge(): void {
    if (this.#finished.length > 0)
      this.#ask({ op: 'ack', group: this.group, owner: this.#owner, positions: this.#finished.splice(0) });
  }

  /** Deliveries that have started are completed [MQTT-3.10.4-3], and the others go to the remaining members. */
  #unsubscribed(): void {
    const unsent = this.#link.outbox.withdraw(this);
    if (unsent.length > 0 || this.#unfinished === 0) this.close();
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
        this.#link.outbox.flush();
      }
    }
    this.#giveBack(messages);
  }

  /** Call after {@link SharedFeed.close}, which returns only the messages that have a lease. */
  #giveBack(messages: readonly Outgoing[]): void {
    const unleased = messages.filter(({ position }) => position < 0).map(detached);
    if (unleased.length > 0) this.#ask({ op: 'return', group: this.group, messages: unleased });
  }

  #deliver(messages: readonly Outgoing[], { options, id }: Subscription): void {
    const { now } = this.#environment;
    const ids = id === 0 ? NO_IDS : [id];
    for (const message of messages) {
      const qos = Math.min(message.qos, options & OPTION.qos) as Qos;
      const retain = message.retain && (options & OPTION.retainAsPublished) !== 0;
      if (message.position >= 0) this.#unfinished++;
      this.#link.outbox.offer(this, { ...message, qos, retain, ids }, now);
    }
    this.#isPolling = false;
    this.#link.outbox.flush();
  }

  /** Continues as a new owner, so that late acknowledgements cannot match positions that a failover has reassigned. */
  #restart(delayMs: number): void {
    this.close();
    this.#environment.host.after(delayMs, () => {
      if (this.#subscription === undefined) return;
      this.#ask({ op: 'join', group: this.group, client: this.#session.client, user: this.#session.user }, () => {
        if (this.#subscription === undefined) return;
        SharedFeed.start(this.#environment, this.#session, this.#link, this.group);
        this.#link.outbox.flush();
      });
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
