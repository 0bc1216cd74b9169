/** Producer epoch exhaustion, fencing, and the limits on transactional ids and transaction size. */
import test from 'ava';
import { open, type Writer } from '../../../src/core/transaction/decide.ts';
import { EPOCH_LAST, NONE } from '../../../src/core/transaction/transaction.ts';
import { Transactions } from '../../../src/core/transaction/transactions.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { TRANSACTION_GROUPS_MAX, TRANSACTION_PARTITIONS_MAX } from '../../../src/model/limits.ts';
import { type Outcome, Stage, TIMEOUT_MS } from '../../support/transaction/stage.ts';

const LAST = { producer: 7, epoch: EPOCH_LAST };
const FENCED = { fault: { code: 'PRODUCER_FENCED' } };

/** A transactional id whose producer is at the last epoch. */
function usedUp(): Stage {
  const stage = new Stage();
  const opened = { transaction: 'pay', at: 1, type: 'opened', timeoutMs: TIMEOUT_MS } as const;
  stage.apply({ ...opened, ...LAST, lastProducer: NONE, lastEpoch: NONE });
  return stage;
}
function writerOf(outcome: Outcome<Writer>): Writer {
  if (!('reply' in outcome)) throw new Error(`expected a reply, got ${JSON.stringify(outcome)}`);
  return outcome.reply;
}

test('aborting a timed-out transaction at the last epoch returns a new producer id', (t) => {
  const stage = usedUp();
  stage.join('pay', LAST, { places: [64] });
  stage.pass(TIMEOUT_MS);
  stage.told('pay');
  const aborted = stage.end('pay', LAST, false);
  const next = writerOf(aborted);
  t.deepEqual(next, { producer: 100, epoch: 0 });
  t.deepEqual(stage.end('pay', LAST, false), aborted, 'a retry gets the same response');
  t.like(stage.end('pay', LAST, true), FENCED, 'the aborted transaction cannot be committed');
  stage.join('pay', next, { places: [64] });
  stage.end('pay', next, true);
  t.like(stage.records.at(-1), { type: 'ending', epoch: 1 });
});

test('a fenced instance cannot obtain the current epoch', (t) => {
  const stage = new Stage();
  const [fenced, present] = [writerOf(stage.open('pay')), writerOf(stage.open('pay'))];
  stage.join('pay', present, { places: [64] });
  stage.end('pay', present, false, 1);
  stage.told('pay');
  t.like(stage.end('pay', fenced, false), FENCED);
});

test('an instance fenced at the last epoch cannot obtain the new producer id', (t) => {
  const stage = usedUp();
  t.deepEqual(writerOf(stage.open('pay')), { producer: 100, epoch: 0 });
  t.like(stage.open('pay', LAST), FENCED);
});

test('an exhausted shard budget rejects new transactional ids but serves existing ones', (t) => {
  const budget = new HeapBudget(20_000);
  const stage = new Stage();
  stage.all = new Transactions(budget);
  let ids = 0;
  while (ids < 1_000 && 'reply' in stage.open(`job ${ids}`)) ids++;
  t.true(ids > 30 && ids < 60, `${ids} ids`);
  t.like(stage.open('another'), { fault: { code: 'OVERLOADED' } });
  t.like(writerOf(stage.open('job 0')), { epoch: 1 });
  stage.pass(1_000, 1_000);
  t.is(budget.bytes, 0, 'all ids expired');
  writerOf(stage.open('another'));
  stage.all.dispose();
  t.is(budget.bytes, 0);
});

test('a new id replaces the longest idle one, whose producer can no longer write', (t) => {
  const stage = new Stage();
  stage.all = new Transactions(new HeapBudget(1_400));
  const [ongoing, ending, , idle] = [...'abcd'].map((name) => writerOf(stage.open(name))) as [
    Writer,
    Writer,
    Writer,
    Writer,
  ];
  const ids = (): string => [...stage.all.all()].map(({ id }) => id).join('');
  stage.join('a', ongoing, { places: [64] });
  stage.join('b', ending, { places: [64] });
  stage.end('b', ending, true);
  stage.pass(1);
  stage.open('c');
  stage.pass(5_000);
  writerOf(stage.open('e'));
  t.is(ids(), 'abce');
  t.like(stage.join('d', idle, { places: [64] }), { fault: { code: 'PRODUCER_UNMAPPED' } });
  t.not(writerOf(stage.open('d')).producer, idle.producer);
  t.like(stage.open('d', idle), FENCED);
  stage.restart();
  t.is(ids(), 'abed');
});

