/**
 * The features that an earlier release would mishandle. Each waits until every node has its level, and one that stores
 * data also raises the format of the data folders. A release adds at most one level and one format.
 */
import { AMQP_DOCUMENTS } from './amqp/management.ts';
import { type Fault, type FaultCode, fault } from './faults.ts';
import type { Documents, DocumentWrite } from './metadata/documents.ts';

interface Row {
  /** Completes "cannot use …". */
  readonly title: string;
  readonly level: number;
  readonly format?: number;
  /** The key of the document in {@link FORMATS_DOCUMENTS} that records its first use. Part of the storage format. */
  readonly marker?: string;
  /** Instead of a marker: the namespace whose first document does that. */
  readonly namespace?: string;
}

export const FEATURES = {
  /** Needs no marker, because the topics show its use. */
  wideTopics: { title: 'several partitions in the topic of MQTT or of a virtual host', level: 2, format: 3 },
  amqpManagement: { title: 'the management of virtual hosts', level: 2, format: 3, namespace: AMQP_DOCUMENTS },
  hashExchanges: { title: 'x-consistent-hash exchanges', level: 2, format: 3, marker: '3/hash-exchanges' },
  heldMessages: { title: 'at-least-once dead-lettering', level: 2, format: 3, marker: '3/held-messages' },
  offsetsTopic: { title: '__consumer_offsets', level: 2 },
  centralShareSessions: { title: 'share sessions on other nodes', level: 2 },
  /** Also presence events, client counts, the QoS 0 relay, and resuming after a failover. */
  mqttCoordination: { title: 'the management of MQTT sessions and retained messages', level: 3 },
  packedRetained: { title: 'packed retained messages', level: 3, format: 3, marker: 'packed-retained' },
  backups: { title: 'backups', level: 4 },
  liveSettings: { title: 'live settings', level: 4 },
  /** Also the reports of failing plugins. */
  addedPlugins: { title: 'added plugins', level: 4 },
  repeats: { title: 'repeating messages and deduplication', level: 4, format: 4, marker: '4/repeats-and-ids' },
  connectors: { title: 'connectors', level: 5 },
  mirrors: { title: 'mirrors', level: 5, format: 5, marker: '5/mirrors' },
  valueFilters: { title: "fields of the value in a queue's filter", level: 5, format: 5, marker: '5/value-filters' },
  /** Needs no marker, because packs are not replicated: a node raises only its own folder. */
  packs: { title: 'packs', level: 6, format: 6 },
  /** Also the shelves of blocked messages and dead letters. */
  spilling: { title: 'spilled queue indexes', level: 7, format: 7, marker: '7/spilling' },
  /** Needs no marker, because earlier releases ignore its records. */
  handOver: { title: 'the hand-over of queue coordinators', level: 7 },
  mirrorState: { title: 'mirrors of queues and sessions', level: 7, format: 7, marker: '7/mirror-state' },
  /** An earlier release would ignore the groups of a recorded user. */
  singleSignOn: { title: 'single sign-on', level: 7, format: 7, marker: '7/single-sign-on' },
  topicRestores: { title: 'the restore of single topics', level: 7 },
  newMetrics: { title: 'samples of unknown metrics', level: 7 },
  /** Needs no marker, because earlier releases ignore its documents. */
  lastUses: { title: 'the record of last uses', level: 7 },
  backupAge: { title: 'the age of the last backup', level: 7 },
  indexedStart: { title: 'the option "from" of a queue with priorities or a length limit', level: 7 },
  queueLimits: { title: 'job queues or the limits of a whole queue', level: 7, format: 7, marker: '7/queue-limits' },
  sealedOptions: { title: 'encrypted options of plugins', level: 7, format: 7, marker: '7/sealed-options' },
  /** Also the removal of a message from far ahead in a partition queue. */
  singleMessages: { title: "the states of a queue's messages", level: 7, format: 7, marker: '7/single-messages' },
  apps: { title: 'apps', level: 7, format: 7, marker: '7/apps' },
  nodeReports: { title: 'the refusals and the audit log of other nodes', level: 8 },
  selections: { title: 'selections of records for queue coordinators', level: 8 },
  /** Also the order of MQTT sessions by their backlog. */
  ownParts: { title: 'this list', level: 8 },
  replicationBatches: { title: 'batches of replication messages', level: 8 },
  /** Also the shift of a schedule, which earlier releases ignore. */
  agreedTime: { title: "the cluster's time", level: 8 },
  /** Also the shelves of messages that wait for a retry, in any native queue. */
  ownedJobs: { title: 'this feature of jobs', level: 8, format: 8, marker: '8/owned-jobs' },
  /** Also the erasure that job queues get by default. It needs no marker, because its segments are like compacted ones. */
  erasure: { title: 'eraseWithinMs', level: 8, format: 8, marker: '8/erasure' },
  /** Need no marker, because an earlier release only refuses the logins that depend on them. */
  teams: { title: 'the teams of apps', level: 8 },
  rotation: { title: 'two valid secrets', level: 8 },
  datedJobs: { title: 'jobs with a date', level: 9, format: 9, marker: '9/dated-jobs' },
  pluginTrials: { title: 'the trial of a changed plugin on all nodes', level: 9 },
  /** Needs no marker, like packs. */
  denseJournal: { title: 'dense write groups', level: 9, format: 9 },
  sharedWrites: { title: "the writes that a connection's packets share", level: 9 },
  sourceChecks: { title: "the check of a mirror's source", level: 10 },
  mqttStart: { title: 'retained messages before the first MQTT connection', level: 10 },
  connectorRepairs: { title: 'this repair of a connector', level: 10 },
  jobQuestions: { title: 'the counts and lookups of finished jobs by their queue', level: 10 },
  dependents: { title: 'the list of dependents', level: 10 },
  /** An earlier release would carry out the command. */
  previews: { title: 'a dry run of this command', level: 10 },
  /** Needs no marker of its own, because it sets that of undo. */
  consumerRestores: { title: 'the restore of consumers', level: 10 },
  /** An earlier release cannot replay the record in which a topic takes over a name. */
  replacements: { title: 'reversals, rewinds and rehearsals', level: 10, format: 10, marker: '10/replacements' },
  undo: { title: 'undo', level: 10, format: 10, marker: '10/undo' },
  /** An earlier release would ignore the setting. */
  protection: { title: 'the setting protected', level: 10, format: 10, marker: '10/protection' },
  /** An earlier release would use a queue without clearing the time since which it is unused. */
  popExpiry: { title: 'the expiry of POP groups', level: 10 },
  /** Only for a virtual host with several coordinators. */
  retiredVhosts: { title: 'the release of deleted virtual hosts', level: 10, format: 10, marker: '10/retired-vhosts' },
  /** Named and repeating alarms, request ids, changes by operators, messages held by position, and last failures. */
  actorRecords: { title: 'this feature of keyed actors', level: 10, format: 10, marker: '10/actor-records' },
  /** An earlier release would ignore the fields with which nodes ask each other to keep messages. */
  safeDefaults: { title: 'this way to keep messages', level: 11 },
} as const satisfies Record<string, Row>;

