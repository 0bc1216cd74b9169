/** The connection limit and the long timeouts, on every listener of a real node. simulated.test.ts has them in every run. */
import test from 'ava';
import { LISTENERS } from '../../../src/model/listeners.ts';
import { needsOf, realTarget, removeTargets } from '../../support/connections/real-target.ts';
import { checkLimit, SLOW, type Target } from '../../support/connections/suite.ts';
import { needs } from '../../support/optional.ts';

let shared: Target;
test.before(async () => {
  shared = await realTarget();
});
test.after.always(removeTargets);

for (const { name } of LISTENERS) {
  const slow = needs(...needsOf(name));
  // The admin API's own clients would count against the native listener's limit.
  if (name !== 'native')
    slow.serial(`${name}: connections above the limit are refused until others close`, (t) =>
      checkLimit(t, shared, name),
    );
  for (const [title, check] of Object.entries(SLOW)) slow(`${name}: ${title}`, (t) => check(t, shared, name));
}