test('an id is not replaced while its commit may be retried', (t) => {
  const stage = new Stage();
  stage.all = new Transactions(new HeapBudget(1));
  const who = writerOf(stage.open('a'));
  stage.join('a', who, { places: [64] });
  stage.end('a', who, true);
  stage.told('a');
  stage.pass(119_999);
  t.like(stage.open('b'), { fault: { code: 'OVERLOADED' } });
  writerOf(stage.end('a', who, true));
  stage.pass(1);
  writerOf(stage.open('b'));
});

test('a user who has filled its share replaces only its own ids', (t) => {
  const budget = new HeapBudget(10_000);
  const stage = new Stage();
  stage.all = new Transactions(budget);
  const request = {
    timeoutMs: TIMEOUT_MS,
    before: { producer: NONE, epoch: NONE },
    allowance: { user: 'job', share: 0.2 },
  };
  stage.open('other');
  for (let index = 0; index < 100; index++) {
    stage.pass(60_000);
    writerOf(stage.carryOut(open(stage.all, { ...request, transaction: 'x'.repeat(index + 1) }, stage.world)));
  }
  t.truthy(stage.all.get('other'));
  t.true(budget.bytes < 2_700, `${budget.bytes} bytes`);
});

test('partitions and groups beyond the transaction limits are rejected without effect', (t) => {
  const stage = new Stage();
  const who = writerOf(stage.open('pay'));
  const places = Array.from({ length: TRANSACTION_PARTITIONS_MAX }, (_, index) => 64 + index);
  const groups = Array.from({ length: TRANSACTION_GROUPS_MAX }, (_, index) => `group ${index}`);
  t.like(stage.join('pay', who, { places, groups }), { reply: { all: true } });
  t.like(stage.join('pay', who, { places: [1] }), { fault: { code: 'INVALID_REQUEST' } });
  t.like(stage.join('pay', who, { groups: ['another'] }), { fault: { code: 'INVALID_REQUEST' } });
  t.deepEqual([stage.all.get('pay')?.places.size, stage.all.get('pay')?.groups.size], [places.length, groups.length]);
});

test('while memory is full, transactions wait for the oldest, which can always add partitions', (t) => {
  const budget = new HeapBudget(10_000);
  const stage = new Stage();
  stage.all = new Transactions(budget);
  const [a, b] = [writerOf(stage.open('a')), writerOf(stage.open('b'))];
  const places = Array.from({ length: 1_000 }, (_, index) => 64 + index);
  const idle = budget.bytes;
  t.true('reply' in stage.join('a', a, { places }));
  t.true('reply' in stage.join('b', b, { places: [64] }));
  t.like(stage.join('b', b, { places }), { fault: { code: 'CONCURRENT_TRANSACTIONS' } });
  stage.end('a', a, true);
  stage.told('a');
  t.true('reply' in stage.join('b', b, { places }));
  stage.end('b', b, true);
  stage.told('b');
  t.deepEqual([budget.bytes, budget.refusals], [idle, 1]);
});

test('an id is not replaced while it owes offsets', (t) => {
  const stage = new Stage();
  stage.all = new Transactions(new HeapBudget(1));
  stage.log('a', writerOf(stage.open('a')));
  stage.told('a');
  stage.pass(1_000_000);
  t.like(stage.open('b'), { fault: { code: 'OVERLOADED' } });
  stage.stored('a');
  stage.pass(120_000);
  writerOf(stage.open('b'));
});

test('while memory is full, a logged commit is refused without effect, unless it is the only one', (t) => {
  const budget = new HeapBudget(10_000);
  const stage = new Stage();
  stage.all = new Transactions(budget);
  const [a, b] = [writerOf(stage.open('a')), writerOf(stage.open('b'))];
  const [idle, large] = [budget.bytes, { bytes: 256 * 1_024 }];
  t.deepEqual(stage.log('a', a, large), { wait: 'ended' });
  t.true(budget.bytes > large.bytes);
  const logged = stage.records.length;
  t.like(stage.log('b', b, large), { fault: { code: 'CONCURRENT_TRANSACTIONS' } });
  t.deepEqual(stage.log('a', a, large), { wait: 'ended' }, 'a retry needs no memory');
  t.is(stage.records.length, logged);
  stage.told('a');
  t.deepEqual(stage.log('b', b, large), { wait: 'ended' });
  stage.told('b');
  t.is(budget.bytes, idle);
});
