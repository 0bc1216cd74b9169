/** The child process in which a clone's node builds the manual. It sends one message with the outcome. */
import { enforceLimits, reasonOf } from '../../../runtime/processes/limits.ts';
import { buildManual } from './build.js';

enforceLimits();
process.send(
  await buildManual().then(
    () => ({}),
    (error) => ({ failure: reasonOf(error), code: error.code }),
  ),
);
