/**
 * One sample of every native request and state record of release 0.1.0.
 * They are untyped on purpose: renaming a property in the source must not rename it here.
 */
import { batch } from '../../kafka/requests.ts';

const at = 1_700_000_000_000;
const records = batch({ time: at });
/** The empty partition of the recorded topic `orders`. */
const partition = { topic: 1, partition: 1 };
const member = { group: 'native', member: 'member' };

export const NATIVE_REQUESTS: [call: string, kind: number, fields: object, raw?: Uint8Array][] = [
  ['hello', 0, { versions: [1], client: 'recorder', features: [] }],
  ['produce', 1, { acks: 'all', timeoutMs: 60_000, parts: [{ ...partition, length: records.length }] }, records],
  [
    'fetch',
    2,
    {
      session: 0,
      add: [{ ...partition, offset: 0, bytesMax: 999 }],
      drop: [],
      bytesMin: 1,
      bytesMax: 999,
      waitMs: 60_000,
    },
  ],
  ['offsets by time', 3, { parts: [{ ...partition, at: { timestamp: at } }] }],
  ['offsets', 3, { parts: [{ ...partition, at: 'end' }] }],
  ['resolve', 4, { names: ['orders', 'missing'], create: false }],
  ['topics', 5, {}],
  ['createTopic', 6, { name: 'native', partitions: 1, settings: { durability: 'interval' } }],
  ['alterTopic', 7, { name: 'native', partitions: 2, settings: { retentionMs: 60_000 } }],
  ['describeTopic', 9, { name: 'native' }],
  ['deleteTopic', 8, { name: 'native' }],
  ['rejected deleteTopic', 8, { name: 'native' }],
  ['producer', 10, {}],
  [
    'heartbeat',
    11,
    {
      ...member,
      epoch: 0,
      instance: 'i',
      topics: ['orders'],
      assignor: 'range',
      pattern: 'x.*',
      rack: 'r',
      owned: [],
      sessionMs: 60_000,
      rebalanceMs: 60_000,
      waitMs: 0,
    },
  ],
  ['commit', 12, { ...member, epoch: 1, offsets: [{ ...partition, offset: 1, metadata: 'note' }] }],
  ['committed', 13, { group: 'native', places: [partition] }],
  ['groups', 14, {}],
  ['describeGroup', 15, { group: 'native' }],
  ['leaving heartbeat', 11, { ...member, epoch: -1, waitMs: 0 }],
  ['resetGroup', 16, { group: 'native', places: [{ ...partition, to: 'begin' }], dryRun: false }],
  ['deleteGroup', 17, { group: 'native' }],
  ['node', 18, {}],
];

export const CATALOG_RECORDS = [
  { type: 'ids', topic: 5, partition: 70 },
  { type: 'producers', next: 1_000 },
  { type: 'quota', quota: { client: 'c', produceRate: 1, fetchRate: 2, requestPercentage: 3 } },
  {
    type: 'topic',
    topic: {
      id: 5,
      name: 'orders',
      createdAt: at,
      partitions: [70],
      settings: { retentionMs: 1, segmentMs: 2 },
      own: ['segmentMs'],
      version: 1,
    },
  },
  { type: 'defaults', scope: 'all', settings: { retentionMs: 3 }, changed: { retentionMs: 3 } },
  { type: 'topicGone', id: 5 },
];

const client = { instance: 'i', client: 'c', host: 'h', topics: ['orders'], sessionMs: 6_000, rebalanceMs: 7_000 };
const metadata = Uint8Array.of(1, 2);
const owned = [{ topic: 'orders', partitions: [0] }];

export const GROUP_RECORDS = [
  {
    type: 'member',
    member: 'm',
    replaces: null,
    subscription: { ...client, pattern: '', rack: 'r', assignor: 'range', classic: [{ name: 'range', metadata }] },
  },
  { type: 'target', epoch: 1, assignor: 'range', topics: [[5, 2]], targets: [['m', [[5, 0, 1]]]] },
  { type: 'step', member: 'm', epoch: 1, previous: 0, released: false, revoke: [], give: [[5, 0, 1]] },
  { type: 'away', member: 'm' },
  { type: 'gone', member: 'm' },
  { type: 'offsets', offsets: [[5, 0, 10, 'note', 2, at]] },
  { type: 'pending', producer: 7, epoch: 1, offsets: [[5, 1, 11, '', -1, at]] },
  { type: 'settled', producer: 7, commit: true },
  { type: 'dropped', places: [[5, 0]] },
  { type: 'forget', topics: [5] },
  { type: 'emptied', at },
  { type: 'epoch', epoch: 3 },
  { type: 'generation', generation: 3, protocolType: 'consumer', protocol: 'range', leader: 'm' },
  { type: 'assigned', member: 'm', ...client, metadata, assignment: Uint8Array.of(3), places: owned, owned },
  { type: 'group', epoch: 4, stale: false, kind: 'classic' },
  { type: 'settings', settings: { sessionMs: 50_000, heartbeatMs: 6_000 } },
  { type: 'deleted' },
].map((record) => ({ group: 'g', ...record }));

export const TRANSACTION_RECORDS = [
  { type: 'opened', producer: 7, epoch: 2, lastProducer: 6, lastEpoch: 1, timeoutMs: 60_000 },
  { type: 'joined', places: [[70, 5, 0]], groups: ['g'] },
  { type: 'ending', commit: true, epoch: 3, lastEpoch: 2, next: -1 },
  { type: 'ended' },
  { type: 'expired' },
].map((record, index) => ({ transaction: 't', at: at + index, ...record }));
