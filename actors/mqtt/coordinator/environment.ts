/** What the parts of the MQTT extension share: the host, the settings, and requests to the other coordinators. */

import type { Security } from '../../../src/model/access/access.ts';
import { type Fault, ok, type Result } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { MqttOptions } from '../../../src/model/mqtt/options.ts';
import type { MqttTotals } from '../../../src/model/mqtt/reports.ts';
import { coordinatorOfScope, type IndexedQueueRef, type QueueSettings } from '../../../src/model/queues/queue.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import {
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
} from '../../queue-coordinator/contract.ts';
import type { ExtensionHost, QueueHandle } from '../../queue-coordinator/extension.ts';
import type { RequestServices } from '../../requests/request-context.ts';
import { MQTT_EXTENSION, RETAINED_SCOPE } from '../contract.ts';
import { Relays } from './relays.ts';

export type Respond<T = unknown> = (result: Result<T>) => void;

export const RETAINED_COORDINATOR = coordinatorOfScope(RETAINED_SCOPE);
export const RETRY_MS = 100;
const REQUEST_MS_MAX = 8_000;

export class Environment {
  readonly host: ExtensionHost;
  readonly options: MqttOptions;
  readonly services: RequestServices;
  readonly security: Security;
  /** For the queues of sessions and shared subscriptions. */
  readonly queueSettings: Partial<QueueSettings>;
  readonly metadata: ShardMetadata;
  readonly relays: Relays;
  readonly totals: MqttTotals = {
    received: 0,
    receivedBytes: 0,
    receivedPayloadBytes: 0,
    sent: 0,
    sentBytes: 0,
    sentPayloadBytes: 0,
    dropped: 0,
    connections: 0,
    expired: 0,
  };
  /**
   * Set if QoS 2 packet ids may have `interval` durability. It is logged with them, so that a recovery can tell a power
   * failure from a crash of the process.
   */
  readonly boot: string | undefined;
  /** A planned move has begun. */
  isLeaving = false;

  constructor(host: ExtensionHost) {
    const { init } = host;
    this.host = host;
    this.relays = new Relays(host);
    this.options = init.mqtt;
    this.services = init.requests;
    this.security = init.requests.security;
    this.queueSettings = { deliveriesMax: -1, lengthMax: init.mqtt.queuedMessagesMax, overflow: 'drop-unsent' };
    this.metadata = init.requests.metadata;
    this.boot = this.metadata.clustered ? undefined : init.boot;
  }

  /** Lifts the length limit of a queue whose subscriber waits for its fetch quota, or restores it without dropping a message. */
  limit(queue: QueueHandle | null, isPaced: boolean): void {
    if (queue === null || isPaced === queue.settings.lengthMax < 0) return;
    const lengthMax = isPaced ? -1 : Math.max(this.options.queuedMessagesMax, queue.ready);
    this.host.declare(queue.ref as IndexedQueueRef, { lengthMax });
  }

  /** Whether an expiry has passed, however old its message is. The packet sender decides the rest by the message's timestamp. */
  hasExpired(expiresAt: number, now: number): boolean {
    return expiresAt < now && this.latestExpiry(expiresAt) < now;
  }

  /** A forward step of the clock does not count towards a message's lifetime. */
  latestExpiry(expiresAt: number): number {
    const { time } = this.host.context;
    if (expiresAt === Number.POSITIVE_INFINITY) return expiresAt;
    return Math.max(time.restated(expiresAt), expiresAt + time.doubtMs) + time.dateLagMs;
  }

  get now(): number {
    return this.host.context.now();
  }

  /** Sends a command to the MQTT extension of a coordinator, which may be this one. Commands arrive in order. */
  ask<T>(log: PartitionId, command: object, then: Respond<T> = () => {}, waitMs = REQUEST_MS_MAX): void {
    this.host.context.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
      leaderAddress(this.metadata, log, queueCoordinatorAddress),
      { type: 'queueRequest', ask: { call: 'queueCommand', extension: MQTT_EXTENSION, scope: '', command } },
      (response) =>
        then(response.type === 'refused' ? refusal(response.fault) : ok((response.reply as { result: T }).result)),
      this.host.context.monotonic() + waitMs,
    );
  }

  /** Like {@link Environment.ask} for an idempotent command, but waits out a failover. */
  askPatiently<T>(log: PartitionId, command: object, then: Respond<T>, waitMs = REQUEST_MS_MAX): void {
    const { context } = this.host;
    const until = context.monotonic() + waitMs;
    const answered: Respond<T> = (result) => {
      if (result.ok || !result.fault.retryable || context.monotonic() >= until) then(result);
      else this.host.after(RETRY_MS, () => this.ask(log, command, answered, waitMs));
    };
    this.ask(log, command, answered, waitMs);
  }
}

export const refusal = (fault: Fault): Result<never> => ({ ok: false, fault });
