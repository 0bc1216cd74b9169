/** Checks a connection's messages against their exchanges, stores them, and reports how they were routed. */

import { delegationOf, denyIndirect } from '../../../src/access/indirect.ts';
import type { NewMessage } from '../../../src/model/message.ts';
import { headerNumber, PROPERTY, textHeader } from '../../../src/model/properties.ts';
import { DELAYED_TYPE } from '../../../src/protocols/amqp/arguments.ts';
import { AmqpError, type Reason, reason, reasonOf } from '../../../src/protocols/amqp/errors.ts';
import { HEADER } from '../../../src/protocols/amqp/properties.ts';
import type { RoutedOutcome } from '../../queue-coordinator/extension.ts';
import { type ChannelId, type Publish, type PublishStatus, STATUS } from '../contract.ts';
import type { Client } from './client.ts';
import { denySource, publishRights } from './rights.ts';
import { addressedTo } from './sources.ts';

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

function resolve(client: Client, exchange: string, routingKey: string) {
  const { security } = client.environment;
  const target = client.targetOf(exchange);
  const rights = publishRights(target, exchange);
  const denial = denyIndirect(security, client.principal, rights) ?? denySource(security, target, 'store');
  if (denial !== null) throw new AmqpError('ACCESS_REFUSED', denial.message);
  const { internal, type } = client.vhost.exchange(exchange).definition;
  if (internal)
    throw new AmqpError('ACCESS_REFUSED', `cannot publish to internal ${client.vhost.describe('exchange', exchange)}`);
  return {
    exchange,
    routingKey,
    delays: type === DELAYED_TYPE,
    delegation: type === DELAYED_TYPE ? delegationOf(security, client.principal, rights) : undefined,
    recordOf: addressedTo(target, exchange, routingKey),
  };
}

/** Applies `x-delay` and `expiration`. The time to live starts when the delay ends. */
function timed(record: NewMessage, { delays, delegation }: ReturnType<typeof resolve>, now: number): NewMessage {
  const delayMs = delays ? (headerNumber(record.headers, 'x-delay') ?? 0) : 0;
  const ttlMs = headerNumber(record.headers, HEADER.expiration);
  const due = delayMs > 0 ? { ...record, deliverAt: now + delayMs, delegation } : record;
  if (ttlMs === undefined) return due;
  return {
    ...due,
    timestamp: now,
    headers: [...record.headers, textHeader(PROPERTY.expiresAt, now + delayMs + ttlMs)],
  };
}

export function publishAll(
  client: Client,
  messages: readonly Publish[],
  done: (statuses: PublishStatus[]) => void,
): void {
  const { host } = client.environment;
  const now = Math.floor(host.context.now());
  const records: NewMessage[] = [];
  /** An error closes the channel, so its later messages are not stored either. */
  const failures = new Map<ChannelId, Reason>();
  let target: ReturnType<typeof resolve> | undefined;
  const isBlocked = host.full || host.checkShare(client.principal) !== null;
  const refusals = messages.map(([channel, exchange, routingKey, headers, body]) => {
    if (isBlocked) return STATUS.blocked;
    if (failures.has(channel)) return failures.get(channel);
    try {
      if (target?.exchange !== exchange || target.routingKey !== routingKey)
        target = resolve(client, exchange, routingKey);
      records.push(timed(target.recordOf(headers, body), target, now));
    } catch (error) {
      failures.set(channel, reasonOf(error));
    }
    return failures.get(channel);
  });
  const finish = (outcomes: readonly RoutedOutcome[]): void => {
    let next = 0;
    done(refusals.map((refusal) => refusal ?? statusOf(outcomes[next++] as RoutedOutcome)));
  };
  if (records.length === 0) finish([]);
  else host.publish(records, finish);
}
