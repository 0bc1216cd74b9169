/** Following the settings file. */
import { mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { followFile } from '../../../src/plugins/follow-file.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

needs('posix')('a file is followed through a change, a replaced link, its removal and its return', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'callboard-follow-'));
  t.teardown(() => rm(folder, { recursive: true }));
  const at = (name: string): string => join(folder, name);
  await Promise.all([writeFile(at('a'), 'one'), writeFile(at('b'), 'three')]);
  await Promise.all([symlink('a', at('link')), symlink('b', at('next'))]);
  let content = '';
  t.teardown(
    followFile(at('link'), 20, async (changed) => {
      content = changed;
    }),
  );
  for (const [change, expected] of [
    [() => undefined, 'one'],
    [() => writeFile(at('a'), 'two'), 'two'],
    [() => rename(at('next'), at('link')), 'three'],
    [() => rm(at('b')), 'ENOENT'],
    [() => writeFile(at('b'), 'four'), 'four'],
  ] as const) {
    await change();
    await until(expected, () => content === expected);
    t.is(content, expected);
  }
});
