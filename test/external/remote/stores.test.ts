/** The conformance suite of the object stores, and the archive on each of them. */

import { startFolder, startSeaweed } from '../../support/object-stores.ts';
import { testArchives } from '../../support/remote/archive-suite.ts';
import { testStore } from '../../support/remote/store-suite.ts';

testArchives('folder', testStore('folder', startFolder));
testArchives('s3', testStore('s3', startSeaweed, 'weed'), 'weed');
