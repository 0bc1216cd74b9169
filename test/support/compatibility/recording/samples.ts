/**
 * One sample of every state record of release 0.1.0.
 * They are untyped on purpose: renaming a property in the source must not rename it here.
 */

const at = 1_700_000_000_000;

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
