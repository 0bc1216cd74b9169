/** Runs the code blocks of the manual. One page: `npx ava test/external/docs/pages.test.ts -m '*queues*'`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleClient } from '../../support/docs/bundle.ts';
import { parsePage } from '../../support/docs/page.ts';
import { runPage } from '../../support/docs/runner.ts';
import { needs } from '../../support/optional.ts';
import { root, tree } from '../../support/source.ts';

const pages = ['README.md', ...tree('docs/start/'), ...tree('docs/guides/')]
  .filter((path) => path.endsWith('.md'))
  .map((path) => parsePage(path, readFileSync(join(root, path), 'utf8')));

const bundle = await bundleClient();

for (const page of pages.filter(({ steps }) => steps.some(({ kind }) => kind === 'run')))
  needs('posix').serial(`the blocks of ${page.path} run`, async (t) => {
    await t.notThrowsAsync(runPage(page, { bundle, log: t.log }));
  });
