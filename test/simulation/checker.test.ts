/** Tests the simulation's checkers with minimal synthetic histories, both invalid and valid. */
import test, { type ExecutionContext } from 'ava';
import { id, type PartitionId, type PartitionIndex, type Timestamp, type TopicId } from '../../src/model/ids.ts';
import { TOPIC_DEFAULTS, type Topic, type TopicSettings } from '../../src/model/topics/topic.ts';
import { Checker, type PartitionHistory } from './checker.ts';
import { KeyedHistory } from './keyed.ts';
import { OwnershipChecker } from './ownership-checker.ts';
import { TransactionChecker } from './transaction-checker.ts';

const BYTES = 100;
const IDEMPOTENT = true;

/** A one-partition topic with its checkers and a clock. */
class Scene {
  ms = 1_000;
  readonly checker = new Checker(() => this.ms);
  readonly place: PartitionHistory;
  readonly ledger: TransactionChecker;
  readonly keyed: KeyedHistory;
  readonly owners = new OwnershipChecker(this.checker, () => this.ms);

  constructor(settings: Partial<TopicSettings> = {}) {
    const topic: Topic = {
      id: id<TopicId>(1),
      name: 'orders',
      createdAt: id<Timestamp>(0),
      partitions: [id<PartitionId>(16)],
      settings: { ...TOPIC_DEFAULTS, retentionMs: -1, ...settings },
      version: 1,
    };
    this.checker.topic(topic);
    this.place = this.checker.place(topic.id, id<PartitionIndex>(0)) as PartitionHistory;
    this.ledger = new TransactionChecker(this.checker, [this.place]);
    this.ledger.reader('one');
    this.keyed = new KeyedHistory(this.checker, this.place, () => this.ms);
  }

  sends(record: string, idempotent = !IDEMPOTENT): void {
    const { topic, partition } = this.place;
    this.checker.sent({ topic: topic.id, partition }, record, BYTES, idempotent);
  }

  acks(offset: number, record: string): void {
    this.checker.acknowledged(this.place, offset, [record], this.ms);
    this.ms += 1;
  }

  reads(offset: number, record: string): void {
    this.checker.read(this.place, offset, record, BYTES, this.ms);
    this.ms += 1;
  }

  /** Ends the history with a final read that returned these offsets. */
  ends(...offsets: number[]): void {
    for (const offset of offsets) this.place.last.add(offset);
    this.checker.finish();
  }

  /** Sends, acknowledges and reads a record. */
  stores(offset: number, record: string): void {
    this.sends(record);
    this.acks(offset, record);
    this.reads(offset, record);
  }

  transaction(outcome: 'open' | 'doubtful' | 'committed' | 'aborted', ...records: string[]): void {
    const transaction = this.ledger.begin(`${outcome} one`, 'group');
    for (const record of records) this.ledger.writes(transaction, this.place, record);
    if (outcome === 'committed') this.ledger.ends(transaction);
    else transaction.outcome = outcome;
    transaction.offset = 5;
  }
}

interface Case {
  readonly what: string;
  readonly settings?: Partial<TopicSettings>;
  readonly happens: (scene: Scene) => void;
  /** The expected violation; absent for a valid history. */
  readonly says?: RegExp;
}

function checked(t: ExecutionContext, { what, settings, happens, says }: Case): void {
  const scene = new Scene(settings);
  happens(scene);
  const { violations } = scene.checker;
  if (says === undefined) t.deepEqual(violations, [], what);
  else t.regex(violations[0] ?? 'nothing', says, what);
}

const INTERVAL = { durability: 'interval', flushIntervalMs: 500 } as const;

/** A history in which an acknowledged record is missing at the end. */
const loses = (s: Scene): void => {
  s.sends('a');
  s.acks(0, 'a');
  s.ends();
};

