/** The folders of a three-node cluster of release 0.6.0 open whole, on new addresses. */
import { checkRelease } from '../../../support/compatibility/all-features/release-suite.ts';

checkRelease('0.6.0');
