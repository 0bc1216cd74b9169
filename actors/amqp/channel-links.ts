/**
 * The coordinators that a channel uses, and the prefetch limit that its consumers share. While the channel has had one
 * consumer, or the virtual host has one coordinator, that coordinator applies the limit. Otherwise the channel does, by
 * lending its free credit to the coordinators that have messages, in turn.
 */
import { gather } from '../messaging/gather.ts';
import type {
  Answer,
  ChannelId,
  DeliveryCount,
  DeliveryOrigin,
  GetCommand,
  PrefetchCommand,
  SessionCommand,
  SettledRange,
} from './contract.ts';
import type { CoordinatorLink } from './coordinator-link.ts';
import type { Coordinators } from './coordinators.ts';
import { UnackedCounts } from './unacked.ts';

type Done = (answer: Answer) => void;
type DoneAt = (answer: Answer, link: CoordinatorLink) => void;

export class ChannelLinks {
  readonly #coordinators: Coordinators;
  readonly #channel: ChannelId;
  /** Includes the deliveries of earlier sessions. */
  readonly #held = new Map<CoordinatorLink, UnackedCounts>();
  #prefetch: PrefetchCommand;
  #consumersStarted = 0;
  #starved: CoordinatorLink[] = [];
  #lent = 0;

  constructor(coordinators: Coordinators, channel: ChannelId) {
    this.#coordinators = coordinators;
    this.#channel = channel;
    this.#prefetch = { op: 'prefetch', channel, count: 0, borrows: false };
    this.#held.set(coordinators.primary, new UnackedCounts());
  }

  /** What restores the limit in a new session. */
  resumption(link: CoordinatorLink): PrefetchCommand[] {
    return this.#held.has(link) ? [this.#prefetch] : [];
  }

  unackedAt(link: CoordinatorLink): DeliveryCount[] {
    return (
      this.#held
        .get(link)
        ?.list()
        .map(([consumer, count]) => [this.#channel, consumer, count]) ?? []
    );
  }

  callAll(command: SessionCommand, done: Done): void {
    this.#coordinators.call([...this.#held.keys()], command, done);
  }

  call(command: SessionCommand, done: DoneAt): void {
    if (command.op === 'get' && this.#coordinators.checksGets) this.#getAndCheck(command, done);
    else this.#forward(command, done);
  }

  /**
   * A record that another protocol writes to the virtual host's topic is acknowledged before it is routed. If the barrier
   * beside the get brings the queue further messages, the queue is counted again, or an empty get is repeated.
   */
  #getAndCheck(command: GetCommand, done: DoneAt): void {
    const { primary } = this.#coordinators;
    const { epoch } = primary;
    const count = { op: 'count', queue: command.queue } as const;
    let link = primary;
    const answered = gather<Answer>(2, ([answer = {}, check]) => {
      const { got, arrivals } = answer;
      const isCurrent = arrivals === undefined || (arrivals === check?.arrivals && epoch === primary.epoch);
      if (isCurrent || answer.error) done(answer, link);
      else if (got === undefined) this.#forward(command, done);
      else
        link.call(count, ({ messageCount = got.messageCount }) =>
          done({ ...answer, got: { ...got, messageCount } }, link),
        );
    });
    this.#forward({ ...command, isChecked: true }, (answer, from) => {
      link = from;
      answered(0, answer);
    });
    this.#coordinators.call([primary], count, (check) => answered(1, check));
  }

  /** Sends a command to the primary, and on to the secondary that it names. */
  #forward(command: SessionCommand, done: DoneAt): void {
    const { primary } = this.#coordinators;
    this.#coordinators.call([primary], command, (answer) => {
      if (answer.at === undefined) return done(answer, primary);
      const link = this.#coordinators.linkTo(answer.at);
      const send = (): void => {
        if (command.op === 'get') this.#getAt(link, command, answer, done);
        else link.call(command, (final) => done(final, link));
      };
      if (this.#held.has(link)) return send();
      this.#held.set(link, new UnackedCounts());
      if (this.#prefetch.count === 0) send();
      else this.setPrefetch(this.#prefetch.count, (set) => (set.error ? done(set, link) : send()));
    });
  }

  #getAt(link: CoordinatorLink, command: GetCommand, { isStoring, arrivals }: Answer, done: DoneAt): void {
    link.call(isStoring ? { ...command, attempt: 'first' } : command, (answer) => {
      if (answer.got || answer.error || !isStoring) done({ ...answer, arrivals }, link);
      else this.#forward({ ...command, attempt: 'second', isChecked: false }, done);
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
    this.#held.get(this.#coordinators.linkTo(origin.log))?.add(origin.consumer, count);
  }

  settle(origin: DeliveryOrigin, position: number, action: SettledRange['action']): void {
    const link = this.#coordinators.linkTo(origin.log);
    if (origin.consumer !== 0) this.#held.get(link)?.add(origin.consumer, -1);
    link.settle(origin, position, action);
  }

  /** Whether the delivery's session still lasts. Otherwise the message is back in its queue. */
  isCurrent(origin: DeliveryOrigin): boolean {
    return origin.epoch === this.#coordinators.linkTo(origin.log).epoch;
  }

  starved(origin: DeliveryOrigin): void {
    const link = this.#coordinators.linkTo(origin.log);
    if (!this.#starved.includes(link)) this.#starved.push(link);
  }

  /** Call at the end of a turn. */
  lend(): void {
    if (this.#starved.length === 0) return;
    let free = this.#prefetch.count - this.#lent;
    for (const { total } of this.#held.values()) free -= total;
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
