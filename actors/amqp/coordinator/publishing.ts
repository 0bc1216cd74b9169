/** Checks a connection's messages against their exchanges, stores them, and reports how they were routed. */

import { delegationOf, denyIndirect } from '../../../src/access/indirect.ts';
import type { Right } from '../../../src/model/access.ts';
import { ok, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import type { NewMessage } from '../../../src/model/message.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../src/model/properties.ts';
import { DELAYED_TYPE } from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError, type Reason, reason, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { HEADER } from '../../../src/protocols/amqp/properties.ts';
import type { RoutedOutcome } from '../../queue-coordinator/extension.ts';
import {
  type Answer,
  type ChannelId,
  type Publish,
  type PublishCommand,
  type PublishStatus,
  STATUS,
} from '../contract.ts';
import type { Client } from './client.ts';
import { denySource, publishRights } from './rights.ts';
import { addressedTo, type Source } from './sources.ts';

const BLOCKING_FAULTS: ReadonlySet<string> = new Set(['QUEUE_FULL', 'DISK_FULL', 'SCHEDULER_FULL', 'OVERLOADED']);

function statusOf(outcome: RoutedOutcome): PublishStatus {
  if ('fault' in outcome) {
    const { code, retryable, message } = outcome.fault;
    if (BLOCKING_FAULTS.has(code)) return STATUS.blocked;
    return retryable ? STATUS.nacked : reason('PRECONDITION_FAILED', message);
  }
  if (outcome.rejected) return STATUS.nacked;
  return outcome.queues || 'handle' in outcome ? STATUS.routed : STATUS.unroutable;
}

/** Where the messages for one exchange and routing key are stored. */
interface Target {
  readonly exchange: string;
  readonly routingKey: string;
  readonly source: Source;
  readonly rights: readonly Right[];
  readonly recordOf: ReturnType<typeof addressedTo>;
}

const ROUTED: Result<Answer> = ok({ statuses: [STATUS.routed] });

export class Publishing {
  readonly #client: Client;
  /** That of the latest message, which the next one mostly shares. */
  #target: Target | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  store({ messages, partition = 0 }: PublishCommand, respond: (answer: Result<Answer>) => void): void {
    const client = this.#client;
    if (client.role.isBlocked(client.principal)) {
      respond(ok({ statuses: messages.map(() => STATUS.blocked) }));
      return;
    }
    client.role.storedAt = client.environment.host.context.monotonic();
    const records: NewMessage[] = [];
    /** An error closes the channel, so its later messages are not stored either. */
    let failures: Map<ChannelId, { readonly from: number; readonly why: Reason }> | undefined;
    let target: Target | undefined;
    for (let index = 0; index < messages.length; index++) {
      const { 0: channel, 1: exchange, 2: routingKey, 3: headers, 4: body } = messages[index] as Publish;
      if (failures?.has(channel)) continue;
      try {
        if (target?.exchange !== exchange || target.routingKey !== routingKey)
          target = this.#resolve(exchange, routingKey);
        records.push(this.#timed(target.recordOf(headers, body, this.#partitionIn(target.source, partition)), target));
      } catch (error) {
        failures = (failures ?? new Map()).set(channel, { from: index, why: reasonOf(error) });
      }
    }
    const finish = (outcomes: readonly RoutedOutcome[]): void => {
      let next = 0;
      const statuses = messages.map(({ 0: channel }, index) => {
        const failure = failures?.get(channel);
        return failure && index >= failure.from ? failure.why : statusOf(outcomes[next++] as RoutedOutcome);
      });
      respond(statuses.length === 1 && statuses[0] === STATUS.routed ? ROUTED : ok({ statuses }));
    };
    if (records.length === 0) finish([]);
    else client.environment.host.publish(records, finish);
  }

  /** In a mapped topic, the routing key chooses the partition. The connection may know of a new partition first. */
  #partitionIn({ exchange, topic }: Source, wanted: number): PartitionIndex | undefined {
    if (exchange !== null) return undefined;
    return id(wanted < (this.#client.environment.host.topics.get(topic)?.partitions.length ?? 0) ? wanted : 0);
  }

  #resolve(exchange: string, routingKey: string): Target {
    const client = this.#client;
    const { security } = client.environment;
    const source = client.targetOf(exchange);
    let target = this.#target;
    if (target?.exchange !== exchange || target.routingKey !== routingKey || target.source !== source) {
      const rights = publishRights(source, exchange);
      target = { exchange, routingKey, source, rights, recordOf: addressedTo(source, exchange, routingKey) };
      this.#target = target;
    }
    const denial = denyIndirect(security, client.principal, target.rights) ?? denySource(security, source, 'store');
    if (denial !== null) throw new AmqpError('ACCESS_REFUSED', denial.message);
    if (client.vhost.exchange(exchange).definition.internal)
      throw new AmqpError(
        'ACCESS_REFUSED',
        `cannot publish to internal ${client.vhost.describe('exchange', exchange)}`,
      );
    return target;
  }

  /** Applies `x-delay` and `expiration`. The time to live starts when the delay ends. */
  #timed(record: NewMessage, { exchange, rights }: Target): NewMessage {
    const { vhost, environment, principal } = this.#client;
    const delays = vhost.exchange(exchange).definition.type === DELAYED_TYPE;
    const delayMs = delays ? (headerNumber(record.headers, 'x-delay') ?? 0) : 0;
    const ttlMs = headerNumber(record.headers, HEADER.expiration);
    if (delayMs <= 0 && ttlMs === undefined) return record;
    const now = Math.floor(environment.host.context.now());
    const delegation = delayMs > 0 ? delegationOf(environment.security, principal, rights) : undefined;
    const due = delayMs > 0 ? { ...record, deliverAt: now + delayMs, delegation } : record;
    if (ttlMs === undefined) return due;
    return {
      ...due,
      timestamp: now,
      headers: [...record.headers, textHeader(PROPERTY.expiresAt, now + delayMs + ttlMs)],
    };
  }
}
