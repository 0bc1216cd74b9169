/**
 * Everything that all users draw on, and how it is shared among them. `checkShare` and the heap account accept only the
 * names in this table, so a new budget has to say here how it is shared, or why it need not be.
 */
import type { FaultCode } from '../faults.ts';

interface Sharing {
  /** Whether one user may fill only `auth.userShare` of the budget, however empty it is. */
  readonly isCapped: boolean;
  /** The last fraction of the budget, which only users who hold little may draw on. */
  readonly reserve: number;
}

/** For new objects. */
const SHARE: Sharing = { isCapped: true, reserve: 1 / 4 };
/** For what existing objects need in order to work. It is refused later than new objects are. */
const WORKING_SHARE: Sharing = { isCapped: true, reserve: 1 / 10 };
/** For resources of which one account, such as that of a fleet, commonly needs the most. */
const ALL_BUT_A_TENTH: Sharing = { isCapped: false, reserve: 1 / 10 };
/** The same where a tenth would be too little: the budget is small, or caches also take a part of it. */
const ALL_BUT_A_QUARTER: Sharing = { isCapped: false, reserve: 1 / 4 };

export interface SharedBudgetRow {
  readonly sharing: Sharing;
  /** A plural noun, such as `topics`. */
  readonly unit: string;
  /** By default INVALID_REQUEST. */
  readonly code?: FaultCode;
  /** What the user can do, by default `delete some`. */
  readonly remedy?: string;
  /** The setting that makes the budget larger. */
  readonly setting?: string;
  /** A new object replaces an idle one, so the objects whose user is unknown leave the reserve untouched. */
  readonly replacesIdle?: true;
}

interface UnsharedBudgetRow {
  /** Why no user can keep another from working. */
  readonly needsNoShare: string;
}

const CONNECTING = { sharing: ALL_BUT_A_TENTH, code: 'OVERLOADED', remedy: 'close unused connections' } as const;
const SCHEDULING = { sharing: SHARE, code: 'SCHEDULER_FULL' } as const;
const REQUESTING = { code: 'OVERLOADED', remedy: 'retry shortly' } as const;
const IN_MEMORY = { setting: 'memory' } as const;

export const BUDGETS = {
  connections: { ...CONNECTING, unit: 'connections to this port on one shard', setting: 'limits.connections' },
  /** For the connections themselves, their requests in flight and their fetch sessions. */
  connectionMemory: {
    ...CONNECTING,
    ...IN_MEMORY,
    unit: 'bytes of connection memory',
    remedy: 'use fewer connections, or fewer partitions on each',
  },
  httpRequests: { ...REQUESTING, sharing: ALL_BUT_A_QUARTER, unit: 'HTTP requests in progress' },
  actorRequests: { ...REQUESTING, ...IN_MEMORY, sharing: ALL_BUT_A_QUARTER, unit: 'bytes of HTTP requests to actors' },
  waitingReads: { ...REQUESTING, sharing: SHARE, unit: 'waiting reads' },

  topics: { sharing: SHARE, unit: 'topics' },
  partitions: { sharing: SHARE, unit: 'partitions' },
  remoteLogs: { sharing: SHARE, unit: 'tiered or archived partitions' },
  partitionMemory: {
    ...IN_MEMORY,
    sharing: ALL_BUT_A_TENTH,
    unit: 'partitions in partition memory',
    code: 'OVERLOADED',
    remedy: 'delete topics',
  },
  memoryTopics: {
    ...IN_MEMORY,
    sharing: ALL_BUT_A_QUARTER,
    unit: 'bytes of in-memory topics on one shard',
    code: 'OVERLOADED',
    remedy: 'delete records or lower their retention',
  },

  metadataMemory: { ...IN_MEMORY, sharing: ALL_BUT_A_TENTH, unit: 'bytes of metadata memory' },
  metadataPools: { sharing: SHARE, unit: 'characters of metadata' },
  definitions: { sharing: SHARE, unit: 'definitions' },

  groups: { sharing: SHARE, unit: 'groups on this coordinator' },
  groupSettings: { sharing: SHARE, unit: 'groups with configs on this coordinator' },
  groupState: { sharing: WORKING_SHARE, unit: 'bytes of members and offsets on this coordinator' },
  memberMetadata: { sharing: WORKING_SHARE, unit: 'bytes of member metadata on this coordinator', code: 'GROUP_FULL' },
  groupMemory: { ...IN_MEMORY, sharing: WORKING_SHARE, unit: 'bytes of group memory' },
  transactions: { sharing: SHARE, unit: 'transactional ids on this coordinator', replacesIdle: true },
  transactionMemory: { ...IN_MEMORY, sharing: SHARE, unit: 'bytes of transaction memory', replacesIdle: true },

  queueMemory: { ...IN_MEMORY, sharing: SHARE, unit: 'bytes of queue memory' },
  /** The same memory, as far as the messages of existing queues and sessions need it. */
  deliveryMemory: { ...IN_MEMORY, sharing: WORKING_SHARE, unit: 'bytes of queue memory' },
  mqttSessions: {
    sharing: WORKING_SHARE,
    unit: 'MQTT sessions on this coordinator',
    code: 'QUEUE_FULL',
    setting: 'mqtt.sessionsMax',
  },
  retainedMessages: { sharing: SHARE, unit: 'retained messages', code: 'QUEUE_FULL', setting: 'mqtt.retainedMax' },

  /** Scheduler memory is shared through this budget and the next four, which shrink with it. */
  delayedMessages: { ...SCHEDULING, unit: 'messages in this scheduler' },
  senderRecords: { ...SCHEDULING, unit: 'bytes of sender records in this scheduler' },
  deduplicationIds: {
    ...SCHEDULING,
    unit: 'bytes of deduplication ids in this scheduler',
    remedy: 'use shorter windows',
  },
  repeatingMessages: { ...SCHEDULING, unit: 'bytes of repeating messages' },
  undecidedMessages: { ...SCHEDULING, unit: 'undecided transactional messages' },

  producerMemory: { needsNoShare: 'The least recently used producer is forgotten, and none is refused.' },
  replyMemory: { needsNoShare: 'A mailbox may fill only a part of it, and one that is not polled a small part.' },
  indexMemory: { needsNoShare: 'The longest indexes spill to disk.' },
  caches: { needsNoShare: 'Their entries are evicted, and can be read again.' },
  decisions: { needsNoShare: 'The oldest decision on a transactional message is forgotten.' },
  frames: { needsNoShare: 'A client that sends a request too slowly loses its place to one that waits.' },
  logins: { needsNoShare: 'The user is not known yet. A connection without a login is closed within seconds.' },
  portalLogins: { needsNoShare: 'The oldest login of the user who has the most ends.' },
  schemaJobs: { needsNoShare: 'Users take turns.' },
  disk: { needsNoShare: 'An administrator divides it with the storedBytesMax of each app.' },
  administration: {
    needsNoShare: 'Only administrators add accounts, quotas, virtual hosts, mirrors, plugins and alert rules.',
  },
} as const satisfies Record<string, SharedBudgetRow | UnsharedBudgetRow>;

export type BudgetName = keyof typeof BUDGETS;
export type SharedBudgetName = {
  [Name in BudgetName]: (typeof BUDGETS)[Name] extends SharedBudgetRow ? Name : never;
}[BudgetName];
