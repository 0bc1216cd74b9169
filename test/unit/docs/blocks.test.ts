/** Checks the code blocks of the manual without running them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { checkPage } from '../../support/docs/checks.ts';
import { parsePage } from '../../support/docs/page.ts';
import { root, tree } from '../../support/source.ts';

const pages = ['README.md', ...tree('docs/start/'), ...tree('docs/guides/')]
  .filter((path) => path.endsWith('.md'))
  .map((path) => parsePage(path, readFileSync(join(root, path), 'utf8')));

for (const page of pages)
  test(`the blocks of ${page.path} are well formed`, (t) => {
    t.deepEqual(checkPage(page), []);
  });
