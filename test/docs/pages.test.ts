/** Checks and runs the code blocks of the manual; see runner.ts. One page: `ava test/docs/pages.test.ts -m '*queues*'`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { needs } from '../support/optional.ts';
import { root, tree } from '../support/source.ts';
import { checkPage } from './checks.ts';
import { parsePage } from './page.ts';
import { runPage } from './runner.ts';

const ALWAYS_RUN = ['README.md'];
/** A page that is selected with `-m` runs outside CI too. */
const isSelected = process.env.AVA_SELECTS_TESTS === '1';

const pages = ['README.md', ...tree('docs/start/'), ...tree('docs/guides/')]
  .filter((path) => path.endsWith('.md'))
  .map((path) => parsePage(path, readFileSync(join(root, path), 'utf8')));

for (const page of pages)
  test(`the blocks of ${page.path} are well formed`, (t) => {
    t.deepEqual(checkPage(page), []);
  });

for (const page of pages.filter(({ steps }) => steps.some(({ kind }) => kind === 'run')))
  needs('posix', isSelected || ALWAYS_RUN.includes(page.path) ? undefined : 'ci').serial(
    `the blocks of ${page.path} run`,
    async (t) => {
      await t.notThrowsAsync(runPage(page, { log: t.log }));
    },
  );
