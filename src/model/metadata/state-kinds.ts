/**
 * Every kind of state that a cluster holds, where it is stored, and what becomes of it. A catalog record, document
 * namespace, state log, coordinator extension or section of `export` compiles only if a row names it.
 * docs/reference/state.md is generated from the rows, and explains their values.
 */

/** The documents of a namespace whose keys have the prefix. A namespace that ends in a slash stands for all below it. */
export type DocumentPlace = readonly [namespace: string, prefix: string];

export interface StateKind {
  readonly title: string;
  readonly records?: readonly string[];
  readonly documents?: readonly DocumentPlace[];
  /** The owner of its state logs. */
  readonly log?: string;
  readonly extensions?: readonly string[];
  readonly backup: 'yes' | 'no';
  readonly mirror: 'yes' | 'with its topic' | 'at promotion' | 'with --acls' | 'with --schemas' | 'no';
  readonly reversal: 'replaced' | 'merged' | 'kept';
  /** Its section of the file. */
  readonly export: string | null;
  readonly prune: 'deleted' | 'reset' | 'with its topic' | 'with its queue' | 'kept';
}

const UNDECLARED = { export: null, prune: 'kept' } as const;
const OF_TOPIC = { backup: 'yes', mirror: 'with its topic', reversal: 'replaced' } as const;
const PROMOTED = { backup: 'yes', mirror: 'at promotion', reversal: 'replaced' } as const;
const OF_SITE = { backup: 'yes', mirror: 'no', reversal: 'kept' } as const;
/** Describes one cluster's nodes, object store or present condition. */
const LOCAL = { backup: 'no', mirror: 'no', reversal: 'kept', ...UNDECLARED } as const;

/** The keys of the kinds that a mirror copies as documents are part of the data format. */
export const STATE_KINDS = {
  topic: {
    title: 'Topics and their settings',
    records: ['topic', 'topicGone', 'ids'],
    log: 'catalog',
    backup: 'yes',
    mirror: 'yes',
    reversal: 'replaced',
    export: 'topics',
    prune: 'deleted',
  },
  message: {
    title: 'Records',
    backup: 'yes',
    mirror: 'yes',
    reversal: 'replaced',
    export: null,
    prune: 'with its topic',
  },
  mode: { title: 'Modes of topics', documents: [['auth', 'topic/']], ...OF_TOPIC, export: 'topics', prune: 'reset' },
  schema: {
    title: 'Schema bindings',
    documents: [['schemas', 'topic/']],
    ...OF_TOPIC,
    export: 'topics',
    prune: 'deleted',
  },
  registry: {
    title: 'Schemas',
    documents: [['schemas', '']],
    backup: 'yes',
    mirror: 'with --schemas',
    reversal: 'merged',
    export: 'schemas',
    prune: 'deleted',
  },
  offset: {
    title: 'Offsets of consumer groups',
    log: 'groups',
    backup: 'yes',
    mirror: 'yes',
    reversal: 'replaced',
    export: null,
    prune: 'with its topic',
  },
  groupLimits: {
    title: 'Limits of consumer groups',
    documents: [['group-limits', '']],
    ...PROMOTED,
    reversal: 'merged',
    ...UNDECLARED,
  },
  producer: {
    title: 'Producer ids and transactional ids',
    records: ['producers'],
    log: 'transactions',
    ...OF_SITE,
    ...UNDECLARED,
  },
  queue: {
    title: 'Definitions of queues',
    documents: [['named-queues', '']],
    ...PROMOTED,
    export: 'queues',
    prune: 'deleted',
  },
  progress: {
    title: 'Unfinished messages of queues, job queues, share groups and AMQP queues',
    log: 'queues',
    ...PROMOTED,
    export: null,
    prune: 'with its queue',
  },
  delayed: {
    title: 'Delayed and half messages, and deduplication ids',
    log: 'schedulers',
    ...PROMOTED,
    export: null,
    prune: 'with its topic',
  },
  repeat: { title: 'Repeating messages', log: 'schedulers', ...PROMOTED, export: 'repeats', prune: 'deleted' },
  session: { title: 'MQTT sessions and retained messages', extensions: ['mqtt'], ...PROMOTED, ...UNDECLARED },
  vhost: {
    title: 'Virtual hosts with their exchanges, queues, bindings and policies',
    documents: [['amqp', 'vhost/']],
    extensions: ['amqp'],
    ...PROMOTED,
    export: 'amqp',
    prune: 'deleted',
  },
  management: {
    title: "RabbitMQ's user tags and permission patterns",
    documents: [['amqp', '']],
    ...OF_SITE,
    ...UNDECLARED,
  },
  rocketmq: {
    title: 'Attributes of RocketMQ topics',
    documents: [['rocketmq-topics', '']],
    ...OF_TOPIC,
    ...UNDECLARED,
  },
  rocketmqGroup: {
    title: 'Settings of RocketMQ groups',
    documents: [['rocketmq-groups', '']],
    ...PROMOTED,
    reversal: 'merged',
    ...UNDECLARED,
  },
  lock: { title: "Locks of RocketMQ's orderly consumers", extensions: ['rocketmq'], ...OF_SITE, ...UNDECLARED },
  account: { title: 'Accounts', documents: [['auth', 'user/']], ...OF_SITE, export: 'users', prune: 'deleted' },
  rule: {
    title: 'ACL rules',
    documents: [['auth', 'rule/']],
    backup: 'yes',
    mirror: 'with --acls',
    reversal: 'merged',
    export: 'rules',
    prune: 'deleted',
  },
  ban: { title: 'Bans', documents: [['auth', 'ban/']], ...OF_SITE, ...UNDECLARED },
  app: {
    title: 'Apps and their limits',
    documents: [
      ['apps', ''],
      ['auth', 'team/'],
      ['auth', 'actors/'],
    ],
    ...OF_SITE,
    export: 'apps',
    prune: 'deleted',
  },
  appTotals: { title: 'What each app has used', documents: [['app-totals', '']], ...OF_SITE, ...UNDECLARED },
  quota: { title: 'Quotas', records: ['quota'], ...OF_SITE, export: 'quotas', prune: 'deleted' },
  setting: {
    title: 'Live settings and topic defaults',
    records: ['defaults'],
    documents: [['settings', '']],
    ...OF_SITE,
    export: 'settings',
    prune: 'reset',
  },
  alertRule: { title: 'Alert rules', documents: [['alert-rules', '']], ...OF_SITE, export: 'alerts', prune: 'deleted' },
  plugin: {
    title: 'Plugins and connectors: which are added or paused, and their state outside topics',
    documents: [
      ['plugin-added', ''],
      ['disabled-plugins', ''],
      ['plugin-state/', ''],
      ['plugin-start/', ''],
      ['plugin-routes/', ''],
    ],
    ...OF_SITE,
    ...UNDECLARED,
  },
  position: { title: 'Positions of shovels in streams', ...PROMOTED, ...UNDECLARED },
  mirror: { title: 'Mirrors and their credentials', documents: [['mirrors', '']], ...OF_SITE, ...UNDECLARED },
  use: {
    title: "The broker's marks of the formats and coordinators in use, and of the default of `undo.keepMs`",
    documents: [
      ['formats', ''],
      ['actors-in-use', ''],
      ['undo-default', ''],
    ],
    ...OF_SITE,
    ...UNDECLARED,
  },
  node: {
    title: 'Nodes, the placement of replicas, and move throttles',
    records: ['cluster'],
    documents: [['move-throttles', '']],
    ...LOCAL,
  },
  /** With it, a reader of a backup could log in to the cluster as anyone. */
  secret: { title: 'The secret with which nodes log in to each other', documents: [['auth', 'secret']], ...LOCAL },
  login: { title: 'Logins to the portal', documents: [['logins', '']], ...LOCAL },
  remote: {
    title: 'Which objects in the store have the tiered and archived records',
    documents: [
      ['remote-tier', ''],
      ['remote-archive', ''],
    ],
    ...LOCAL,
    prune: 'with its topic',
  },
  /** A backup has every archive as an inherited one, with its edits applied. */
  inheritedArchive: {
    title: 'Where archives are in the store, and what was deleted from them',
    documents: [
      ['remote-inherited', ''],
      ['remote-edits', ''],
    ],
    ...OF_SITE,
    ...UNDECLARED,
  },
  undo: {
    title: 'What is kept for undo, and what was given up',
    documents: [
      ['undo', ''],
      ['undo-given-up', ''],
    ],
    ...LOCAL,
  },
  lastUse: { title: 'The last uses of topics', documents: [['last-uses', '']], ...LOCAL, prune: 'with its topic' },
  condition: {
    title: "Firing alerts, running backups, and RocketMQ's statistics",
    documents: [
      ['alerts', ''],
      ['backups', ''],
    ],
    extensions: ['rocketmq-statistics'],
    ...LOCAL,
  },
} as const satisfies Record<string, StateKind>;

