/** The words in which the CLI and the portal show a trace. */
import type { RecordOrigin } from '../components/plugins.ts';
import { HELD } from './schedule.ts';
import type { Recipient, Whereabouts } from './trace.ts';

export const RECIPIENT_KINDS: Readonly<Record<Recipient['kind'], string>> = {
  group: 'group',
  queue: 'queue',
  'amqp-queue': 'AMQP queue',
  'amqp-exchange': 'AMQP exchange',
  'mqtt-session': 'MQTT session',
  'mqtt-shared': 'MQTT shared subscription',
};

export const recipientName = ({ name, vhost = '/' }: Recipient): string =>
  vhost === '/' ? name : `${name} in ${vhost}`;

export function clientText({ clientId, user, address }: RecordOrigin): string {
  const details = [user !== 'ANONYMOUS' && user, address].filter(Boolean).join(' at ');
  return `${clientId || 'a client'}${details && ` (${details})`}`;
}

export function detailsOf(
  { possible, reason, deliveries, holder, until, error }: Whereabouts,
  showTime: (at: number) => string,
): string {
  return [
    possible?.join(' or '),
    holder && `held by ${clientText(holder)}`,
    until && `until ${showTime(until)}`,
    reason,
    deliveries && `${deliveries} ${deliveries === 1 ? 'delivery' : 'deliveries'}`,
    error && `last error: ${error}`,
  ]
    .filter(Boolean)
    .join('; ');
}

export interface ReplicaTrace {
  readonly node: number;
  readonly leader: boolean;
  /** Whether the replica's log has the record. Null if the replica is out of sync, and has not reported it. */
  readonly stored: boolean | null;
}

export function replicaText({ node, leader, stored }: ReplicaTrace): string {
  const note = stored === null ? 'unknown: down or behind' : !stored ? 'not yet' : leader && 'leader';
  return note ? `node ${node} (${note})` : `node ${node}`;
}

export const delayText = (deliverAt: number, showTime: (at: number) => string): string =>
  deliverAt === HELD ? 'held until its transaction is decided' : `delayed until ${showTime(deliverAt)}`;
