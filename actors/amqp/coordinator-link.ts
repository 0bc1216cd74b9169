/** A connection's session at one coordinator. If the coordinator moves, the link attaches again in a new epoch. */
import type { Address } from '../../runtime/actor.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { type Reason, reason } from '../../src/protocols/amqp/errors.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../queue-coordinator/contract.ts';
import { RESPONSE_MS_MAX } from '../requests/request-context.ts';
import {
  AMQP_EXTENSION,
  type Answer,
  type AttachCommand,
  CHANNEL_CLOSED,
  type ChannelId,
  type DeliveryOrigin,
  OUTPUT_WINDOW_BYTES,
  type SessionCommand,
  type SettledRange,
} from './contract.ts';

export interface LinkOwner {
  readonly link: PushConnection;
  readonly options: AmqpOptions;
  attachment(link: CoordinatorLink): Pick<AttachCommand, 'connection' | 'name' | 'principal' | 'resume'>;
  after(ms: number, run: () => void): void;
  fail(why: Reason): void;
  isOpen(channel: ChannelId): boolean;
}

const RETRY_MS = 200;
/** The connection is closed if its virtual host stays unavailable for this long. */
const UNAVAILABLE_MS_MAX = 30_000;
const CALL_ATTEMPTS = 5;

const answerOf = (response: QueueCoordinatorResponse): Answer | null =>
  response.type === 'refused' ? null : (response.reply as { result: Answer }).result;

export class CoordinatorLink {
  readonly log: PartitionId;
  readonly #owner: LinkOwner;
  readonly #vhost: string;
  readonly #waiting: (() => void)[] = [];
  readonly #settled: SettledRange[] = [];
  readonly #closed: ChannelId[] = [];
  readonly #awaitingReports: (() => void)[] = [];
  #address: Address<QueueCoordinatorRequest> | null = null;
  #reportsInFlight = 0;
  epoch = 0;
  /** If this is the primary: the secondaries that it had when the session began. */
  secondaries: readonly PartitionId[] = [];
  /** The cost of the deliveries that have not been reported as written. */
  unreported = 0;

  constructor(owner: LinkOwner, vhost: string, log: PartitionId) {
    this.#owner = owner;
    this.#vhost = vhost;
    this.log = log;
    this.#attach(owner.link.context.monotonic());
  }

  get attached(): boolean {
    return this.#address !== null;
  }

  whenAttached(then: () => void): void {
    if (this.attached) then();
    else this.#waiting.push(then);
  }

  /** Sends a command once, while attached. The answer is null if its outcome is unknown. */
  send(command: SessionCommand, done: (answer: Answer | null) => void): void {
    const { epoch } = this;
    this.#request(this.#address as Address<QueueCoordinatorRequest>, command, (response) => {
      if (response.type === 'refused' && epoch === this.epoch) this.#lost();
      done(answerOf(response));
    });
  }

  /** Sends a command after the earlier settlements, and repeats it after a failover. */
  call(command: SessionCommand, done: (answer: Answer) => void, attempt = 1): void {
    this.whenAttached(() => {
      if ((command.op === 'get' || command.op === 'consume') && !this.#owner.isOpen(command.channel))
        return done({ error: CHANNEL_CLOSED });
      const { epoch } = this;
      this.report(true);
      this.send(command, (answer) => {
        if (answer !== null && epoch === this.epoch) done(answer);
        else if (attempt < CALL_ATTEMPTS) this.call(command, done, attempt + 1);
        else done({ error: this.#unavailable(`${attempt} attempts have failed`) });
      });
    });
  }

  /** Ignores deliveries of an earlier epoch, which are back in their queues. */
  settle(origin: DeliveryOrigin, position: number, action: SettledRange['action']): void {
    if (origin.epoch !== this.epoch) return;
    const previous = this.#settled.at(-1);
    if (previous?.origin === origin && previous.action === action && previous.last === position - 1)
      previous.last = position;
    else this.#settled.push({ origin, action, first: position, last: position });
  }

  channelFailed(channel: ChannelId): void {
    this.#closed.push(channel);
  }

  /** Unless it is urgent, a report waits for the previous one. */
  report(urgent = false): void {
    if (!this.attached || (this.#reportsInFlight > 0 && !urgent)) return;
    const { unsentBytes, open } = this.#owner.link;
    const written = open && unsentBytes < OUTPUT_WINDOW_BYTES / 2 ? this.unreported : 0;
    if (this.#settled.length + this.#closed.length > 0 || written >= OUTPUT_WINDOW_BYTES / 4) this.#sendReport(written);
  }

  #sendReport(written: number): void {
    this.unreported -= written;
    this.#reportsInFlight++;
    this.send({ op: 'progress', settled: this.#settled.splice(0), closed: this.#closed.splice(0), written }, () => {
      if (--this.#reportsInFlight === 0) for (const then of this.#awaitingReports.splice(0)) then();
    });
  }

  /** Calls back once the coordinator has the settlements so far, or the session has ended. */
  whenReported(then: () => void): void {
    this.report(true);
    if (this.#reportsInFlight === 0) then();
    else this.#awaitingReports.push(then);
  }

  down({ name, node }: Address): void {
    if (name === this.#address?.name && node === this.#address.node) this.#lost();
  }

  #lost(since = this.#owner.link.context.monotonic()): void {
    this.#address = null;
    this.epoch++;
    this.unreported = 0;
    this.#settled.length = 0;
    this.#owner.after(RETRY_MS, () => this.#attach(since));
  }

  #attach(since: number): void {
    const { context, services } = this.#owner.link;
    const address = leaderAddress(services.metadata, this.log, queueCoordinatorAddress);
    const command = { op: 'attach', vhost: this.#vhost, epoch: this.epoch, ...this.#owner.attachment(this) } as const;
    this.#request(address, command, (result) => {
      if (result.type !== 'refused') {
        this.#address = address;
        this.secondaries = answerOf(result)?.secondaries ?? [];
        context.watch(address);
        for (const then of this.#waiting.splice(0)) this.whenAttached(then);
      } else if (result.fault.retryable && context.monotonic() < since + UNAVAILABLE_MS_MAX) this.#lost(since);
      else this.#owner.fail(this.#unavailable(result.fault.message));
    });
  }

  #unavailable(detail: string): Reason {
    return reason('INTERNAL_ERROR', `vhost '${this.#vhost}' is down: ${detail}`);
  }

  #request(
    to: Address<QueueCoordinatorRequest>,
    command: SessionCommand | AttachCommand,
    done: (response: QueueCoordinatorResponse) => void,
  ): void {
    const { context, requestContext, services } = this.#owner.link;
    const startedAt = context.monotonic();
    const ask = { call: 'queueCommand', extension: AMQP_EXTENSION, scope: this.#vhost, command } as const;
    context.count('requests', 1);
    requestContext.tracker.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      to,
      (request) => ({ type: 'queueRequest', request, ask }),
      (response) => {
        services.meter?.completed(
          command.op === 'publish' ? 'produce' : 'queueCommand',
          null,
          context.monotonic() - startedAt,
        );
        if (response.type === 'refused') services.meter?.failed(response.fault);
        done(response);
      },
      startedAt + RESPONSE_MS_MAX,
    );
  }
}
