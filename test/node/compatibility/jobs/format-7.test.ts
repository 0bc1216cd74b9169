/** The jobs that release 0.3.0 has left behind. */
import { checkRecording } from '../../../support/compatibility/jobs/suite.ts';

checkRecording(7);
