/** The rights that each internal request needs. The type demands a row for every call, so none is allowed by default. */

import { type Action, CLUSTER, type ResourceType } from '../model/access.ts';
import type { TopicId } from '../model/ids.ts';
import { actorTopicsOf } from '../model/keyed-actors.ts';
import { livenessOf } from '../model/live-settings.ts';
import { isDryRun, optionsWithoutSecrets } from '../model/mirror/spec.ts';
import { HIDDEN } from '../model/printable.ts';
import type { QueueRef } from '../model/queue.ts';
import type { DefineQueueRequest } from './named-queues.ts';
import type { AlterTopicRequest, CallName, ProduceRequest, Reply, Request } from './request.ts';

export interface Need {
  readonly action: Action;
  readonly type: ResourceType;
  /** A topic may be given by id. */
  readonly name: string | TopicId;
}

/** The names of a request's lists of partitions. */
type PartitionList<Q> = {
  [K in keyof Q]-?: NonNullable<Q[K]> extends readonly { readonly topic: TopicId }[] ? K : never;
}[keyof Q];

export interface Rights<Q = Request, R = Reply> {
  /** The whole request is refused unless the client has all of these. */
  needs(request: Q): readonly Need[];
  /** The right needed on the topic of each listed partition. Denied partitions get a fault in the reply's `parts`. */
  readonly each?: readonly [list: PartitionList<Q>, action: Action];
  /** The reply can take long, and is withheld if the client has lost these rights by then. Not for writes or leases. */
  readonly rechecked?: true;
  /** Removes from the reply what the client may not see. The action defaults to `describe`. */
  visible?(reply: R, may: (type: ResourceType, name: string | TopicId, action?: Action) => boolean): R;
  /** Whether the request is an administrative change. The audit log names the resource of the first need. */
  readonly audit?: true | ((request: Q) => boolean);
  /** The request as the audit log may show it. */
  audited?(request: Q): Q;
}

const need = (action: Action, type: ResourceType, name: string | TopicId): Need => ({ action, type, name });
const NO_NEEDS: readonly Need[] = [];
const loginOnly = (): Need[] => [];
const onCluster = (action: Action) => (): Need[] => [need(action, 'cluster', CLUSTER.name)];
const onTopic = (action: Action) => (r: { readonly name: string }) => [need(action, 'topic', r.name)];
const onGroup = (action: Action) => (r: { readonly group: string }) => [need(action, 'group', r.group)];
const onTransaction = (action: Action) => (r: { readonly transaction: string }) => [
  need(action, 'transaction', r.transaction),
];
const onTopics = (action: Action, partitions: readonly { readonly topic: TopicId }[]): Need[] =>
  partitions.map(({ topic }) => need(action, 'topic', topic));

/** A native queue is the group of the same name. The queues of a protocol are authorized by that protocol. */
const onQueue =
  (action: Action) =>
  ({ queue }: { readonly queue: QueueRef }): Need[] => {
    if (!('topic' in queue))
      return queue.extension === undefined ? [need(action, 'group', queue.name)] : onCluster('alter')();
    return [need(action, 'group', queue.name), need(action === 'describe' ? action : 'read', 'topic', queue.topic)];
  };
const configuresQueue = (r: DefineQueueRequest): boolean =>
  r.share !== undefined || Object.keys(r.settings ?? {}).length > 0;
const onTarget = (topic: string | undefined): Need[] => (topic ? [need('write', 'topic', topic)] : []);

function toAlterTopic(r: Omit<AlterTopicRequest, 'call'>): Need[] {
  const grows = r.partitions !== undefined;
  const configures = !grows || Object.keys({ ...r.settings, ...r.configText, ...r.byDefault }).length > 0;
  return [...(grows ? onTopic('alter')(r) : []), ...(configures ? onTopic('alterConfigs')(r) : [])];
}

/** Unlike `Extract`, this also selects a member that serves several calls. */
export type OfCall<T, C> = T extends { readonly call: infer Calls } ? (C extends Calls ? T : never) : never;

/** The produce stage enforces this row of the table. */
export const PRODUCE_RIGHTS = {
  needs: ({ transaction }: Pick<ProduceRequest, 'transaction'>): readonly Need[] =>
    transaction === undefined ? NO_NEEDS : [need('write', 'transaction', transaction.id)],
  each: ['parts', 'write'],
} as const;

