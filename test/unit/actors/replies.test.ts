/** The mailboxes of direct replies: acknowledgements, expiry, bounds, and a change of the leader. */
import test from 'ava';
import type { RepliesPolled } from '../../../actors/replies/contract.ts';
import { replyLogOf } from '../../../actors/replies/contract.ts';
import { makeReplies } from '../../../actors/replies/replies.ts';
import type { Context, Kind } from '../../../runtime/actor.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { type Answer, TestClient } from '../../support/actors/state-world.ts';
import { kind, NODE, World } from '../../support/runtime/kernel/kernel-world.ts';

const IDS = Array.from({ length: 2_000 }, (_, index) => index.toString(16).padStart(32, '0'));
const [ANN = '', BOB = '', ...OTHERS] = IDS.filter((id) => replyLogOf(id) === 1);

function setUp(budgetBytes = 8 * MIB) {
  const replyBudget = new HeapBudget(budgetBytes);
  const metadata = new ShardMetadata(NODE);
  const state = { leads: true, dropped: 0 };
  metadata.leads = () => state.leads;
  const replies: Kind = {
    make(context: Context<never>, key) {
      context.count = (_name, by) => {
        state.dropped += by;
      };
      return makeReplies(context as never, key, { metadata, replyBudget });
    },
    supervision: { directive: 'stop', crashesMax: 0, windowMs: 1, backoffMs: [1, 1] },
    place: () => 0,
    begins: 'demand',
    mailboxMax: 1_000,
  };
  let context: Context;
  const asker = kind(
    (message) => void client.heard.push(message as Answer),
    { begins: 'start', keys: () => ['0'] },
    (own) => {
      context = own;
    },
  );
  const world = new World({ replies, asker }, { shards: 1 });
  const client: TestClient = new TestClient(() => context, world);
  const deliver = (mailbox: string, value: string, topic = 'a.reply') =>
    client.ask('replies/1', {
      type: 'deliverReplies',
      replies: [{ mailbox, topic, value: Buffer.from(value), headers: [] }],
    });
  /** Returns a function that reads the poll's response, if there is one yet. */
  const poll = (mailbox: string, receipt = 0, waitMs = 0) => {
    const request = client.send('replies/1', { type: 'pollReplies', mailbox, topic: 'a.reply', receipt, waitMs });
    world.clock.settle();
    return () => {
      const answer = client.answer(request) as (Answer & Partial<RepliesPolled>) | undefined;
      return answer && { ...answer, values: answer.replies?.map(({ value }) => Buffer.from(value ?? []).toString()) };
    };
  };
  return { clock: world.clock, replyBudget, state, deliver, poll };
}

test('a reply goes to the poll of its mailbox and topic, and stays until it is acknowledged', (t) => {
  const { deliver, poll } = setUp();
  const [ann, bob] = [poll(ANN, 0, 1_000), poll(BOB, 0, 1_000)];
  deliver(ANN, 'for another topic', 'b.reply');
  t.is(ann(), undefined);
  t.like(deliver(ANN, 'one'), { type: 'repliesDelivered' });
  t.deepEqual([ann()?.values, bob()], [['one'], undefined]);
  deliver(ANN, 'two');
  const repeated = poll(ANN)();
  t.deepEqual(repeated?.values, ['one', 'two'], 'the first response was lost');
  deliver(ANN, 'three');
  t.deepEqual(poll(ANN, repeated?.receipt)()?.values, ['three']);
});

test('a poll ends after its wait, or when another replaces it', (t) => {
  const { clock, poll } = setUp();
  const [first, second] = [poll(ANN, 0, 1_000), poll(ANN, 0, 1_000)];
  t.deepEqual([first()?.values, second()], [[], undefined]);
  clock.advance(1_250);
  t.deepEqual(second()?.values, []);
});

test('replies expire, and leave no timer and no charge', (t) => {
  const { clock, replyBudget, state, deliver, poll } = setUp();
  const idleTimers = clock.timers;
  for (const mailbox of [ANN, BOB]) deliver(mailbox, 'early');
  clock.advance(59_000);
  t.deepEqual(poll(ANN)()?.values, ['early']);
  clock.advance(6_000);
  t.deepEqual([state.dropped, replyBudget.bytes, clock.timers], [1, 0, idleTimers]);
});

test('callers that never poll do not take the room of the others', (t) => {
  const { replyBudget, state, deliver, poll } = setUp();
  const large = 'x'.repeat(100 * KIB);
  for (let count = 0; count < 100; count++) t.like(deliver(BOB, large), { type: 'repliesDelivered' });
  t.is(state.dropped, 90);
  deliver(ANN, 'before the first poll');
  for (const mailbox of OTHERS) deliver(mailbox, large);
  t.true(replyBudget.bytes < 4.1 * MIB);
  let response = poll(ANN)();
  t.deepEqual(response?.values, ['before the first poll']);
  response = poll(ANN, response?.receipt)();
  for (let count = 0; count < 10; count++) deliver(ANN, large);
  t.is(poll(ANN, response?.receipt)()?.values?.length, 10);
});

test('senders wait for a caller that takes its replies, but not for one that only polls', (t) => {
  const { clock, state, deliver, poll } = setUp();
  const large = 'x'.repeat(100 * KIB);
  const fill = () =>
    Array.from({ length: 30 }, () => deliver(ANN, large)).filter((one) => !('fault' in Object(one))).length;
  poll(ANN)();
  t.is(fill(), 11);
  t.like(deliver(ANN, 'more'), { fault: { code: 'OVERLOADED', retryable: true } });
  t.like(deliver(BOB, large), { type: 'repliesDelivered' });
  poll(ANN, poll(ANN)()?.receipt)();
  t.deepEqual([fill(), state.dropped], [11, 0]);
  for (let second = 0; second < 6; second++) {
    poll(ANN)();
    clock.advance(1_000);
  }
  t.deepEqual([fill(), state.dropped], [30, 30]);
});

test('a waiting caller gets a reply that exceeds the budget, and a full budget refuses new mailboxes', (t) => {
  const { deliver, poll } = setUp(MIB);
  const waiting = poll(ANN, 0, 1_000);
  deliver(ANN, 'x'.repeat(2 * MIB));
  t.is(waiting()?.values?.length, 1);
  t.like(poll(BOB)(), { fault: { code: 'OVERLOADED' } });
  poll(ANN, waiting()?.receipt);
  t.deepEqual(poll(BOB)()?.values, []);
});

test('a former leader redirects polls, and keeps offering its replies until a leader takes them', (t) => {
  const { clock, replyBudget, state, deliver, poll } = setUp();
  const waiting = poll(BOB, 0, 10_000);
  deliver(ANN, 'held');
  state.leads = false;
  t.like(deliver(ANN, 'refused'), { fault: { code: 'NOT_LEADER' } });
  clock.advance(2_000);
  t.like(waiting(), { fault: { code: 'NOT_LEADER' } });
  state.leads = true;
  clock.advance(100);
  const response = poll(ANN)();
  t.deepEqual(response?.values, ['held']);
  poll(ANN, response?.receipt);
  clock.advance(6_000);
  t.deepEqual([state.dropped, replyBudget.bytes], [0, 0]);
});
