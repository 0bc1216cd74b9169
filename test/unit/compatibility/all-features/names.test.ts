/** The exports, settings, commands and flags of commit 75638888 remain. */
import test from 'ava';
import { staticNames } from '../../../support/compatibility/all-features/interfaces.ts';
import { missingNames } from '../../../support/compatibility/compare.ts';
import { readFixture } from '../../../support/compatibility/fixtures.ts';
import { root } from '../../../support/source.ts';

test('exports, settings, commands and flags keep their names', async (t) => {
  t.deepEqual(missingNames(readFixture('all-features-names'), await staticNames(root)), []);
});
