/**
 * For every Kafka API and native call: a request, and the rights that it needs. Topic `t`, group `g` and transactional
 * id `x` exist. Omitted Kafka fields have their zero value.
 */
import { batch, fetchRequest, produceRequest } from '../kafka/requests.ts';

/** With `lists`, a missing right hides that name from the response instead of causing an error. */
export type Row = readonly [
  rights: string,
  request: object,
  options?: { readonly lists?: string; readonly version?: number },
];

const [READ, WRITE, DESCRIBE] = ['read topic t', 'write topic t', 'describe topic t'];
const [MEMBER, TRANSACTION] = ['read group g', 'write transaction x'];
const partitions = [{ partitionIndex: 0 }];
const topics = [{ name: 't', partitions }];
const indexes = [{ name: 't', partitionIndexes: [0] }];
const member = { groupId: 'g', memberId: 'm' };
const QUEUE = 'read group q';
const sharer = { groupId: 'q', memberId: 'm' };
const transaction = { transactionalId: 'x', groupId: 'g' };
const resource = (resourceType: number, resourceName: string) => ({
  resources: [{ resourceType, resourceName }],
  validateOnly: true,
});
const configRows = (action: string): Row[] => [
  [`${action} topic t`, resource(2, 't')],
  [`${action} group g`, resource(32, 'g')],
  [`${action} cluster`, resource(4, '1')],
];

