/** The folders of a three-node cluster of commit 75638888 open whole, on new addresses. */
import { checkRecording } from '../../../support/compatibility/all-features/suite.ts';

checkRecording('cluster');