const losses: readonly Case[] = [
  { what: 'all is there', happens: (s) => [s.stores(0, 'a'), s.ends(0)] },
  { what: 'an acked record is lost', happens: loses, says: /a, seen at .* is lost/ },
  {
    what: 'an acked fsync record is lost in a power cut',
    happens: (s) => [s.checker.unsyncedDataLost(), loses(s)],
    says: /is lost/,
  },
  { what: 'what was read is lost', happens: (s) => [s.sends('a'), s.reads(0, 'a'), s.ends()], says: /is lost/ },
  { what: 'an acked record of an interval is lost in its power cut', settings: INTERVAL, happens: lostToPower(100) },
  {
    what: 'an interval record acked long before the power cut is lost',
    settings: INTERVAL,
    happens: lostToPower(60_000),
    says: /is lost/,
  },
  { what: 'an interval record is lost without a power cut', settings: INTERVAL, happens: loses, says: /is lost/ },
  { what: 'memory is lost with its actor', settings: { engine: 'memory' }, happens: lostToDeath },
  {
    what: 'an in-memory record is lost without a crash',
    settings: { engine: 'memory' },
    happens: loses,
    says: /is lost/,
  },
];

function lostToPower(laterMs: number): (scene: Scene) => void {
  return (s) => {
    s.sends('a');
    s.acks(0, 'a');
    s.ms += laterMs;
    s.checker.unsyncedDataLost();
    s.ends();
  };
}

function lostToDeath(s: Scene): void {
  s.sends('a');
  s.acks(0, 'a');
  s.checker.memoryLost(() => true);
  s.ends();
}

const offsets: readonly Case[] = [
  {
    what: 'two values at an offset',
    happens: (s) => [s.stores(0, 'a'), s.stores(0, 'b')],
    says: /b was .* a had been/,
  },
  { what: 'a record that was never sent', happens: (s) => s.reads(0, 'a'), says: /read and never sent/ },
  {
    what: 'another length',
    happens: (s) => [s.sends('a'), s.checker.read(s.place, 0, 'a', BYTES + 1, s.ms)],
    says: /101 bytes of 100/,
  },
  {
    what: 'a duplicate of an idempotent producer',
    happens: (s) => [s.sends('a', IDEMPOTENT), s.sends('a', IDEMPOTENT), s.acks(0, 'a'), s.reads(1, 'a')],
    says: /a is at 0 and 1/,
  },
  { what: 'what was sent twice', happens: (s) => [s.sends('a'), s.sends('a'), s.acks(0, 'a'), s.reads(1, 'a')] },
  { what: 'more copies than sends', happens: (s) => [s.stores(0, 'a'), s.reads(1, 'a')], says: /was sent 1 times/ },
  {
    what: 'an end that goes back',
    happens: (s) => [s.checker.bounds(s.place, 9, 1_000), s.checker.bounds(s.place, 8, 2_000)],
    says: /saw the end at 9 and then at 8/,
  },
  {
    what: 'damage where nothing was flipped',
    happens: (s) => s.checker.damage(s.place, 0),
    says: /reported as corrupt/,
  },
  {
    what: 'damage where bits were flipped',
    happens: (s) => [s.checker.flipped(s.place.id, false), s.checker.damage(s.place, 0)],
  },
  {
    what: 'deleted records that are read',
    settings: { retentionBytes: 0 },
    happens: (s) => [s.stores(0, 'a'), s.checker.deleted(s.place, 1), s.ms++, s.reads(0, 'a')],
    says: /a was read, and had been deleted/,
  },
  {
    what: 'the log start advances without retention',
    happens: (s) => s.checker.begins(s.place, 1),
    says: /has no retention limit/,
  },
  {
    what: 'less than retention keeps',
    settings: { retentionBytes: 10_000, segmentBytes: 1_000 },
    happens: (s) => [s.checker.begins(s.place, 1), s.stores(1, 'a'), s.ends(1)],
    says: /are left from 1 on, 10000 are to be kept/,
  },
  {
    what: 'a producer id that is given twice',
    happens: (s) => [s.checker.producerId(7, 'one'), s.checker.producerId(7, 'other')],
    says: /producer id 7 of one was given to other/,
  },
];

