/** A child process that tries to lock the given folder, prints the result and keeps running. */

import { openFolder } from '../../../../runtime/disk/data-directory.ts';
import { NodeClock } from '../../../../runtime/platform/clock.ts';
import { NodeRandom } from '../../../../runtime/platform/random.ts';

const folder = process.argv[2] as string;
try {
  await openFolder(folder, { nodeId: 1 }, { clock: new NodeClock(), random: new NodeRandom() });
  process.stdout.write('held\n');
} catch (error) {
  process.stdout.write(`${(error as Error).message}\n`);
}
setInterval(() => {}, 60_000);
