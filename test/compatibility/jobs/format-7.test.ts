/** The jobs that release 0.3.0 has left behind. */
import { checkRecording } from './suite.ts';

checkRecording(7);
