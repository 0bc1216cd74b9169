/** The folder of a standalone node of commit 75638888 opens whole. */
import { checkRecording } from '../../../support/compatibility/all-features/suite.ts';

checkRecording('standalone');
