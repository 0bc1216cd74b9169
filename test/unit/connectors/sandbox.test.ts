/** The maps of different connectors run independently. */
import test from 'ava';
import { Sandbox } from '../../../src/connectors/map/sandbox.ts';

test.serial('a map that never ends does not hold up the map of another connector', async (t) => {
  const [slow, quick] = [new Sandbox(10_000), new Sandbox(1_000)];
  t.teardown(() => quick.close());
  const endless = slow.evaluate('($f := function($n) { $f($n + 1) }; $f(0))', [['{}', '{}']]);
  t.deepEqual(await Promise.race([endless, quick.evaluate('1 + 1', [['{}', '{}']])]), [['2']]);
  slow.close();
  await t.throwsAsync(endless, { message: /the connector has stopped/ });
});
