/** Jobs that are set aside, remembered duplicates, and erased records. */
import { checkRecording } from './suite.ts';

checkRecording(8);
