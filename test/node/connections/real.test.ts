/** The quick cases of the connection suite, on every listener of a real node. */
import test from 'ava';
import { LISTENERS } from '../../../src/model/listeners.ts';
import { available, needsOf, realTarget, removeTargets } from '../../support/connections/real-target.ts';
import { checkShutdown, handshakesOf, QUICK, type Target } from '../../support/connections/suite.ts';
import { needs } from '../../support/optional.ts';

let shared: Target;
/** The concurrent checks that have begun. */
const checks: Promise<void>[] = [];
test.before(async () => {
  shared = await realTarget();
});
test.after.always(removeTargets);

for (const { name } of LISTENERS) {
  const declare = needs(...needsOf(name));
  for (const [title, check] of Object.entries(QUICK))
    declare.serial(`${name}: ${title}`, (t) => check(t, shared, name));
  for (const [title, check] of Object.entries(handshakesOf(name)))
    declare(`${name}: ${title}`, (t) => {
      const checking = check(t, shared, name);
      checks.push(checking);
      return checking;
    });
}

// Concurrent tests begin in the order of their declaration, so this one can wait for the others and then stop their node.
test('no client of any listener can stall a shutdown', async (t) => {
  await Promise.allSettled(checks);
  await checkShutdown(
    t,
    shared,
    available.map(({ name }) => name),
  );
});
