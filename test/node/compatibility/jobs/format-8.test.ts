/** Jobs that are set aside, remembered duplicates, and erased records. */
import { checkRecording } from '../../../support/compatibility/jobs/suite.ts';

checkRecording(8);
