/** The workload and the invariants of the `bank` fixture. */
import type { ExecutionContext } from 'ava';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import { type Account, OPENING_BALANCE, type Outcome, type Transfer } from './fixtures/bank.ts';

export const transferOf = (random: SeededRandom, id: number, accounts: number): Transfer => ({
  id,
  from: `account-${random.below(accounts)}`,
  to: `account-${random.below(accounts)}`,
  amount: 1 + random.below(100),
  timeoutMs: 1 + random.below(4_000),
});

const ascending = (ids: readonly number[]): number[] => ids.toSorted((one, other) => one - other);

/** Each transfer has one outcome, none has expired early, and the balances follow from those that were paid. */
export function checkBooks(
  t: ExecutionContext,
  ids: readonly number[],
  outcomes: readonly Outcome[],
  accounts: ReadonlyMap<string, Account>,
  note: string,
): void {
  t.deepEqual(ascending(outcomes.map(({ id }) => id)), ascending(ids), note);
  t.true(
    ['paid', 'expired'].every((kind) => outcomes.some(({ result }) => result === kind)),
    note,
  );
  t.deepEqual(
    outcomes.filter(({ result, afterMs, timeoutMs }) => result === 'expired' && afterMs < timeoutMs),
    [],
    note,
  );
  const expected = new Map([...accounts.keys()].map((key) => [key, OPENING_BALANCE]));
  for (const { from, to, amount } of outcomes.filter(({ result }) => result === 'paid')) {
    expected.set(from, Number(expected.get(from)) - amount);
    expected.set(to, Number(expected.get(to)) + amount);
  }
  t.deepEqual(new Map([...accounts].map(([key, { balance }]) => [key, balance])), expected, note);
}