type Kinds = typeof STATE_KINDS;
type Row = Kinds[keyof Kinds];
type Column<Name extends keyof StateKind, Of = Row> = Of extends Record<Name, infer Value> ? Value : never;
type Below<Namespace> = Namespace extends `${string}/` ? `${Namespace}${string}` : Namespace;

export type RecordType = Column<'records'>[number];
export type LocalRecordType = Column<'records', Extract<Row, { backup: 'no' }>>[number];
export type DocumentNamespace = Below<Column<'documents'>[number][0]>;
export type LogOwner = Column<'log'>;
export type ExtensionName = Column<'extensions'>[number];
export type SectionName = NonNullable<Column<'export'>>;

const ROWS: readonly StateKind[] = Object.values(STATE_KINDS);
const LOCAL_ROWS = ROWS.filter(({ backup }) => backup === 'no');
const LOCAL_PLACES = LOCAL_ROWS.flatMap(({ documents = [] }) => documents);

export const RECORD_TYPES = ROWS.flatMap(({ records = [] }) => records);

export const isBackedUpRecord = (type: RecordType): boolean =>
  !LOCAL_ROWS.some(({ records }) => records?.includes(type));

/** Without a key: whether any document of the namespace is. Those of a later release are. */
export const isBackedUpDocument = (namespace: string, key = ''): boolean =>
  !LOCAL_PLACES.some(
    ([local, prefix]) =>
      (local.endsWith('/') ? namespace.startsWith(local) : namespace === local) && key.startsWith(prefix),
  );

type MirroredDocuments<How> = {
  readonly [Kind in keyof Kinds as Kinds[Kind] extends { mirror: How; documents: unknown } ? Kind : never]: Column<
    'documents',
    Kinds[Kind]
  > extends readonly [infer Only]
    ? Only
    : unknown;
};

/** By kind, the documents that a mirror copies in this way. Such a kind has one place. */
export function mirroredDocuments<How extends 'with its topic' | 'at promotion'>(how: How): MirroredDocuments<How> {
  const places = Object.entries<StateKind>(STATE_KINDS).flatMap(([kind, { mirror, documents }]) =>
    mirror === how && documents !== undefined ? [[kind, documents[0]]] : [],
  );
  return Object.fromEntries(places);
}
