/** The transaction coordinator on the real actor kernel: marker delivery, restarts and full disks. */
import test from 'ava';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { End, Joined, Writer } from '../../../src/core/transaction/decide.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import { type FaultCode, fault } from '../../../src/model/faults.ts';
import { type Answer, StateWorld, type TestClient } from '../../support/actors/state-world.ts';

const ID = 'pay';
const KEY = transactionsOf(ID);
const GROUP = 'billing';
/** An arbitrary user partition id. */
const P = 1_000;
type Result<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly fault: { readonly code: FaultCode } };

class TransactionWorld extends StateWorld {
  /** Sends a request and returns its id without waiting. */
  start(ask: Record<string, unknown>): number {
    const asked = { transaction: ID, openedAt: this.world.clock.now(), ...ask };
    return this.asker.send(`transactions/${KEY}`, { type: 'transact', ask: asked });
  }

  result<T>(request: number): Result<T> | undefined {
    return (this.asker.answer(request) as (Answer & { readonly result: Result<T> }) | undefined)?.result;
  }

  /** Summarizes a request's outcome for assertions. */
  said(request: number): string {
    const result = this.result<Partial<Writer & Joined>>(request);
    if (result === undefined) return 'nothing yet';
    if (!result.ok) return result.fault.code;
    const { producer, epoch, all } = result.value;
    return producer === undefined ? `all ${all}` : `epoch ${epoch}`;
  }

  ask(ask: Record<string, unknown>): string {
    const request = this.start(ask);
    this.settle();
    return this.said(request);
  }

  /** Performs InitProducerId. */
  open(): Writer {
    const request = this.start({ call: 'open', timeoutMs: 60_000, before: { producer: -1, epoch: -1 } });
    this.settle();
    const result = this.result<Writer>(request);
    if (result?.ok !== true) throw new Error(`not opened: ${this.said(request)}`);
    return { producer: result.value.producer, epoch: result.value.epoch };
  }

  join(who: Writer, groups: readonly string[] = []): string {
    return this.ask({ call: 'join', ...who, places: [[P, 7, 0]], groups, verify: false });
  }

  end(who: Writer, commit = true, protocol: End['protocol'] = 2): number {
    const request = this.start({ call: 'end', ...who, commit, protocol });
    this.settle();
    return request;
  }

  /** Creates a topic and returns its id. */
  topic(): number {
    const made = this.asker.ask('catalog', {
      type: 'create',
      name: 'orders',
      partitions: 1,
      settings: {},
      onDemand: false,
    });
    return (made as { readonly topic: { readonly id: number } } & Answer).topic.id;
  }

  /** Fetches the group's committed offset for partition 0. */
  committed(topic: number): unknown {
    const ask = { call: 'committed', group: GROUP, places: [{ topic, partition: 0 }] };
    return (this.asker.call(ask as never) as Answer).reply;
  }

  override restart(): TransactionWorld {
    return new TransactionWorld({}, this.logs);
  }
}

test('EndTxn completes once all markers are acknowledged', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  t.is(world.join(who, [GROUP]), 'all true');
  world.log(P).marking = 'silent';
  const end = world.end(who);
  t.is(world.said(end), 'nothing yet');
  t.deepEqual(world.log(P).marks, [{ producer: who.producer, epoch: 1, commit: true }]);
  world.log(P).marking = 'answers';
  world.advance(3_000);
  t.is(world.said(end), 'epoch 1', 'the marker was resent');
  t.is(world.log(P).marks.length, 2);
});

for (const over of ['UNKNOWN_PARTITION', 'PRODUCER_FENCED'] as const)
  test(`a rejected marker is retried until the partition reports ${over}`, (t) => {
    const world = new TransactionWorld();
    const who = world.open();
    world.join(who);
    world.log(P).marking = 'DISK_FULL';
    const end = world.end(who);
    world.advance(1_000);
    t.is(world.said(end), 'nothing yet');
    world.log(P).marking = over;
    world.advance(1_000);
    t.is(world.said(end), 'epoch 1');
  });

test('EndTxn times out with CONCURRENT_TRANSACTIONS while markers are outstanding', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  world.join(who);
  world.log(P).marking = 'silent';
  const end = world.end(who);
  world.advance(11_000);
  t.is(world.said(end), 'CONCURRENT_TRANSACTIONS');
  world.log(P).marking = 'answers';
  world.advance(3_000);
  t.is(world.said(world.end(who)), 'epoch 1');
});

test('after a restart, decided transactions complete and open ones time out', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  world.join(who);
  world.log(P).marking = 'silent';
  world.end(who);
  const after = world.restart();
  after.log(P).marking = 'answers';
  after.advance(3_000);
  t.deepEqual(after.log(P).marks.at(-1), { producer: who.producer, epoch: 1, commit: true });
  const next = { ...who, epoch: 1 };
  t.is(after.join(next), 'all true');
  const again = after.restart();
  again.advance(70_000);
  t.deepEqual(again.log(P).marks.at(-1), { producer: who.producer, epoch: 2, commit: false });
  t.is(again.join(next), 'PRODUCER_FENCED');
});

test('no marker is sent before the decision is durable', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  world.join(who);
  world.log(KEY).hold = true;
  const end = world.end(who);
  world.advance(1_000);
  t.deepEqual([world.log(P).marks.length, world.said(end)], [0, 'nothing yet']);
  world.log(KEY).release();
  world.settle();
  t.deepEqual([world.log(P).marks.length, world.said(end)], [1, 'epoch 1']);
});

