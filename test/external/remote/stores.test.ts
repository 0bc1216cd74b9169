/** The conformance suite of the object stores, and the archive on each of them. */

import { startFolder, startSeaweed } from '../../support/object-stores.ts';
import { testStore } from '../../support/remote/store-suite.ts';

testStore('folder', startFolder);
testStore('s3', startSeaweed, 'weed');
