/** test/external/compatibility/ checks what the previous release does with the raised folder. */
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { METERS } from '../../support/compatibility/all-features/releases.ts';
import { formatOf } from '../../support/compatibility/fixtures.ts';
import { TestNode } from '../../support/node.ts';
import { until } from '../../support/until.ts';

test('actors work without logged commits for as long as the format cannot be raised', async (t) => {
  const node = await TestNode.start({ flags: ['--plugins', METERS] });
  t.teardown(() => node.dispose());
  const journal = join(node.data, 'journal');
  const hasLoggedCommit = () =>
    readdirSync(journal).some((name) => readFileSync(join(journal, name)).includes('effects'));
  const obstacle = join(node.data, 'node.json.new');
  mkdirSync(join(obstacle, 'inside'), { recursive: true });

  await using client = await connect({ server: node.server });
  const ask = () => client.actors('meters').ask('a', {});
  await until(() => ask().then(() => node.output.includes('could not raise the format')), { retryErrors: true });
  for (let count = 0; count < 5; count++) await ask();
  t.is(formatOf(node.data), 10);
  t.false(hasLoggedCommit());

  rmSync(obstacle, { recursive: true });
  await until(() => ask().then(hasLoggedCommit));
  t.is(formatOf(node.data), 11);
});
