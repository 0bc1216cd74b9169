/** The scheduler's metrics. */
export const schedulerCounters = [
  { name: 'scheduled_accepted', kind: 'counter', help: 'Delayed messages accepted.' },
  { name: 'scheduled_delivered', kind: 'counter', help: 'Delayed messages appended to their topic.' },
  { name: 'scheduled_cancelled', kind: 'counter', help: 'Delayed messages cancelled.' },
  { name: 'scheduled_dropped', kind: 'counter', help: 'Delayed messages dropped because their topic was deleted.' },
  { name: 'scheduled_relocated', kind: 'counter', help: 'Payloads of delayed messages copied to free disk space.' },
] as const;
