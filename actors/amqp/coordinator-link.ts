/** A connection's session at its coordinator. If the coordinator moves, the link attaches again in a new epoch. */
import type { Address } from '../../runtime/actor.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { coordinatorOfScope } from '../../src/model/queue.ts';
import { type Reason, reason } from '../../src/protocols/amqp/errors.ts';
import type { PushConnection } from '../connection/push-connection.ts';
import { leaderAddress, metadataOf } from '../messaging/leaders.ts';
import { queueCoordinatorAddress } from '../queue-coordinator/contract.ts';
import {
  AMQP_EXTENSION,
  type Answer,
  type AttachCommand,
  type ChannelId,
  type DeliveryOrigin,
  OUTPUT_WINDOW_BYTES,
  type SessionCommand,
  type SettledRange,
} from './contract.ts';

export interface LinkOwner {
  readonly link: PushConnection;
  attachment(): Pick<AttachCommand, 'connection' | 'principal' | 'resume'>;
  after(ms: number, run: () => void): void;
  fail(why: Reason): void;
}

const RETRY_MS = 200;
/** The connection is closed if its virtual host stays unavailable for this long. */
const UNAVAILABLE_MS_MAX = 30_000;
const CALL_ATTEMPTS = 5;

export class CoordinatorLink {
  readonly #owner: LinkOwner;
  readonly #vhost: string;
  readonly #waiting: (() => void)[] = [];
  readonly #settled: SettledRange[] = [];
  readonly #closed: ChannelId[] = [];
  #address: Pick<Address, 'node' | 'name'> | null = null;
  #reportsInFlight = 0;
  epoch = 0;
  /** The cost of the deliveries that have not been reported as written. */
  unreported = 0;

  constructor(owner: LinkOwner, vhost: string) {
    this.#owner = owner;
    this.#vhost = vhost;
    this.#attach(owner.link.context.monotonic());
  }

  get attached(): boolean {
    return this.#address !== null;
  }

  whenAttached(then: () => void): void {
    if (this.attached) then();
    else this.#waiting.push(then);
  }

  /** Sends a command once. The answer is null if its outcome is unknown. */
  send(command: SessionCommand, done: (answer: Answer | null) => void): void {
    const { epoch } = this;
    this.#request(command, (result) => {
      if (!result.ok && epoch === this.epoch) this.#lost();
      done(result.ok ? result.value : null);
    });
  }

  /** Sends a command after the earlier settlements, and repeats it after a failover. */
  call(command: SessionCommand, done: (answer: Answer) => void, attempt = 1): void {
    this.whenAttached(() => {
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
    if (this.#settled.length + this.#closed.length === 0 && written < OUTPUT_WINDOW_BYTES / 4) return;
    this.unreported -= written;
    this.#reportsInFlight++;
    this.send(
      { op: 'progress', settled: this.#settled.splice(0), closed: this.#closed.splice(0), written },
      () => this.#reportsInFlight--,
    );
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
    const address = leaderAddress(
      metadataOf(context, services),
      coordinatorOfScope(this.#vhost),
      queueCoordinatorAddress,
    );
    this.#request({ op: 'attach', vhost: this.#vhost, epoch: this.epoch, ...this.#owner.attachment() }, (result) => {
      if (result.ok) {
        this.#address = address;
        context.watch(address);
        for (const then of this.#waiting.splice(0)) this.whenAttached(then);
      } else if (result.fault.retryable && context.monotonic() < since + UNAVAILABLE_MS_MAX) this.#lost(since);
      else this.#owner.fail(this.#unavailable(result.fault.message));
    });
  }

  #unavailable(detail: string): Reason {
    return reason('INTERNAL_ERROR', `vhost '${this.#vhost}' is down: ${detail}`);
  }

  #request(command: SessionCommand | AttachCommand, done: (result: Result<Answer>) => void): void {
    this.#owner.link.request(
      { call: 'queueCommand', extension: AMQP_EXTENSION, scope: this.#vhost, command },
      (reply) => {
        if (reply?.call === 'queueCommand') done(ok(reply.result as Answer));
        else if (reply?.call === 'refused') done({ ok: false, fault: reply.fault });
      },
    );
  }
}