export const KAFKA_ROWS: Readonly<Record<string, readonly Row[]>> = {
  Produce: [
    [WRITE, produceRequest('t', batch()), { version: 9 }],
    [`${WRITE}, ${TRANSACTION}`, { ...produceRequest('t', batch()), transactionalId: 'x' }, { version: 9 }],
  ],
  Fetch: [
    [
      READ,
      { ...fetchRequest('t', []), topics: [{ topic: 't', partitions: [{ partitionMaxBytes: 100 }] }] },
      { version: 12 },
    ],
  ],
  ListOffsets: [[DESCRIBE, { topics }]],
  Metadata: [
    [DESCRIBE, { topics }],
    [DESCRIBE, { topics: null }, { lists: 't' }],
    ['describe topic auto, create topic auto', { topics: [{ name: 'auto' }] }],
  ],
  OffsetForLeaderEpoch: [[DESCRIBE, { topics: [{ topic: 't', partitions: [{ currentLeaderEpoch: -1 }] }] }]],
  DeleteRecords: [['delete topic t', { topics }]],
  CreateTopics: ['create topic new', 'create cluster'].map((right) => [
    right,
    { topics: [{ name: 'new', numPartitions: 1, replicationFactor: 1 }], validateOnly: true },
  ]),
  DeleteTopics: [['delete topic gone', { topics: [{ name: 'gone' }] }]],
  CreatePartitions: [['alter topic t', { topics: [{ name: 't', count: 2, assignments: null }], validateOnly: true }]],
  DescribeTopicPartitions: [[DESCRIBE, { topics, responsePartitionLimit: 10 }]],
  DescribeConfigs: configRows('describeConfigs'),
  AlterConfigs: configRows('alterConfigs'),
  IncrementalAlterConfigs: configRows('alterConfigs'),
  ListConfigResources: [['describeConfigs cluster', {}]],
  FindCoordinator: [
    ['describe group g', { coordinatorKeys: ['g'] }],
    ['describe transaction x', { keyType: 1, coordinatorKeys: ['x'] }],
  ],
  JoinGroup: [[MEMBER, { ...member, sessionTimeoutMs: 10_000, protocolType: 'p', protocols: [{ name: 'p' }] }]],
  SyncGroup: [[MEMBER, member, { version: 4 }]],
  Heartbeat: [[MEMBER, member]],
  LeaveGroup: [[MEMBER, { ...member, members: [member] }]],
  ConsumerGroupHeartbeat: [
    [`${MEMBER}, ${DESCRIBE}`, { ...member, memberEpoch: 5, rebalanceTimeoutMs: -1, subscribedTopicNames: ['t'] }],
  ],
  ConsumerGroupDescribe: [['describe group g', { groupIds: ['g'] }]],
  DescribeGroups: [['describe group g', { groups: ['g'] }]],
  ListGroups: [['describe group g', {}, { lists: 'g' }]],
  DeleteGroups: [['delete group gone', { groupsNames: ['gone'] }]],
  OffsetCommit: [[`${MEMBER}, ${READ}`, { groupId: 'g', topics }, { version: 9 }]],
  OffsetFetch: [[`describe group g, ${DESCRIBE}`, { groups: [{ groupId: 'g', topics: indexes }] }, { version: 9 }]],
  OffsetDelete: [[`delete group emptied, ${READ}`, { groupId: 'emptied', topics }]],
  InitProducerId: [
    [WRITE, {}],
    ['idempotentWrite cluster', {}],
    [TRANSACTION, { ...transaction, transactionTimeoutMs: 60_000 }],
  ],
  AddPartitionsToTxn: [
    [
      `${TRANSACTION}, ${WRITE}`,
      { v3AndBelowTransactionalId: 'x', v3AndBelowTopics: [{ name: 't', partitions: [0] }] },
      { version: 3 },
    ],
  ],
  AddOffsetsToTxn: [[`${TRANSACTION}, ${MEMBER}`, transaction]],
  TxnOffsetCommit: [[`${TRANSACTION}, ${MEMBER}, ${READ}`, { ...transaction, topics }, { version: 5 }]],
  EndTxn: [[TRANSACTION, transaction]],
  WriteTxnMarkers: [[`alter cluster, ${DESCRIBE}`, { markers: [{ producerId: 99, topics: indexes }] }]],
  DescribeProducers: [[READ, { topics: indexes }]],
  DescribeTransactions: [['describe transaction x', { transactionalIds: ['x'] }]],
  ListTransactions: [['describe transaction x', {}, { lists: 'x' }]],
  DescribeClientQuotas: [['describeConfigs cluster', {}]],
  AlterClientQuotas: [
    ['alterConfigs cluster', { entries: [{ entity: [{ entityType: 'user', entityName: 'other' }] }] }],
  ],
  DescribeUserScramCredentials: [['describe cluster', {}]],
  AlterUserScramCredentials: [['alter cluster', { deletions: [{ name: 'other', mechanism: 1 }] }]],
  DescribeAcls: [['describe cluster', {}]],
  CreateAcls: [
    [
      'alter cluster',
      {
        creations: [
          {
            resourceType: 2,
            resourceName: 't',
            resourcePatternType: 3,
            principal: 'User:other',
            host: '*',
            operation: 3,
            permissionType: 3,
          },
        ],
      },
    ],
  ],
  DeleteAcls: [['alter cluster', { filters: [{ principalFilter: 'User:other' }] }]],
  DescribeQuorum: [['describe cluster', { topics: [{ topicName: '__cluster_metadata', partitions }] }]],
  ElectLeaders: [['alter cluster', {}]],
  AlterPartitionReassignments: [['alter cluster', {}]],
  ListPartitionReassignments: [['describe cluster', {}]],
  DescribeLogDirs: [['describe cluster', {}]],
  AlterReplicaLogDirs: [['alter cluster', { dirs: [{ topics: [{ name: 't', partitions: [0] }] }] }]],
  ShareGroupHeartbeat: [[`${QUEUE}, ${DESCRIBE}`, { ...sharer, subscribedTopicNames: ['t'] }]],
  ShareGroupDescribe: [['describe group q', { groupIds: ['q'] }]],
  ShareFetch: [[QUEUE, sharer]],
  ShareAcknowledge: [[QUEUE, { ...sharer, shareSessionEpoch: 1 }]],
  DescribeShareGroupOffsets: [['describe group q', { groups: [{ groupId: 'q' }] }]],
  AlterShareGroupOffsets: [[`read group idle, ${READ}`, { groupId: 'idle', topics: [{ topicName: 't', partitions }] }]],
  DeleteShareGroupOffsets: [[`delete group idle, ${READ}`, { groupId: 'idle', topics: [{ topicName: 't' }] }]],
  DescribeCluster: [['', {}]],
  GetTelemetrySubscriptions: [['', {}]],
  PushTelemetry: [['', {}]],
};

/** The requests that are served before the login. */
export const LOGIN_REQUESTS = ['ApiVersions', 'SaslHandshake', 'SaslAuthenticate', 'authenticate'];