const commits: readonly Case[] = [
  {
    what: 'an offset that goes back',
    happens: (s) => [
      s.checker.committing('g', s.place, 9),
      s.checker.hasCommitted('g', s.place, 9),
      s.checker.committed('g', s.place, 8, 2_000),
    ],
    says: /had committed 9 .* and then 8/,
  },
  {
    what: 'an older offset, requested before the commit',
    happens: (s) => [
      s.checker.committing('g', s.place, 9),
      s.checker.hasCommitted('g', s.place, 9),
      s.checker.committed('g', s.place, 8, 500),
    ],
  },
  {
    what: 'an offset that was never committed',
    happens: (s) => s.checker.committed('g', s.place, 1, 0),
    says: /was never committed/,
  },
  {
    what: 'two owners at a time',
    happens: (s) => [s.owners.holds('g', 'm', 'm', [s.place], 9_000), s.owners.holds('g', 'n', 'n', [s.place], 9_000)],
    says: /is held by n and by m/,
  },
  {
    what: 'one after the other',
    happens: (s) => {
      s.owners.holds('g', 'm', 'm', [s.place], 9_000);
      s.owners.holds('g', 'm', 'm', [], 9_000);
      s.owners.holds('g', 'n', 'n', [s.place], 9_000);
    },
  },
];

const transactions: readonly Case[] = [
  {
    what: 'a complete transaction',
    happens: (s) => [s.transaction('committed', 'a'), readsOf(s, 'a'), s.ledger.finish()],
  },
  { what: 'an aborted read', happens: (s) => [s.transaction('aborted', 'a'), readsOf(s, 'a')], says: /is aborted/ },
  { what: 'a read of what is open', happens: (s) => [s.transaction('open', 'a'), readsOf(s, 'a')], says: /is open/ },
  {
    what: 'a transaction that is lost',
    happens: (s) => [s.transaction('committed', 'a'), s.ledger.finish()],
    says: /committed, and a are not there/,
  },
  {
    what: 'a transaction that is torn',
    happens: (s) => [s.transaction('doubtful', 'a', 'b'), readsOf(s, 'a'), s.ledger.finish()],
    says: /torn: b of a,b/,
  },
  {
    what: 'a transaction that is lost when somebody has read it',
    happens: (s) => [s.transaction('committed', 'a'), readsOf(s, 'a'), s.ledger.reader('last'), s.ledger.finish()],
    says: /committed, and a are not there/,
  },
  {
    what: 'an instance that was fenced, and writes',
    happens: (s) => s.ledger.fencedWriteAccepted(s.ledger.begin('late one', 'group')),
    says: /late one has written/,
  },
  {
    what: 'a record that a reader was not shown',
    happens: (s) => [
      s.transaction('committed', 'a', 'b'),
      s.ledger.read(s.place, 1, 'b', 'one'),
      readByLast(s, 'a', 'b'),
    ],
    says: /one was not shown a at 0/,
  },
  { what: 'records that were moved in their order', happens: (s) => moves(s, '0 a', '1 b', '2 c') },
  { what: 'a record that was moved twice', happens: (s) => moves(s, '0 a', '1 b', '1 c'), says: /1 c follows 1 b/ },
  { what: 'a record that was passed over', happens: (s) => moves(s, '0 a', '2 b'), says: /2 b follows 0 a/ },
  {
    what: 'a record that a reader has not come to',
    happens: (s) => [s.transaction('committed', 'a', 'b'), readsOf(s, 'a'), readByLast(s, 'a', 'b')],
  },
  {
    what: 'sequential transactions out of order',
    happens: (s) => [s.transaction('committed', 'a'), s.transaction('committed', 'b'), readByLast(s, 'b', 'a')],
    says: /a lies behind committed one, which began when committed one had ended/,
  },
  {
    what: 'concurrent transactions in either order',
    happens: (s) => [s.transaction('doubtful', 'a'), s.transaction('committed', 'b'), readByLast(s, 'b', 'a')],
  },
  {
    what: 'a record twice',
    happens: (s) => [s.transaction('committed', 'a'), readsOf(s, 'a'), s.ledger.read(s.place, 1, 'a', 'one')],
    says: /a is at 0 and at 1/,
  },
  {
    what: 'the offset of an aborted one',
    happens: (s) => [s.transaction('aborted'), s.ledger.committed('group', 5)],
    says: /which no transaction has committed/,
  },
  {
    what: 'a committed one without its offset',
    happens: (s) => [s.transaction('committed'), s.ledger.committed('group', 4)],
    says: /had 5 by a transaction, and has 4/,
  },
];