test('a failed log write leaves the transaction open', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  world.join(who);
  world.log(KEY).refuse = fault('DISK_FULL', 'no room');
  const end = world.end(who);
  t.is(world.said(end), 'UNAVAILABLE', 'the state is read from the log again');
  t.is(world.log(P).marks.length, 0);
  world.log(KEY).refuse = null;
  world.advance(10_000);
  t.is(world.said(world.end(who)), 'epoch 1');
});

test('marker retries of a finished transaction do not complete the next one', (t) => {
  const world = new TransactionWorld();
  const who = world.open();
  world.join(who);
  const first = world.end(who);
  t.is(world.said(first), 'epoch 1');
  const again = { ...who, epoch: 1 };
  t.is(world.join(again), 'all true');
  world.log(P).marking = 'silent';
  world.end(again);
  // The marker is acknowledged while the log rejects writes. Then the log recovers and the partition stops responding.
  world.log(KEY).refuse = fault('DISK_FULL', 'no room');
  world.log(P).marking = 'answers';
  world.advance(2_500);
  world.log(P).marking = 'silent';
  world.log(KEY).refuse = null;
  world.advance(6_000);
  const next = { ...who, epoch: 2 };
  world.log(P).marking = 'answers';
  t.is(world.join(next), 'all true');
  t.is(world.said(world.end(next)), 'epoch 3');
  t.deepEqual(world.log(P).marks.at(-1), { producer: who.producer, epoch: 3, commit: true });
});

test('a new producer instance waits until the previous transaction is aborted', (t) => {
  const world = new TransactionWorld();
  const before = world.open();
  world.join(before);
  world.log(P).marking = 'silent';
  const opening = world.start({ call: 'open', timeoutMs: 60_000, before: { producer: -1, epoch: -1 } });
  world.settle();
  t.is(world.said(opening), 'nothing yet');
  t.is(world.join(before), 'PRODUCER_FENCED');
  world.log(P).marking = 'answers';
  world.advance(3_000);
  t.is(world.said(opening), 'epoch 2');
  t.deepEqual(world.log(P).marks.at(-1), { producer: before.producer, epoch: 1, commit: false });
});

for (const trouble of ['a refused write', 'a crash'])
  test(`a delayed EndTxn on an old connection is still detected after ${trouble}`, (t) => {
    const world = new TransactionWorld();
    const old = { openedAt: world.world.clock.now() };
    const who = world.open();
    const end = { call: 'end', ...who, commit: true, protocol: 1 };
    world.advance(1);
    world.join(who);
    world.end(who, true, 1);
    world.join(who);
    if (trouble === 'a crash') world.asker.send(`partition/${KEY}`, { type: 'crash' });
    else {
      world.log(KEY).refuse = fault('DISK_FULL', 'no room');
      world.ask({ call: 'join', ...who, places: [[P + 1, 7, 1]], groups: [], verify: false });
      world.log(KEY).refuse = null;
    }
    world.advance(10_000);
    const told = world.log(P).marks.length;
    t.is(world.ask({ ...end, ...old }), 'OVERLOADED');
    t.is(world.log(P).marks.length, told, 'a marker would commit half of the next transaction');
  });

/** A transactional commit of offset 42 without a member id. */
function committing(who: Writer, topic: number): Parameters<TestClient['call']>[0] {
  const offsets = [{ topic, partition: 0, offset: 42, leaderEpoch: -1, metadata: '' }];
  const ask = { call: 'commitInTransaction', group: GROUP, transaction: ID, ...who, joins: true };
  return { ...ask, generation: -1, member: '', offsets } as never;
}

test('a marker that reaches a group during verification invalidates that verification', (t) => {
  const world = new TransactionWorld();
  const topic = world.topic();
  const who = world.open();
  // Stall the log, so that the transaction ends before the group coordinator gets its verification response.
  world.log(KEY).hold = true;
  const commit = world.asker.sendCall(committing(who, topic));
  world.settle();
  world.start({ call: 'end', ...who, commit: true, protocol: 2 });
  world.asker.call({ call: 'settleOffsets', group: GROUP, ...who, commit: true } as never);
  world.log(KEY).release();
  world.advance(1_000);
  t.like(world.asker.answer(commit), { fault: { code: 'PRODUCER_FENCED' } });
  t.like(world.committed(topic), { parts: [{ offset: -1 }] });
});

test('transactional offsets stay pending until the transaction ends, across a restart', (t) => {
  const world = new TransactionWorld();
  const topic = world.topic();
  const who = world.open();
  const answer = world.asker.call(committing(who, topic));
  t.is(answer?.type, 'answered');
  const late = { call: 'settleOffsets', group: GROUP, ...who, epoch: who.epoch - 1, commit: true };
  t.like(world.asker.call(late as never), { fault: { code: 'PRODUCER_FENCED' } }, 'a marker from an older epoch');
  t.like(world.committed(topic), { parts: [{ offset: -1, unstable: true }] });
  // Stall the group coordinator's log, so that it cannot acknowledge the marker.
  world.log(coordinatorOf(GROUP)).hold = true;
  const end = world.end(who);
  t.is(world.said(end), 'nothing yet');
  const after = world.restart();
  after.log(coordinatorOf(GROUP)).release();
  after.advance(5_000);
  t.like(after.committed(topic), { parts: [{ offset: 42 }] });
  t.is(after.said(after.end(who)), 'epoch 1');
});