/** @param topic the id of topic `t`. */
export function nativeRows(topic: number): Readonly<Record<string, readonly Row[]>> {
  const place = { topic, partition: 0 };
  const queue = { name: 'q', ...place };
  const readsQueue = (fields: object): Row[] => [[`${QUEUE}, ${READ}`, { queue, ...fields }]];
  const handle = { ...place, deliverAt: 1, id: 1 };
  const transaction = { transaction: 'x', producer: 1, epoch: 0 };
  const describesCluster: Row[] = [['describe cluster', {}]];
  return {
    produce: [[WRITE, { acks: 'all', timeoutMs: 10_000, parts: [{ ...place, batch: batch() }] }]],
    fetch: [
      [
        READ,
        { session: 0, add: [{ ...place, offset: 0, bytesMax: 100 }], drop: [], bytesMin: 0, bytesMax: 100, waitMs: 0 },
      ],
    ],
    offsets: [[DESCRIBE, { parts: [{ ...place, at: 'end' }] }]],
    producer: [[WRITE, {}]],
    openProducer: [
      ['write transaction x', { transaction: 'x', timeoutMs: 60_000, before: { producer: -1, epoch: -1 } }],
    ],
    commitInTransaction: [
      [
        `write transaction x, ${MEMBER}, ${READ}`,
        {
          ...transaction,
          joins: true,
          group: 'g',
          member: '',
          generation: -1,
          offsets: [{ ...place, offset: 0, leaderEpoch: -1, metadata: '' }],
        },
      ],
    ],
    endTransaction: [['write transaction x', { ...transaction, commit: false, protocol: 2 }]],
    resolve: [[DESCRIBE, { names: ['t'], create: true }]],
    topics: [[DESCRIBE, {}, { lists: 't' }]],
    createTopic: [['create topic made', { name: 'made', settings: {} }]],
    alterTopic: [
      ['alter topic made, alterConfigs topic made', { name: 'made', partitions: 2, settings: { retentionMs: 60_000 } }],
    ],
    deleteTopic: [['delete topic made', { name: 'made' }]],
    deleteArchive: [['delete topic t', { name: 't', validateOnly: true }]],
    emptyTopic: [['delete topic t', { name: 't', validateOnly: true }]],
    describeTopic: [[DESCRIBE, { name: 't' }]],
    dependents: [
      [DESCRIBE, { of: 'topic', name: 't' }],
      ['describe group g', { of: 'group', name: 'g' }],
    ],
    previewDeleteTopics: [['delete topic t', { names: ['t'] }]],
    previewAlterTopic: [['alterConfigs topic t', { name: 't', settings: { retentionMs: 60_000 } }]],
    previewAlterSettings: [['alterConfigs cluster', { changes: [{ key: 'topics.retentionMs', value: '1d' }] }]],
    undo: [['', { action: 'list' }]],
    heartbeat: [
      [`${MEMBER}, ${DESCRIBE}`, { group: 'g', member: crypto.randomUUID(), epoch: 5, topics: ['t'], waitMs: 0 }],
    ],
    commit: [[`${MEMBER}, ${READ}`, { group: 'g', member: '', epoch: -1, offsets: [{ ...place, offset: 0 }] }]],
    committed: [[`describe group g, ${DESCRIBE}`, { group: 'g', places: [place] }]],
    groups: [['describe group g', {}, { lists: 'g' }]],
    describeGroup: [['describe group g', { group: 'g' }]],
    resetGroup: [[`${MEMBER}, ${READ}`, { group: 'g', places: [{ ...place, to: 'end' }], dryRun: true }]],
    deleteGroup: [['delete group gone', { group: 'gone' }]],
    defineQueue: [
      [
        `${QUEUE}, alterConfigs group q, ${READ}, write topic dead`,
        { name: 'q', create: 'native', topics: [topic], settings: { deadLetterTopic: 'dead' } },
      ],
    ],
    queueDefinitions: [['describe group q', {}, { lists: 'q' }]],
    declareQueue: readsQueue({}),
    listQueues: [['describe group q', {}, { lists: 'q' }]],
    receive: [
      [`${QUEUE}, ${READ}`, { name: 'q', owner: 'm', places: [place], messagesMax: 1, bytesMax: 100, waitMs: 0 }],
    ],
    settle: readsQueue({ settlements: [] }),
    releaseLeases: readsQueue({ owner: 'm' }),
    resetQueue: readsQueue({ to: 0 }),
    unparkQueue: readsQueue({ action: 'retry' }),
    peekQueue: readsQueue({ from: 0, messagesMax: 1 }),
    browseQueue: readsQueue({ from: 0, messagesMax: 1 }),
    changeMessage: readsQueue({ action: 'retry', position: 0 }),
    countJobs: readsQueue({}),
    findJobs: readsQueue({ ids: ['a'] }),
    awaitJobs: readsQueue({ watcher: 'w', isNew: true, jobs: [], reports: true, waitMs: 0 }),
    confirmJobs: [[WRITE, { queue, topic, partition: 0, offsets: [0] }]],
    addJobs: [[WRITE, { queue, topic, messages: [], delaysMs: [] }]],
    removeMessages: [[`${QUEUE}, ${READ}, write topic dead`, { queue, positions: [], moveTo: 'dead' }]],
    enqueue: [[WRITE, { queue, messages: [{ topic, key: null, value: null, headers: [] }] }]],
    purgeQueue: [[`delete group q, ${READ}`, { queue }]],
    dropQueue: [['delete group q', { name: 'q' }]],
    limitGroup: [['alterConfigs group g', { group: 'g', paused: false }]],
    schedule: [[WRITE, { ...place, times: [3_600_000], relative: true, batch: batch() }]],
    cancelScheduled: [['delete topic t', handle]],
    reschedule: [['delete topic t', { ...handle, to: 2 }]],
    listScheduled: [[READ, { ...place, countMax: 1 }]],
    repeat: [[WRITE, { topic, name: 'r', everyMs: 3_600_000, catchUpMs: 0, batch: batch() }]],
    removeRepeat: [['delete topic t', { topic, name: 'r' }]],
    listRepeats: [[READ, { topic }]],
    prepareMessage: [[`${WRITE}, ${TRANSACTION}`, { ...place, group: 'x', batch: batch() }]],
    resolveMessage: [[`${WRITE}, ${TRANSACTION}`, { ...place, group: 'x', id: 0, commit: false }]],
    claimChecks: [[TRANSACTION, { group: 'x' }]],
    findMessages: [[READ, { ...place, key: 'k', countMax: 1 }]],
    countScheduled: [[DESCRIBE, {}, { lists: 'deliverAt' }]],
    node: describesCluster,
    describeCluster: describesCluster,
    clusterTree: describesCluster,
    changeCluster: [
      ['alter cluster', { change: { kind: 'preferLeaders', partitions: [] } }],
      ['alterConfigs cluster', { change: { kind: 'throttle', send: -1 } }],
    ],
    routes: [['', { topics: [] }]],
    users: describesCluster,
    alterUser: [['alter cluster', { name: 'other', create: false }]],
    deleteUser: [['alter cluster', { name: 'other' }]],
    acls: describesCluster,
    alterAcls: [['alter cluster', { add: [], remove: [] }]],
    bans: describesCluster,
    alterBan: [['alter cluster', { ban: { type: 'user', name: 'other' } }]],
    topicAccess: [
      ['describe cluster', { name: 't' }],
      ['describe cluster, alterConfigs topic t', { name: 't', mode: 'read-write' }],
    ],
    auditLog: [['alter cluster', { limit: 1 }]],
    delegations: [['alter cluster', {}]],
    amqp: [
      ['', { action: 'vhosts', name: '', json: 'null' }],
      ['alter cluster', { action: 'write', name: 'user/none', json: 'null' }],
      ['alter cluster', { action: 'clear', name: 'none', json: '{}' }],
    ],
    backup: [['alter cluster', { action: 'end', id: 'none' }]],
    readLog: [['alter cluster', { id: 'none', topic: 0, log: 1, offset: 0, bytesMax: 1 }]],
    restore: [['alter cluster', { action: 'load', id: 'none', bytes: Buffer.from('[]') }]],
    appendAt: [['alter cluster', { topic: 0, log: 1, start: 0, end: 0, bytes: Buffer.alloc(0) }]],
    // Without a right on the cluster these cover the caller's part, which test/node/apps/own-parts.test.ts checks.
    mqttSessions: [['', { state: 'all', search: '', after: '', limit: 1 }]],
    mqttSession: [['', { clientId: 'none' }]],
    deleteMqttSession: [
      ['alter cluster', { clientId: 'none' }],
      ['read mqttClient none', { clientId: 'none' }],
    ],
    mqttRetained: [['', { filter: '#', after: '', limit: 1 }]],
    deleteMqttRetained: [['', { filter: 'none' }]],
    settings: [['describeConfigs cluster', {}]],
    alterSettings: [['alterConfigs cluster', { changes: [], validateOnly: true }]],
    connectors: [
      ['describe cluster', { action: 'list', name: '' }],
      ['alter cluster', { action: 'pause', name: 'none' }],
      ['alter cluster', { action: 'test', name: 'none' }],
    ],
    mirror: [
      ['describe cluster', { action: 'list', name: '', options: '{}' }],
      ['alter cluster', { action: 'pause', name: 'none', options: '{}' }],
      ['alter cluster', { action: 'verify', name: 'none', options: '{}' }],
    ],
    takeReplies: [['read topic none.reply', { name: 'none.reply', secret: 's'.repeat(16), receipt: 0, waitMs: 0 }]],
    sendReplies: [['write topic none.reply', { name: 'none.reply', mailbox: '0'.repeat(32), messages: [] }]],
    checkActors: [
      ['', { action: 'requestIds', name: 'none' }],
      [
        'write topic plugin.none.control, read topic plugin.none.inbox.reply',
        { action: 'delete', name: 'none', key: 'a' },
      ],
    ],
    plugins: [
      ['describe cluster', { action: 'list', name: '' }],
      ['alter cluster', { action: 'reload', name: 'none' }],
    ],
  };
}
