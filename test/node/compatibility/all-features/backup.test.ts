/** A backup of format 1, taken of the recorded three-node cluster, restores whole onto a standalone node. */
import { checkRecording } from '../../../support/compatibility/all-features/suite.ts';

checkRecording('standalone', 'backup');
