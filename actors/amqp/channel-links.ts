/**
 * The coordinators that a channel uses, and the prefetch limit that its consumers share. While the channel has had one
 * consumer, or the virtual host has one coordinator, that coordinator applies the limit. Otherwise the channel does, by
 * lending its free credit to the coordinators that have messages, in turn.
 */
import type { Answer, ChannelId, DeliveryOrigin, PrefetchCommand, SessionCommand, SettledRange } from './contract.ts';
import type { CoordinatorLink } from './coordinator-link.ts';
import type { Coordinators } from './coordinators.ts';

type Done = (answer: Answer) => void;

/** The consumers' unacked messages from one session. */
interface Held {
  epoch: number;
  count: number;
}

export class ChannelLinks {
  readonly #coordinators: Coordinators;
  readonly #channel: ChannelId;
  readonly #held = new Map<CoordinatorLink, Held>();
  #prefetch: PrefetchCommand;
  #consumersStarted = 0;
  #starved: CoordinatorLink[] = [];
  #lent = 0;

  constructor(coordinators: Coordinators, channel: ChannelId) {
    this.#coordinators = coordinators;
    this.#channel = channel;
    this.#prefetch = { op: 'prefetch', channel, count: 0, borrows: false };
    this.#held.set(coordinators.primary, { epoch: 0, count: 0 });
  }

  /** What restores the limit in a new session. */
  resumption(link: CoordinatorLink): PrefetchCommand[] {
    return this.#held.has(link) ? [this.#prefetch] : [];
  }

  callAll(command: SessionCommand, done: Done): void {
    this.#coordinators.call([...this.#held.keys()], command, done);
  }

  /** Sends a command to the primary, and on to the secondary that it names. */
  call(command: SessionCommand, done: (answer: Answer, link: CoordinatorLink) => void): void {
    const { primary } = this.#coordinators;
    this.#coordinators.call([primary], command, (answer) => {
      if (answer.at === undefined) return done(answer, primary);
      const link = this.#coordinators.linkTo(answer.at);
      const send = (): void => link.call(command, (final) => done(final, link));
      if (this.#held.has(link)) return send();
      this.#held.set(link, { epoch: link.epoch, count: 0 });
      if (this.#prefetch.count === 0) send();
      else this.setPrefetch(this.#prefetch.count, (set) => (set.error ? done(set, link) : send()));
    });
  }

  get hasPrefetch(): boolean {
    return this.#prefetch.count > 0;
  }

  setPrefetch(count: number, done: Done): void {
    this.#prefetch = { ...this.#prefetch, count, borrows: this.#mustLend(count) };
    this.callAll(this.#prefetch, done);
  }

  /** Must precede each consumer that acknowledges. */
  expectConsumer(done: Done): void {
    const { count, borrows } = this.#prefetch;
    this.#consumersStarted++;
    if (borrows === this.#mustLend(count)) done({});
    else this.setPrefetch(count, done);
  }

  #mustLend(count: number): boolean {
    return count > 0 && this.#consumersStarted > 1 && this.#coordinators.isSpread;
  }

  delivered(origin: DeliveryOrigin, count: number): void {
    const held = this.#held.get(this.#coordinators.linkOf(origin)) as Held;
    held.count = (held.epoch === origin.epoch ? held.count : 0) + count;
    held.epoch = origin.epoch;
  }

  settle(origin: DeliveryOrigin, position: number, action: SettledRange['action']): void {
    const link = this.#coordinators.linkOf(origin);
    const held = this.#held.get(link) as Held;
    if (origin.consumer !== 0 && held.epoch === origin.epoch) held.count--;
    link.settle(origin, position, action);
  }

  /** Whether the delivery's session still lasts. Otherwise the message is back in its queue. */
  isCurrent(origin: DeliveryOrigin): boolean {
    return origin.epoch === this.#coordinators.linkOf(origin).epoch;
  }

  starved(origin: DeliveryOrigin): void {
    const link = this.#coordinators.linkOf(origin);
    if (!this.#starved.includes(link)) this.#starved.push(link);
  }

  /** Call at the end of a turn. */
  lend(): void {
    if (this.#starved.length === 0) return;
    let free = this.#prefetch.count - this.#lent;
    for (const [link, { epoch, count }] of this.#held) if (epoch === link.epoch) free -= count;
    while (free > 0 && this.#starved.length > 0) {
      const count = Math.ceil(free / this.#starved.length);
      free -= count;
      this.#lent += count;
      this.#starved.shift()?.call({ op: 'lend', channel: this.#channel, count }, () => {
        this.#lent -= count;
      });
    }
  }

  /** An error has closed the channel. */
  failed(): void {
    this.#starved = [];
    for (const link of this.#held.keys()) link.channelFailed(this.#channel);
  }
}
