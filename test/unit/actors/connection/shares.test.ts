/** Connections count against the shares of their users. */
import test from 'ava';
import { CONNECTION_BYTES } from '../../../../actors/connection-costs.ts';
import { ConnectionShares } from '../../../../actors/listener/connection-shares.ts';
import { Policy } from '../../../../src/core/access/policy.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { NO_SECURITY } from '../../../../src/testing/simulation/no-security.ts';

const policy = new Policy({ enabled: true, superusers: ['admin'], userShare: 0.5, now: () => 0 });
const security = { ...NO_SECURITY, enabled: true, allowance: policy.allowance.bind(policy) };

function listener(connectionsMax: number, heapBudget = new HeapBudget()) {
  const shares = new ConnectionShares({ security, heapBudget }, { connectionsMax }, () => {});
  const logIn = (name: string, user: string) => shares.admit({ name }, { user, address: '' });
  /** Returns the number of connections that the user gets, up to the limit of the port. */
  const fill = (user: string): number => {
    for (let count = 0; count < connectionsMax; count++) {
      shares.open({ name: `${user}${count}` });
      if (logIn(`${user}${count}`, user) !== null) return count;
    }
    return connectionsMax;
  };
  return { shares, logIn, fill };
}

test('a fleet gets nine tenths of a port, and a device reconnects in its place', (t) => {
  const { shares, logIn, fill } = listener(1_000);
  t.is(fill('fleet'), 900);
  t.is(logIn('fleet0', 'fleet'), null);
  shares.close({ name: 'fleet0' });
  t.is(logIn('fleet900', 'fleet'), null);
  t.is(fill('shop'), 20);
});

test('administrators and the connections in their reserve are never refused', (t) => {
  const { logIn, fill } = listener(100);
  fill('fleet');
  t.is(logIn('not counted', 'fleet'), null);
  t.is(fill('admin'), 100);
});

test('a connection counts against the user of its latest login', (t) => {
  const { shares, logIn, fill } = listener(100);
  t.is(fill('certificate'), 90);
  t.is(logIn('certificate90', 'certificate')?.code, 'OVERLOADED');
  t.is(logIn('certificate0', 'admin'), null);
  shares.close({ name: 'certificate0' });
  t.is(logIn('certificate90', 'certificate'), null);
});

test('connection memory is shared across ports, and is free again after a listener has stopped', (t) => {
  const memory = new HeapBudget(1_000 * CONNECTION_BYTES);
  const [first, second] = [listener(600, memory), listener(600, memory)];
  t.deepEqual([first.fill('fleet'), second.fill('fleet'), second.fill('shop')], [540, 360, 20]);
  first.shares.dispose();
  t.is(second.logIn('fleet360', 'fleet'), null);
});
