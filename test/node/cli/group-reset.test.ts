/** Tests what `group reset` prints and changes, on a real node. */
import test from 'ava';
import { callboard } from '../../support/node.ts';
import { startNode } from '../../support/start.ts';

const node = await startNode({ engine: 'memory', 'groups.initialRebalanceMs': 0 });
test.after.always(() => node.stop());

const run = (command: string) => callboard(command.split(' '), { server: `127.0.0.1:${node.native.port}` });

test('a reset shows the previous offset, and a refused one does not claim that there was none', async (t) => {
  await run('pub orders -p 0 a b c');
  await run('sub orders --group billing --from beginning --exit-at-end');
  const reset = async (to: string) => (await run(`group reset billing --topic orders --partition 0 --to ${to}`)).stdout;
  t.regex(await reset('2'), /^orders +0 +3 +2$/m);
  t.regex(await reset('99'), /^orders +0 +OFFSET_OUT_OF_RANGE/m);
  t.regex(await reset('1'), /^orders +0 +2 +1$/m);
});
