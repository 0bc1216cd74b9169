/** A coordinator routes only while a quorum has lately confirmed it, and its successor waits longer than that. */
import test from 'ava';
import type { Engine } from '../../../actors/queue-coordinator/engine.ts';
import { RoutingPermit, SUCCESSION_MS } from '../../../actors/queue-coordinator/routing-permit.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';

function permitOf(clustered: boolean) {
  const clock = { now: 0 };
  const asked: ((failure: Fault | null) => void)[] = [];
  const permit = new RoutingPermit({
    client: {
      metadata: { clustered },
      context: { monotonic: () => clock.now },
      after: (_ms: number, run: () => void) => run(),
    },
    extensions: new Map([['amqp', { marksRedeliveries: true }]]),
    init: {},
    confirm: (then: (typeof asked)[number]) => asked.push(then),
  } as unknown as Engine);
  return { permit, clock, asked };
}

test('a standalone node needs no permit', (t) => {
  const { permit, asked } = permitOf(false);
  t.deepEqual([permit.check(), asked], [true, []]);
});

test('a permit counts from the request, however late the answer is', (t) => {
  const { permit, clock, asked } = permitOf(true);
  t.false(permit.check());
  clock.now = SUCCESSION_MS;
  asked.pop()?.(null);
  t.false(permit.check());
  asked.pop()?.(null);
  t.true(permit.check());
});

test('a deposed coordinator stops before its successor ends the marking', (t) => {
  const { permit, clock, asked } = permitOf(true);
  permit.check();
  asked.pop()?.(null);
  clock.now = SUCCESSION_MS / 2;
  t.true(permit.check());
  t.is(asked.length, 1);
  asked.pop()?.(fault('NOT_LEADER', 'deposed'));
  clock.now = SUCCESSION_MS - 1;
  t.false(permit.check());
});
