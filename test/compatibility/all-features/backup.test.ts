/** A backup of format 1, taken of the recorded three-node cluster, restores whole onto a standalone node. */
import { checkRecording } from './suite.ts';

checkRecording('standalone', 'backup');
