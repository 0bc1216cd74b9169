/** Definitions of the queue metrics. */

const TOTALS = ['delivered', 'acked', 'retried', 'expired', 'deadLettered', 'dropped'] as const;

export const INDIRECT_KINDS = ['dead_letter', 'will', 'delayed', 'binding', 'mapping', 'retained'] as const;

export const queueCounters = [
  ...TOTALS.map((total) => ({
    name: `queue_messages.${total}` as const,
    metric: 'queue_messages',
    labels: { event: total === 'deadLettered' ? 'dead_lettered' : total },
    kind: 'counter' as const,
    help: 'Messages of all queues, by what happened to them.',
  })),
  ...INDIRECT_KINDS.map((kind) => ({
    name: `indirect_access_refused.${kind}` as const,
    metric: 'indirect_access_refused',
    labels: { kind },
    kind: 'counter' as const,
    help: 'Messages that the broker did not pass on, because of a topic mode or the rights of the recorded user.',
  })),
  { name: 'queue_memory_bytes', kind: 'gauge', help: 'Estimated memory of queue indexes, leases and sessions.' },
  ...(['spilled', 'loaded'] as const).map((event) => ({
    name: `queue_pages.${event}` as const,
    metric: 'queue_pages',
    labels: { event },
    kind: 'counter' as const,
    help: 'Pages of queue indexes that were moved to disk, and back.',
  })),
  { name: 'queue_hand_overs', kind: 'counter', help: 'Queue coordinators taken over with their sessions.' },
  {
    name: 'queue_records_decoded',
    kind: 'counter',
    help: 'Records decoded for routing or for a delivery from a queue.',
  },
  {
    name: 'queue_records_matched',
    kind: 'counter',
    help: 'Times that a record was compared with subscriptions or bindings.',
  },
  {
    name: 'lookup_read_bytes',
    kind: 'counter',
    help: 'Bytes of records and key indexes that were read to find messages and jobs.',
  },
  {
    name: 'unfinished_messages_discarded',
    kind: 'counter',
    help: 'Unfinished messages that were lost to retention, a damaged index, or the limits of a native queue, an MQTT session or the retained messages.',
  },
  { name: 'queue_records_relocated', kind: 'counter', help: 'Unconsumed records copied out of the way of retention.' },
  {
    name: 'queue_order_timeouts',
    kind: 'counter',
    help: 'Times that MQTT or AMQP messages stopped waiting for an unavailable partition of their topic.',
  },
  { name: 'messages_published', kind: 'counter', help: 'Single messages that the broker batched and committed.' },
] as const;