export const RIGHTS: { readonly [C in CallName]: Rights<OfCall<Request, C>, OfCall<Reply, C>> } = {
  // records
  produce: PRODUCE_RIGHTS,
  // A fetch session outlives its request, so it checks the read right at every read and response.
  fetch: { needs: loginOnly },
  offsets: { needs: loginOnly, each: ['parts', 'describe'] },
  findMessages: { needs: (r) => onTopics('read', [r]), rechecked: true },
  deleteRecords: { needs: loginOnly, each: ['parts', 'delete'], audit: true },
  producer: { needs: onCluster('idempotentWrite') },
  // topics; `resolve` needs describe on each topic, and create on each that it would create
  resolve: { needs: loginOnly },
  topics: {
    needs: loginOnly,
    visible: (r, may) => ({ ...r, topics: r.topics.filter(({ name }) => may('topic', name)) }),
  },
  createTopic: { needs: onTopic('create'), audit: true },
  alterTopic: { needs: toAlterTopic, audit: true },
  deleteTopic: { needs: onTopic('delete'), audit: true },
  describeTopic: { needs: onTopic('describe') },
  // dependents and previews; the handlers count the consumers that the user may not describe, and do not name them
  dependents: { needs: (r) => [need('describe', r.of === 'topic' ? 'topic' : 'group', r.name)] },
  previewDeleteTopics: { needs: (r) => r.names.map((name) => need('delete', 'topic', name)) },
  previewAlterTopic: { needs: toAlterTopic },
  previewAlterSettings: { needs: onCluster('alterConfigs') },
  // The handler checks the rights that each entry needs.
  undo: { needs: loginOnly, audit: (r) => (r.action === 'apply' || r.action === 'forget') && !r.validateOnly },
  // groups
  heartbeat: {
    needs: (r) => [need('read', 'group', r.group), ...(r.topics ?? []).map((name) => need('describe', 'topic', name))],
    rechecked: true,
  },
  joinGroup: { needs: onGroup('read'), rechecked: true },
  syncGroup: { needs: onGroup('read'), rechecked: true },
  keepAlive: { needs: onGroup('read') },
  leaveGroup: { needs: onGroup('read') },
  commit: { needs: onGroup('read'), each: ['offsets', 'read'] },
  commitOffsets: { needs: onGroup('read'), each: ['offsets', 'read'] },
  committed: {
    needs: (r) => [need('describe', 'group', r.group), ...onTopics('describe', r.places ?? [])],
    rechecked: true,
    visible: (r, may) => ({ ...r, parts: r.parts.filter(({ topic }) => may('topic', topic)) }),
  },
  dropOffsets: { needs: onGroup('delete'), each: ['places', 'read'], audit: true },
  resetGroup: { needs: onGroup('read'), each: ['places', 'read'], audit: (r) => !r.dryRun },
  groups: {
    needs: loginOnly,
    visible: (r, may) => ({
      ...r,
      groups: r.groups.filter(({ group }) => may('group', group) || may('cluster', CLUSTER.name)),
    }),
  },
  alteredGroups: { needs: onCluster('describeConfigs') },
  describeGroup: {
    needs: onGroup('describe'),
    visible: (r, may) => ({ ...r, partitions: r.partitions.filter(({ topicName }) => may('topic', topicName)) }),
  },
  inspectGroup: { needs: onGroup('describe') },
  groupSettings: { needs: onGroup('describeConfigs') },
  alterGroup: { needs: onGroup('alterConfigs'), audit: true },
  deleteGroup: { needs: onGroup('delete'), audit: true },
  // queues
  enqueue: { needs: (r) => onTopics('write', r.messages) },
  declareQueue: { needs: (r) => [...onQueue('read')(r), ...onTarget(r.settings?.deadLetterTopic)] },
  acquire: { needs: (r) => [...onQueue('read')(r), ...onTarget(r.declare?.settings?.deadLetterTopic)] },
  settle: { needs: (r) => [...onQueue('read')(r), ...onTarget(r.moveTo)] },
  removeMessages: {
    needs: (r) => [...onQueue('read')(r), ...onTarget(r.moveTo)],
    audit: (r) => r.positions.length > 0,
  },
  bind: { needs: (r) => [...onQueue('read')(r), need('read', 'topic', r.topic)] },
  unbind: { needs: onQueue('read') },
  cancelAcquire: { needs: onQueue('read') },
  releaseLeases: { needs: onQueue('read') },
  peekQueue: { needs: onQueue('read'), rechecked: true },
  browseQueue: { needs: onQueue('read'), rechecked: true },
  countJobs: { needs: onQueue('read'), rechecked: true },
  findJobs: { needs: onQueue('read'), rechecked: true },
  // The coordinator also demands `delete` on the topic of a job that is in a scheduler.
  changeMessage: { needs: onQueue('read'), audit: true },
  addJobs: { needs: (r) => onTopics('write', [r]) },
  confirmJobs: { needs: (r) => onTopics('write', [r]) },
  // The coordinator withholds the results from a user who may not read their topics.
  awaitJobs: { needs: onQueue('read'), rechecked: true },
  resetQueue: { needs: onQueue('read'), audit: true },
  unparkQueue: { needs: onQueue('read'), audit: true },
  purgeQueue: { needs: onQueue('delete'), audit: true },
  deleteQueue: { needs: onQueue('delete'), audit: true },
  describeQueue: { needs: onQueue('describe') },
  listQueues: {
    needs: (r) => (r.extension === undefined ? [] : onCluster('describe')()),
    visible: (r, may) => ({
      ...r,
      queues: r.queues.filter(({ queue }) => may('group', queue.name) || may('cluster', CLUSTER.name)),
    }),
  },
  queueCommand: { needs: onCluster('alter') },
  defineQueue: {
    needs: (r) => [
      ...(r.share === undefined ? [need('read', 'group', r.name)] : []),
      ...(configuresQueue(r) ? [need('alterConfigs', 'group', r.name)] : []),
      ...(r.topics ?? []).map((topic) => need('read', 'topic', topic)),
      ...onTarget(r.settings?.deadLetterTopic),
    ],
    audit: configuresQueue,
  },
  queueDefinitions: {
    needs: loginOnly,
    visible: (r, may) => ({
      ...r,
      definitions: r.definitions.filter(({ name }) => may('group', name) || may('cluster', CLUSTER.name)),
    }),
  },
  dropQueue: { needs: (r) => [need('delete', 'group', r.name)], audit: true },
  receive: { needs: (r) => [need('read', 'group', r.name), ...onTopics('read', r.places)] },
  shareHeartbeat: {
    needs: (r) => [need('read', 'group', r.group), ...(r.topics ?? []).map((name) => need('describe', 'topic', name))],
  },
  shareSession: { needs: onGroup('read') },
  describeShareGroup: { needs: onGroup('describe') },
  limitGroup: { needs: onGroup('alterConfigs'), audit: true },
  // delayed messages; cancelling or rescheduling can hit another client's message, so it counts as deleting a record
  schedule: { needs: (r) => onTopics('write', [r]) },
  cancelScheduled: { needs: (r) => onTopics('delete', [r]) },
  reschedule: { needs: (r) => onTopics('delete', [r]) },
  listScheduled: { needs: (r) => onTopics('read', [r]), rechecked: true },
  countScheduled: {
    needs: loginOnly,
    visible: (r, may) => {
      const parts = r.parts.filter(({ topic }) => may('topic', topic));
      const unreadable = [...new Set(parts.map(({ topic }) => topic))].filter((topic) => !may('topic', topic, 'read'));
      return {
        ...r,
        parts,
        ...(unreadable.length > 0 && { unreadable }),
        ...(r.appending && { appending: r.appending.filter((topic) => may('topic', topic)) }),
        ...(r.repeating && { repeating: r.repeating.filter((topic) => may('topic', topic, 'read')) }),
      };
    },
  },
  // The scheduler also demands `delete` for replacing another user's repeating message.
  repeat: { needs: (r) => onTopics('write', [r]) },
  removeRepeat: { needs: (r) => onTopics('delete', [r]) },
  listRepeats: { needs: (r) => onTopics('read', [r]), rechecked: true },
  // transactional messages; a producer group has the rights of the transactional id of the same name
  prepareMessage: { needs: (r) => [need('write', 'transaction', r.group), ...onTopics('write', [r])] },
  resolveMessage: { needs: (r) => [need('write', 'transaction', r.group), ...onTopics('write', [r])] },
  claimChecks: {
    needs: (r) => [need('write', 'transaction', r.group)],
    rechecked: true,
    // A check-back contains the message, so it goes only to a producer that could have sent it and may decide it.
    visible: (r, may) => ({ ...r, checks: r.checks.filter(({ topic }) => may('topic', topic, 'write')) }),
  },

  // transactions
  openProducer: { needs: onTransaction('write') },
  joinTransaction: {
    needs: (r) => [
      need('write', 'transaction', r.transaction),
      ...onTopics('write', r.places),
      ...r.groups.map((group) => need('read', 'group', group)),
    ],
  },
  commitInTransaction: {
    needs: (r) => [need('write', 'transaction', r.transaction), need('read', 'group', r.group)],
    each: ['offsets', 'read'],
  },
  endTransaction: { needs: onTransaction('write') },
  inspectTransaction: {
    needs: onTransaction('describe'),
    visible: (r, may) => ({ ...r, places: r.places.filter(({ topic }) => may('topic', topic)) }),
  },
  transactions: {
    needs: loginOnly,
    visible: (r, may) => ({
      ...r,
      transactions: r.transactions.filter(({ transaction }) => may('transaction', transaction)),
    }),
  },
  markTransaction: { needs: onCluster('alter'), audit: true },
  describeProducers: { needs: loginOnly, each: ['places', 'read'] },
  // access; `authenticate` is the only call that is served before the login
  authenticate: { needs: loginOnly },
  users: { needs: onCluster('describe') },
  alterUser: { needs: onCluster('alter'), audit: true },
  alterScram: { needs: onCluster('alter'), audit: true },
  deleteUser: { needs: onCluster('alter'), audit: true },
  acls: { needs: onCluster('describe') },
  alterAcls: { needs: onCluster('alter'), audit: true },
  bans: { needs: onCluster('describe') },
  alterBan: { needs: onCluster('alter'), audit: true },
  topicAccess: {
    needs: (r) => [...(r.mode === undefined ? [] : onTopic('alterConfigs')(r)), ...onCluster('describe')()],
    audit: (r) => r.mode !== undefined,
  },
  delegations: { needs: onCluster('alter'), audit: (r) => (r.assign ?? r.endUser) !== undefined },
  auditLog: { needs: onCluster('alter') },
  // backups hold every record and credential; the steps between the audited ones are refused without the first
  backup: { needs: onCluster('alter'), audit: (r) => r.action === 'begin' || r.action === 'end' },
  readLog: { needs: onCluster('alter') },
  restore: { needs: onCluster('alter'), audit: (r) => /^(begin|finish|adopt|takeName)/.test(r.action) },
  appendAt: { needs: onCluster('alter') },
  // the state logs hold messages of every topic, like a backup
  mirrorSource: {
    needs: (r) => (r.action === 'topics' ? NO_NEEDS : onCluster('alter')()),
    visible: (r, may) => ({ ...r, topics: r.topics.filter(({ name }) => may('topic', name, 'describeConfigs')) }),
  },
  // mirrors; the options may hold the source's credentials
  mirror: {
    needs: (r) => onCluster(r.action === 'list' || r.action === 'status' ? 'describe' : 'alter')(),
    audit: (r) => !['list', 'status', 'verify', 'wait'].includes(r.action) && !isDryRun(r.action, r.options),
    audited: (r) => ({ ...r, options: optionsWithoutSecrets(r.action, r.options) }),
  },
  // AMQP; the coordinator checks and audits the other actions for each queue and exchange
  amqp: {
    needs: (r) => (r.action === 'write' || r.action === 'clear' ? onCluster('alter')() : []),
    audit: (r) => r.action === 'write' || r.action === 'clear',
  },
  // MQTT; the handler limits each call to the caller's part
  mqttSessions: { needs: loginOnly },
  mqttSession: { needs: loginOnly },
  deleteMqttSession: { needs: loginOnly, audit: true },
  mqttRetained: { needs: loginOnly, rechecked: true },
  deleteMqttRetained: { needs: loginOnly, audit: true },
  // the node
  node: { needs: onCluster('describe') },
  connectors: {
    needs: (r) => onCluster(r.action === 'list' ? 'describe' : 'alter')(),
    audit: (r) => !['list', 'test', 'replay'].includes(r.action) && !r.setAside?.dryRun,
  },
  plugins: { needs: (r) => onCluster(r.action === 'list' ? 'describe' : 'alter')(), audit: (r) => r.action !== 'list' },
  checkActors: {
    needs: ({ name, action }) => {
      const { control, reply } = actorTopicsOf(name);
      return action === 'requestIds' ? NO_NEEDS : [need('write', 'topic', control), need('read', 'topic', reply)];
    },
    audit: (r) => r.action !== 'requestIds',
  },
  describeCluster: { needs: onCluster('describe') },
  clusterTree: { needs: onCluster('describe') },
  changeCluster: { needs: (r) => onCluster(r.change.kind === 'throttle' ? 'alterConfigs' : 'alter')(), audit: true },
  routes: { needs: loginOnly },
  catalogLog: { needs: onCluster('describe') },
  quotas: { needs: onCluster('describeConfigs') },
  alterQuota: { needs: onCluster('alterConfigs'), audit: true },
  // Every description of a topic's configuration includes the defaults.
  defaults: { needs: loginOnly },
  alterDefaults: { needs: onCluster('alterConfigs'), audit: true },
  settings: { needs: onCluster('describeConfigs') },
  alterSettings: {
    needs: onCluster('alterConfigs'),
    audit: true,
    // The refused value of another setting may be a secret.
    audited: (r) => ({
      ...r,
      changes: r.changes.map(({ key, value }) => ({ key, value: livenessOf(key) === 'restart' ? HIDDEN : value })),
    }),
  },
  throttle: { needs: loginOnly },
  freshId: { needs: loginOnly },
};
