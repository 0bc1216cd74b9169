/**
 * A connection's session at one coordinator. The session follows a coordinator that moves as planned. After a failover,
 * the link attaches again in a new epoch.
 */
import type { Address, Down } from '../../runtime/actor.ts';
import type { AmqpOptions } from '../../src/model/amqp/options.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { type Reason, reason } from '../../src/protocols/amqp/errors.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  MOVE_RETRY_MS,
  NO_REPLY,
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
  type DeliveryCount,
  type DeliveryOrigin,
  OUTPUT_WINDOW_BYTES,
  type ProgressCommand,
  type RejoinCommand,
  type SessionCommand,
  type SettledRange,
} from './contract.ts';

export interface LinkOwner {
  readonly id: string;
  readonly link: PushConnection;
  readonly options: AmqpOptions;
  attachment(link: CoordinatorLink): Pick<AttachCommand, 'connection' | 'name' | 'principal' | 'resume' | 'unacked'>;
  after(ms: number, run: () => void): void;
  fail(why: Reason): void;
  isOpen(channel: ChannelId): boolean;
}

const RETRY_MS = 200;
/** How often a basic.get looks whether the fetch quota allows it. */
const PACED_RETRY_MS = 20;
/** The connection is closed if its virtual host stays unavailable for this long. */
const UNAVAILABLE_MS_MAX = 30_000;
const CALL_ATTEMPTS = 5;
/** This many reports in a row get no response. The response to the next one confirms them too. */
const UNCONFIRMED_REPORTS_MAX = 3;

const answerOf = (response: QueueCoordinatorResponse): Answer | null =>
  response.type === 'refused' ? null : (response.reply as { result: Answer }).result;

export class CoordinatorLink {
  readonly log: PartitionId;
  readonly #owner: LinkOwner;
  readonly #vhost: string;
  readonly #waiting: (() => void)[] = [];
  readonly #settled: SettledRange[] = [];
  readonly #forgotten: DeliveryCount[] = [];
  readonly #closed: ChannelId[] = [];
  readonly #awaitingReports: (() => void)[] = [];
  #address: Address<QueueCoordinatorRequest> | null = null;
  #reportsInFlight = 0;
  readonly #unconfirmed: ProgressCommand[] = [];
  #serial = 0;
  /** The requeues, rejections and failed channels so far, and how many of them the coordinator has confirmed. */
  readonly #returns = { made: 0, confirmed: 0 };
  epoch = 0;
  /** It will not attach again, so its commands never finish. */
  hasGivenUp = false;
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

  get owesOnlyAcks(): boolean {
    return this.attached && this.#returns.made === this.#returns.confirmed;
  }

  whenAttached(then: () => void): void {
    if (this.attached) then();
    else this.#waiting.push(then);
  }

