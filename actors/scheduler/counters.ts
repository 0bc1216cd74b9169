/** The scheduler's metrics. */
export const schedulerCounters = [
  { name: 'scheduled_accepted', kind: 'counter', help: 'Delayed messages accepted.' },
  { name: 'scheduled_delivered', kind: 'counter', help: 'Delayed messages appended to their topic.' },
  { name: 'scheduled_cancelled', kind: 'counter', help: 'Delayed messages cancelled.' },
  { name: 'scheduled_dropped', kind: 'counter', help: 'Delayed messages dropped because their topic was deleted.' },
  { name: 'scheduled_relocated', kind: 'counter', help: 'Payloads of delayed messages copied to free disk space.' },
  { name: 'repeat_ticks', kind: 'counter', help: 'Messages sent for the ticks of repeating messages.' },
  {
    name: 'duplicates_dropped',
    kind: 'counter',
    help: 'Messages dropped because their id was in a deduplication window.',
  },
  { name: 'half_messages_committed', kind: 'counter', help: 'Transactional messages committed.' },
  { name: 'half_messages_rolled_back', kind: 'counter', help: 'Transactional messages rolled back.' },
  { name: 'half_messages_checked', kind: 'counter', help: 'Check-backs sent to producers.' },
  {
    name: 'half_messages_abandoned',
    kind: 'counter',
    help: 'Transactional messages that are still undecided after their last check-back, and wait for an operator.',
  },
] as const;
