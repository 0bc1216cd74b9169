/** Checks the documentation against the code: the folder map, settings, file paths, links and npm scripts. */
import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import test from 'ava';
import { GENERATED_PAGES } from '../../../bin/tools/pages/generate.ts';
import { FAMILIES } from '../../../bin/tools/tasks.ts';
import { brokenLinks } from '../../support/docs/links.ts';
import { root, tree } from '../../support/source.ts';

/** The generated API reference has an index of its own. */
const API = 'docs/reference/api/';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const files = tree().filter((path) => !path.endsWith('/'));
const pages = files.filter((path) => /^(README|CHANGELOG|docs\/.*)\.md$/.test(path));

/** Returns the first capture group of every match in every page. */
const findAll = (pattern: RegExp): { page: string; found: string }[] =>
  pages.flatMap((page) => [...read(page).matchAll(pattern)].map(([, found = '']) => ({ page, found })));

/** Returns the folders that have a description in the "Folder map" section. Subfolders are indented by two spaces. */
function mappedFolders(page: string): string[] {
  const section = page.split(/^## /m).find((text) => text.startsWith('Folder map\n')) ?? '';
  let parent = '';
  return [...section.matchAll(/^( {2})?([\w.-]+\/) +\S.{9,}$/gm)].map(([, indent, name = '']) => {
    if (indent !== undefined) return parent + name;
    parent = name;
    return name;
  });
}

/** Compares the top two folder levels with the map. */
function mapProblems(mapped: readonly string[], paths: readonly string[]): string[] {
  const folders = new Set(paths.flatMap((path) => /^([^/]+\/)(?:[^/]+\/)?/.exec(path) ?? []));
  const unlisted = [...folders].filter((folder) => !mapped.includes(folder));
  return [
    ...mapped.filter((folder) => !folders.has(folder)).map((folder) => `${folder} does not exist`),
    ...unlisted.map((folder) => `${folder} is not described`),
  ];
}

test('the folder map in docs/contributing/architecture.md matches the top two folder levels', (t) => {
  t.deepEqual(mapProblems(mappedFolders(read('docs/contributing/architecture.md')), files), []);
});

test('the folder map check reports stale, missing and empty entries', (t) => {
  const mapped = mappedFolders('## Folder map\nsrc/  Broker logic.\n  old/  Removed code.\n  log/\n');
  t.deepEqual(mapProblems(mapped, ['src/log/format/a.ts', 'attic/a.ts']), [
    'src/old/ does not exist',
    'src/log/ is not described',
    'attic/ is not described',
  ]);
});

for (const [page, generate] of Object.entries(GENERATED_PAGES))
  test(`${page} is up to date`, async (t) => {
    t.is(read(page), await generate(), 'run "npm run generate -- settings"');
  });

test('every source path in the documentation exists', (t) => {
  const paths = findAll(/`((?:src|actors|runtime|test|deploy|bin)\/[\w./-]+)`/g);
  t.true(paths.length > 15);
  t.deepEqual(
    paths.filter(({ found }) => !existsSync(join(root, found))),
    [],
  );
});

test('every relative link points to an existing file and heading', (t) => {
  t.deepEqual(brokenLinks(root, pages), []);
});

test('every npm script and task in the documentation exists', (t) => {
  const { scripts } = JSON.parse(read('package.json'));
  t.deepEqual(
    findAll(/npm run ([\w:-]+)/g).filter(({ found }) => !(found in scripts)),
    [],
  );
  for (const [script, { named }] of Object.entries(FAMILIES))
    t.deepEqual(
      findAll(new RegExp(`${script} -- ([a-z]+)`, 'g')).filter(({ found }) => !(found in named)),
      [],
    );
});

test('the latest release in the changelog is the version of the package', (t) => {
  t.is(/^## (?!Unreleased$)(.*)/m.exec(read('CHANGELOG.md'))?.[1], JSON.parse(read('package.json')).version);
});

test('the index of the manual links to every page', (t) => {
  const isListed = (page: string): boolean => {
    const index = page.startsWith(API) && page !== `${API}README.md` ? API : 'docs/';
    return read(`${index}README.md`).includes(`(${posix.relative(index, page)})`);
  };
  t.deepEqual(
    pages.filter((page) => !['README.md', 'docs/README.md'].includes(page) && !isListed(page)),
    [],
  );
});

test('no two pages of the manual share a title', (t) => {
  const titled = pages
    .filter((page) => page.startsWith('docs/'))
    .map((page) => ({ page, title: /^# (.*)/m.exec(read(page))?.[1] }));
  t.deepEqual(
    titled.filter(({ page, title }) => titled.some((other) => other.title === title && other.page !== page)),
    [],
    'search results show the title; name a reference page like "Queue reference"',
  );
});

/** The pages that describe today's product alone. */
const isUserPage = (page: string): boolean =>
  page.startsWith('docs/') && !/contributing|guides\/upgrading\.md|reference\/data-formats\.md/i.test(page);

test('user pages name no release, except in the file name and image tag of the current one', (t) => {
  const { version } = JSON.parse(read('package.json'));
  const releases = [...read('CHANGELOG.md').matchAll(/^#+ \D*(\d+\.\d+\.\d+)/gm)].map(([, release]) => release);
  const allowed = [`callboard-${version}`, `callboard:${version}`];
  t.true(releases.length > 1);
  t.deepEqual(
    findAll(/(?<![\d.])((?:callboard[-:])?\d+\.\d+\.\d+)(?!\.?\d)/g)
      .filter(({ page }) => isUserPage(page))
      .filter(({ found }) => releases.includes(found.replace(/^callboard./, '')) && !allowed.includes(found)),
    [],
    'notes on earlier releases belong in CHANGELOG.md',
  );
});

test('no guide has more than 2,000 words', (t) => {
  const guides = pages.filter((page) => page.startsWith('docs/guides/'));
  t.true(guides.length > 15);
  t.deepEqual(
    guides.map((page) => ({ page, words: read(page).trim().split(/\s+/).length })).filter(({ words }) => words > 2_000),
    [],
    'split the guide by task, or move its rare cases to docs/reference/',
  );
});