  /** Has a command executed at most once. Call it while attached. The answer is null if its outcome is unknown. */
  send(command: SessionCommand, done: (answer: Answer | null) => void): void {
    const { epoch } = this;
    const address = this.#address as Address<QueueCoordinatorRequest>;
    this.#request(address, command, (response) => {
      if (response.type === 'refused' && response.fault.moved) {
        if (address === this.#address) this.#rejoin();
        // Messages do not depend on their session.
        this.whenAttached(() =>
          epoch === this.epoch || command.op === 'publish' ? this.send(command, done) : done(null),
        );
        return;
      }
      if (response.type === 'refused' && epoch === this.epoch) this.#lost();
      done(answerOf(response));
    });
  }

  /** Sends a command after the earlier settlements, and repeats it after a failover. */
  call(command: SessionCommand, done: (answer: Answer) => void, attempt = 1): void {
    this.whenAttached(() => {
      if ((command.op === 'get' || command.op === 'consume') && !this.#owner.isOpen(command.channel))
        return done({ error: CHANNEL_CLOSED });
      if (command.op === 'get' && this.#owner.link.isPaced && this.#owner.link.open)
        return this.#owner.after(PACED_RETRY_MS, () => this.call(command, done, attempt));
      const { epoch } = this;
      this.report(true);
      this.send(command, (answer) => {
        if (answer !== null && epoch === this.epoch) done(answer);
        else if (attempt < CALL_ATTEMPTS) this.call(command, done, attempt + 1);
        else done({ error: this.#unavailable(`${attempt} attempts have failed`) });
      });
    });
  }

  /** Deliveries of an earlier epoch are back in their queues. */
  settle(origin: DeliveryOrigin, position: number, action: SettledRange['action']): void {
    if (origin.epoch !== this.epoch) {
      if (origin.consumer !== 0) this.#forgotten.push([origin.channel, origin.consumer, 1]);
      return;
    }
    if (action !== 'ack') this.#returns.made++;
    const previous = this.#settled.at(-1);
    if (previous?.origin === origin && previous.action === action && previous.last === position - 1)
      previous.last = position;
    else this.#settled.push({ origin, action, first: position, last: position });
  }

  channelFailed(channel: ChannelId): void {
    this.#returns.made++;
    this.#closed.push(channel);
  }

  /** Unless it is urgent, a report waits for the previous one. */
  report(urgent = false): void {
    if (!this.attached || (this.#reportsInFlight > 0 && !urgent)) return;
    const hasNews = this.#settled.length + this.#forgotten.length + this.#closed.length > 0;
    const written = this.#owner.link.refill(OUTPUT_WINDOW_BYTES, this.unreported, hasNews);
    if (hasNews || written !== 0)
      this.#sendReport(written, urgent || this.#unconfirmed.length >= UNCONFIRMED_REPORTS_MAX);
  }

  #sendReport(written: number, needsResponse: boolean): void {
    this.unreported -= written;
    const report: ProgressCommand = {
      op: 'progress',
      written,
      settled: this.#settled.splice(0),
      forgotten: this.#forgotten.splice(0),
      closed: this.#closed.splice(0),
    };
    if (!needsResponse) {
      const numbered = { ...report, serial: ++this.#serial };
      this.#unconfirmed.push(numbered);
      this.#tell(numbered);
      return;
    }
    this.#reportsInFlight++;
    const { made } = this.#returns;
    this.send(report, () => {
      this.#returns.confirmed = made;
      this.#unconfirmed.length = 0;
      if (--this.#reportsInFlight === 0) for (const then of this.#awaitingReports.splice(0)) then();
    });
  }

  #tell(command: ProgressCommand): void {
    this.#owner.link.context.tell(this.#address as Address<QueueCoordinatorRequest>, {
      type: 'queueRequest',
      request: NO_REPLY,
      ask: { call: 'queueCommand', extension: AMQP_EXTENSION, scope: this.#vhost, command },
    });
  }

  /** Calls back once the coordinator has the settlements so far, or the session has ended. */
  whenReported(then: () => void): void {
    this.report(true);
    if (this.#unconfirmed.length > 0 && this.#reportsInFlight === 0 && this.attached) this.#sendReport(0, true);
    if (!this.attached && this.#settled.length + this.#unconfirmed.length > 0)
      this.whenAttached(() => this.whenReported(then));
    else if (this.#reportsInFlight === 0) then();
    else this.#awaitingReports.push(then);
  }

  down({ address: { name, node }, reason }: Down): void {
    if (name !== this.#address?.name || node !== this.#address.node) return;
    if (reason === 'moved') this.#rejoin();
    else this.#lost();
  }

  /** The predecessor's deliveries have all arrived, because they precede its `down`. */
  #rejoin(since = this.#owner.link.context.monotonic(), retryMs = MOVE_RETRY_MS): void {
    const { context, services } = this.#owner.link;
    this.#address = null;
    this.#owner.after(retryMs, () => {
      const address = leaderAddress(services.metadata, this.log, queueCoordinatorAddress);
      this.#request(address, { op: 'rejoin', connection: this.#owner.id, epoch: this.epoch }, (result) => {
        if (answerOf(result)?.hasSession) this.#linked(address);
        else if (
          result.type === 'refused' &&
          result.fault.retryable &&
          context.monotonic() < since + UNAVAILABLE_MS_MAX
        )
          this.#rejoin(since, Math.min(RETRY_MS, 2 * retryMs));
        else this.#lost(since);
      });
    });
  }

  #linked(address: Address<QueueCoordinatorRequest>): void {
    this.#address = address;
    this.#owner.link.context.watch(address);
    for (const report of this.#unconfirmed) this.#tell(report);
    for (const then of this.#waiting.splice(0)) this.whenAttached(then);
  }

  #lost(since = this.#owner.link.context.monotonic()): void {
    this.#address = null;
    this.epoch++;
    this.unreported = 0;
    this.#settled.length = 0;
    this.#unconfirmed.length = 0;
    this.#owner.after(RETRY_MS, () => this.#attach(since));
  }

  #attach(since: number): void {
    const { context, services } = this.#owner.link;
    const address = leaderAddress(services.metadata, this.log, queueCoordinatorAddress);
    this.#forgotten.length = 0;
    const command = { op: 'attach', vhost: this.#vhost, epoch: this.epoch, ...this.#owner.attachment(this) } as const;
    this.#request(address, command, (result) => {
      if (result.type !== 'refused') {
        this.secondaries = answerOf(result)?.secondaries ?? [];
        this.#linked(address);
      } else if (result.fault.retryable && context.monotonic() < since + UNAVAILABLE_MS_MAX) this.#lost(since);
      else {
        this.hasGivenUp = true;
        this.#owner.fail(this.#unavailable(result.fault.message));
      }
    });
  }

  #unavailable(detail: string): Reason {
    return reason('INTERNAL_ERROR', `vhost '${this.#vhost}' is down: ${detail}`);
  }

  #request(
    to: Address<QueueCoordinatorRequest>,
    command: SessionCommand | AttachCommand | RejoinCommand,
    done: (response: QueueCoordinatorResponse) => void,
  ): void {
    const { context, requestContext, services } = this.#owner.link;
    const startedAt = context.monotonic();
    const ask = { call: 'queueCommand', extension: AMQP_EXTENSION, scope: this.#vhost, command } as const;
    context.count('requests', 1);
    // The request layer charges the watches to the shard's budget.
    requestContext.actor.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      to,
      { type: 'queueRequest', ask },
      (response) => {
        services.meter?.completed(
          command.op === 'publish' ? 'produce' : 'queueCommand',
          null,
          context.monotonic() - startedAt,
        );
        if (response.type === 'refused') services.meter?.failed(response.fault);
        done(response);
      },
      startedAt + RESPONSE_MS_MAX + (command.op === 'publish' ? (services.plugins?.interceptMs ?? 0) : 0),
    );
  }
}
