/** The quick cases of the connection suite, on every listener of a real node. */
import test from 'ava';
import { LISTENERS } from '../../../src/model/listeners.ts';
import { available, needsOf, realTarget, removeTargets } from '../../support/connections/real-target.ts';
import { checkShutdown, handshakesOf, QUICK, type Target } from '../../support/connections/suite.ts';
import { needs } from '../../support/optional.ts';

let shared: Target;
test.before(async () => {
  shared = await realTarget();
});
test.after.always(removeTargets);

for (const { name } of LISTENERS) {
  const declare = needs(...needsOf(name));
  for (const [title, check] of Object.entries(QUICK))
    declare.serial(`${name}: ${title}`, (t) => check(t, shared, name));
  for (const [title, check] of Object.entries(handshakesOf(name)))
    declare(`${name}: ${title}`, (t) => check(t, shared, name));
}

test.serial('no client of any listener can stall a shutdown', async (t) =>
  checkShutdown(
    t,
    await realTarget(),
    available.map(({ name }) => name),
  ),
);
