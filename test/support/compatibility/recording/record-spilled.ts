/** Records the data folder that spilled.test.ts reads: `node test/support/compatibility/recording/record-spilled.ts`. */
import { setTimeout as pause } from 'node:timers/promises';
import { archiveFolder, forgetHost } from '../fixtures.ts';
import { fillBacklogs, SPILLED_ARCHIVE, startSpilling } from '../spilled.ts';

const spilling = await startSpilling();
const { node } = spilling;
try {
  await fillBacklogs(spilling);
  await pause(2_000);
  await node.kill();
  forgetHost(node.data);
  archiveFolder(node.data, SPILLED_ARCHIVE);
} finally {
  await node.dispose();
}
