/** What plugins need of a restore to continue. */

import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import anyTest from 'ava';
import { createBackup } from '../../../src/backup/create.ts';
import { restoreBackup } from '../../../src/backup/restore.ts';
import { backedUpTopic, contentsOf, runOf, start, targetOf, temporaryFolder } from '../../support/backup/support.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const plugins = fileURLToPath(new URL('../../support/recovery/plugins/stamps.ts', import.meta.url));

type Node = Awaited<ReturnType<typeof start>>;

/** Returns all that has been routed once the value has. */
async function route({ producer, client }: Node, value: string): Promise<string> {
  await producer.send({ topic: 'parcels', value });
  const routed = async () => (await contentsOf(client, 'routed')).map((one) => one.value).join('');
  return until(routed, { accept: (all) => all.includes(value), retryErrors: true });
}

for (const engine of ['local', 'memory'] as const)
  test(`a route neither repeats nor skips if the backup has more of its target than of its ${engine} source`, async (t) => {
    const [before, after] = await Promise.all([start(t, { plugins }), start(t, { plugins })]);
    const target = await targetOf(temporaryFolder(t));
    const backUp = async () =>
      (
        await createBackup(
          target,
          runOf(before.client, () => undefined),
        )
      ).manifest;
    const source = await before.admin.createTopic('parcels', { settings: { engine } });
    for (const value of 'ab') await route(before, value);
    const earlier = await backUp();
    await route(before, 'c');
    const later = await backUp();
    const isTarget = ({ topic }: { topic: number }): boolean => topic > source.id;
    const logs = [...earlier.logs.filter((log) => !isTarget(log)), ...later.logs.filter(isTarget)];
    await restoreBackup(
      target,
      { ...earlier, logs },
      runOf(after.client, () => undefined),
    );
    t.is(await route(after, 'd'), 'abcd');
    if (engine === 'memory') return;
    await after.stop();
    t.is(await route(await start(t, { plugins, data: after.data }), 'e'), 'abcde');
  });

test('a topic that is restored under another name keeps the time of its growth', async (t) => {
  const { admin, client, run } = await start(t);
  const folder = join(temporaryFolder(t), 'backups');
  await admin.createTopic('grown');
  await admin.alterTopic('grown', { partitions: 2 });
  await run('create', '--to', folder);
  await run('restore', '--from', folder, '--topics', 'grown', '--as', 'copy');
  const { grownAt } = await backedUpTopic(t, client, 'grown');
  t.truthy(grownAt);
  t.like(await backedUpTopic(t, client, 'copy'), { grownAt });
});

test('a topic is restored under an intercepted name only if that interceptor has seen its records', async (t) => {
  const { producer, run } = await start(t, { plugins });
  const folder = join(temporaryFolder(t), 'backups');
  await producer.sendBatch(['plain', 'stamps'].map((topic) => ({ topic, value: 'a' })));
  await run('create', '--to', folder);
  const restore = (topic: string) => run('restore', '--from', folder, '--topics', topic, '--as', 'parcels');
  t.regex(
    JSON.stringify(await restore('plain')),
    /restoring plain as parcels would bypass the interceptor of plugin stamps/,
  );
  t.like(await restore('stamps'), { code: 0 });
});