function readsOf(scene: Scene, ...records: string[]): void {
  for (const [offset, record] of records.entries()) scene.ledger.read(scene.place, offset, record, 'one');
}

/** By somebody who reads all that there is. */
function readByLast({ place, ledger }: Scene, ...records: string[]): void {
  readAll(ledger, place, records);
}

function readAll(ledger: TransactionChecker, place: PartitionHistory, records: readonly string[]): void {
  ledger.reader('last');
  for (const [offset, record] of records.entries()) ledger.read(place, offset, record, 'last');
  ledger.finish();
}

/** Each names the record that it was made from. */
function moves({ checker, place }: Scene, ...records: string[]): void {
  const ledger = new TransactionChecker(checker, [place], place);
  const transaction = ledger.begin('mover', 'group');
  for (const record of records) ledger.writes(transaction, place, record);
  ledger.ends(transaction);
  readAll(ledger, place, records);
}

/** Two values of a key, of which a reader then finds those. */
function compacted(tombstone: boolean, laterMs: number, ...found: number[]): (scene: Scene) => void {
  return (s) => {
    for (const serial of [1, 2]) {
      s.keyed.writes('@k', tombstone && serial === 2);
      s.keyed.acked('@k', serial, serial);
    }
    s.ms += laterMs;
    const pass = s.keyed.begin();
    s.ms += 1;
    for (const serial of found) s.keyed.read(pass, serial, '@k', serial, tombstone && serial === 2);
    s.keyed.finish(pass);
  };
}

const COMPACT = { cleanup: 'compact', tombstoneRetentionMs: 20_000 } as const;
const keys: readonly Case[] = [
  { what: 'both are there', settings: COMPACT, happens: compacted(false, 10, 1, 2) },
  { what: 'the newest is there', settings: COMPACT, happens: compacted(false, 10, 2) },
  { what: 'the oldest is there', settings: COMPACT, happens: compacted(false, 10, 1), says: /newest is @k=1 again/ },
  { what: 'none is there', settings: COMPACT, happens: compacted(false, 60_000), says: /@k=2 was acked and is lost/ },
  { what: 'they are in another order', settings: COMPACT, happens: compacted(false, 10, 2, 1), says: /@k=1 follows/ },
  { what: 'a tombstone is gone too early', settings: COMPACT, happens: compacted(true, 10), says: /is lost/ },
  { what: 'a tombstone is gone in time', settings: COMPACT, happens: compacted(true, 60_000) },
];

for (const [of, cases] of Object.entries({ losses, offsets, commits, transactions, keys }))
  test(`the checker for ${of} reports exactly the invalid histories`, (t) => {
    for (const one of cases) checked(t, one);
  });

test('the required end offset excludes records that may have been lost', (t) => {
  const due = (settings: Partial<TopicSettings>): number => {
    const scene = new Scene(settings);
    scene.stores(0, 'a');
    scene.ms += 60_000;
    // Record b is never acknowledged, so its offset is unknown.
    scene.sends('b');
    scene.sends('c');
    scene.acks(2, 'c');
    scene.checker.unsyncedDataLost();
    return scene.checker.requiredEnd(scene.place);
  };
  t.is(due({}), 3);
  t.is(due(INTERVAL), 1, 'c may be lost, and b with it');
});
