/** The exports, settings, commands and flags of commit 75638888 remain. */
import test from 'ava';
import { root } from '../../support/source.ts';
import { missingNames } from '../compare.ts';
import { readFixture } from '../fixtures.ts';
import { staticNames } from './interfaces.ts';

test('exports, settings, commands and flags keep their names', async (t) => {
  t.deepEqual(missingNames(readFixture('all-features-names'), await staticNames(root)), []);
});
