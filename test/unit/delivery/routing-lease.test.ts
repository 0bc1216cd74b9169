/** A coordinator routes only while a quorum has lately confirmed it, and its successor waits longer than that. */
import test from 'ava';
import type { Engine } from '../../../actors/queue-coordinator/engine.ts';
import { RoutingLease, SUCCESSION_MS } from '../../../actors/queue-coordinator/routing-lease.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';

function leaseOf(clustered: boolean) {
  const clock = { now: 0 };
  const asked: ((failure: Fault | null) => void)[] = [];
  const lease = new RoutingLease({
    client: {
      metadata: { clustered },
      context: { monotonic: () => clock.now },
      after: (_ms: number, run: () => void) => run(),
    },
    extensions: new Map([['amqp', { marksRedeliveries: true }]]),
    init: {},
    confirm: (then: (typeof asked)[number]) => asked.push(then),
  } as unknown as Engine);
  return { lease, clock, asked };
}

test('a standalone node needs no lease', (t) => {
  const { lease, asked } = leaseOf(false);
  t.deepEqual([lease.check(), asked], [true, []]);
});

test('a lease counts from the request, however late the answer is', (t) => {
  const { lease, clock, asked } = leaseOf(true);
  t.false(lease.check());
  clock.now = SUCCESSION_MS;
  asked.pop()?.(null);
  t.false(lease.check());
  asked.pop()?.(null);
  t.true(lease.check());
});

test('a deposed coordinator stops before its successor ends the marking', (t) => {
  const { lease, clock, asked } = leaseOf(true);
  lease.check();
  asked.pop()?.(null);
  clock.now = SUCCESSION_MS / 2;
  t.true(lease.check());
  t.is(asked.length, 1);
  asked.pop()?.(fault('NOT_LEADER', 'deposed'));
  clock.now = SUCCESSION_MS - 1;
  t.false(lease.check());
});
