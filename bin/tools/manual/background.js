/** The child process in which a clone's node builds the manual. It sends one message with the outcome. */
import { constants, getPriority, setPriority } from 'node:os';
import { enforceLimits, reasonOf } from '../../../runtime/processes/limits.ts';
import { buildManual } from './build.js';

const { PRIORITY_BELOW_NORMAL } = constants.priority;

enforceLimits();
if (getPriority() < PRIORITY_BELOW_NORMAL) setPriority(PRIORITY_BELOW_NORMAL);
process.send(
  await buildManual().then(
    () => ({}),
    (error) => ({ failure: reasonOf(error), code: error.code }),
  ),
);