export type Feature = keyof typeof FEATURES;
export type FeatureWith<Column extends keyof Row> = {
  [Name in Feature]: Column extends keyof (typeof FEATURES)[Name] ? Name : never;
}[Feature];

export const FORMATS_DOCUMENTS = 'formats';

/** The keys in {@link FORMATS_DOCUMENTS}, each of which stands for a kind of data. Part of the storage format. */
export const FORMAT_MARKERS: readonly string[] = [
  '3/hash-exchanges',
  '3/held-messages',
  'packed-retained',
  '4/repeats-and-ids',
  '5/mirrors',
  '5/value-filters',
  '7/spilling',
  '7/mirror-state',
  '7/single-sign-on',
  '7/queue-limits',
  '7/sealed-options',
  '7/single-messages',
  '7/apps',
  '8/owned-jobs',
  '8/erasure',
  '9/dated-jobs',
  '10/replacements',
  '10/undo',
  '10/protection',
  '10/retired-vhosts',
  '10/actor-records',
];

const ROWS: readonly Row[] = Object.values(FEATURES);
const highest = (column: 'level' | 'format', rows = ROWS): number =>
  Math.max(1, ...rows.map((row) => row[column] ?? 1));

/** The level of the previous release, which is the oldest that can share a cluster with this one. */
export const PREVIOUS_LEVEL = 10;

export const tooOldToRoll = (nodes: readonly number[]): string =>
  `${nodes.length > 1 ? 'nodes' : 'node'} ${nodes.join(', ')} last ran a release before 0.6.0, and a cluster can be ` +
  'upgraded one node at a time only from 0.6.0. Stop all nodes, install the new release on each, and start them. ' +
  'See docs/guides/upgrading.md#from-an-older-release';

/** The level of this release, and the highest format that it reads. */
export const FEATURE_LEVEL = highest('level');
export const FOLDER_FORMAT = highest('format');

/** Whether every node of the cluster has the feature. */
export const supports = (cluster: { readonly featureLevel: number }, feature: Feature): boolean =>
  cluster.featureLevel >= FEATURES[feature].level;

export const notSupported = (feature: Feature, code: FaultCode = 'UNSUPPORTED_VERSION'): Fault => ({
  ...fault(code, `cannot use ${FEATURES[feature].title} while a node runs an earlier release; upgrade all nodes first`),
  hint: 'A node that is down counts too, until it is upgraded or removed.',
});

export const markerOf = (feature: FeatureWith<'marker'>): DocumentWrite => ({
  key: FEATURES[feature].marker,
  json: 'true',
});

export const markedBy = ({ key }: DocumentWrite): Feature | undefined =>
  (Object.keys(FEATURES) as Feature[])[ROWS.findIndex(({ marker }) => marker === key)];

export const isInUse = (documents: Documents, { marker, namespace }: Row): boolean =>
  marker === undefined
    ? namespace !== undefined && documents.version(namespace) > 0
    : documents.get(FORMATS_DOCUMENTS, marker) !== undefined;

/** The level that a node needs to join the cluster, or the format that its folder needs. */
export function highestInUse(column: 'level' | 'format', documents: Documents, hasWideTopics: boolean): number {
  const used = ROWS.filter((row) => (row === FEATURES.wideTopics ? hasWideTopics : isInUse(documents, row)));
  return highest(column, used);
}
