/** The folders of a three-node cluster of commit 75638888 open whole, on new addresses. */
import { checkRecording } from './suite.ts';

checkRecording('cluster');
