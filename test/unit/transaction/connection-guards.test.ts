/** Detection of transactional requests that were delayed on an old connection. */
import test from 'ava';
import { CommitConnectionGuards, ConnectionGuards } from '../../../src/core/transaction/connection-guards.ts';
import type { Decision } from '../../../src/core/transaction/decide.ts';
import type { TransactionRecord } from '../../../src/core/transaction/record.ts';
import { Transaction } from '../../../src/core/transaction/transaction.ts';

const record: TransactionRecord = { transaction: 'pay', at: 1, type: 'joined', places: [], groups: [] };
const changes: Decision<null> = { kind: 'done', records: [record], reply: null };
const changesNothing: Decision<null> = { kind: 'done', records: [], reply: null };
const one = new Transaction('pay');
const at = (openedAt: number, name = `connection/0.1.${openedAt}`) => ({ name, openedAt });

test('a request on an older connection must be retried, and one on a newer connection passes', (t) => {
  const guards = new ConnectionGuards();
  t.false(guards.requiresRetry(one, at(5), changes), 'the first connection is trusted');
  t.false(guards.requiresRetry(one, at(7), changes));
  t.true(guards.requiresRetry(one, at(5), changes));
  t.false(guards.requiresRetry(one, at(7), changes));
  t.true(guards.requiresRetry(one, at(6), changes));
  t.true(guards.requiresRetry(one, at(5), changes), 'not a retry, because another connection was rejected in between');
  t.false(guards.requiresRetry(one, at(5), changes));
  t.false(guards.requiresRetry(one, at(6), changes), 'the client uses several connections');
});

test('no-op requests, equally old connections and other transactional ids pass', (t) => {
  const guards = new ConnectionGuards();
  guards.hear(one, 7);
  t.false(guards.requiresRetry(one, at(5), changesNothing));
  t.false(guards.requiresRetry(one, at(7, 'connection/1.1.1'), changes));
  t.false(guards.requiresRetry(new Transaction('other'), at(5), changes));
  t.false(guards.requiresRetry(undefined, at(5), changes));
});

test('InitProducerId resets the guard to its connection', (t) => {
  const guards = new ConnectionGuards();
  guards.hear(one, 7);
  guards.hear(one, 5);
  t.false(guards.requiresRetry(one, at(5), changes));
  t.false(guards.requiresRetry(one, at(6), changes));
  t.true(guards.requiresRetry(one, at(5), changes));
});

test('offset commits are guarded per producer id and epoch', (t) => {
  const guards = new CommitConnectionGuards();
  const writer = (epoch: number, producer = 1) => ({ producer, epoch }) as Parameters<typeof guards.requiresRetry>[0];
  t.false(guards.requiresRetry(writer(3), at(5)), 'the first connection is trusted');
  t.false(guards.requiresRetry(writer(3), at(7)));
  t.true(guards.requiresRetry(writer(3), at(5)));
  t.false(guards.requiresRetry(writer(3, 2), at(5)), 'another producer');
  t.false(guards.requiresRetry(writer(2), at(4)), 'an older epoch is fenced elsewhere');
  t.false(guards.requiresRetry(writer(4), at(6)), 'a new epoch resets the guard');
  t.true(guards.requiresRetry(writer(4), at(5)));
  t.false(guards.requiresRetry(writer(4), at(5)), 'a retry shows that the connection is in use');
});

test('the oldest producer is evicted at the limit', (t) => {
  const guards = new CommitConnectionGuards();
  const writer = (producer: number) => ({ producer, epoch: 0 }) as Parameters<typeof guards.requiresRetry>[0];
  for (let producer = 0; producer <= 10_000; producer++) guards.requiresRetry(writer(producer), at(7));
  t.false(guards.requiresRetry(writer(0), at(5)));
  t.true(guards.requiresRetry(writer(2), at(5)));
});
