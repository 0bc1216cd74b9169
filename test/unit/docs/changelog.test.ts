/** Checks that every release in the changelog has a date and the same headings, and that links to it are unambiguous. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { root, tree } from '../../support/source.ts';

const UNRELEASED = 'Unreleased';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const changelog = read('CHANGELOG.md');

/** Newest first. */
const releases = changelog
  .split(/^## /m)
  .slice(1)
  .map((text) => ({
    name: text.slice(0, text.indexOf('\n')),
    date: /^.*\n\nReleased on (\d{4}-\d\d-\d\d)\./.exec(text)?.[1],
    headings: [...(text.match(/(?<=^### ).*/gm) ?? [])],
  }));
const published = releases.filter(({ name }, index) => index > 0 || name !== UNRELEASED);

const isDate = (text = ''): boolean => new Date(text).toJSON()?.slice(0, 10) === text;

test('every release has a version as its heading, and opens with its date', (t) => {
  t.true(published.length >= 5);
  for (const { name, date } of published) {
    t.regex(name, /^\d+\.\d+\.\d+$/);
    t.true(isDate(date), `${name} must open with "Released on YYYY-MM-DD."`);
  }
});

test('unreleased changes have no date', (t) => {
  t.is(releases.find(({ name }) => name === UNRELEASED)?.date, undefined);
});

test('the newest release comes first', (t) => {
  const dates = published.map(({ date }) => date);
  t.deepEqual(dates, dates.toSorted().reverse());
});

test('every release after the first has the same headings in the same order', (t) => {
  for (const [index, { name, headings }] of releases.slice(0, -1).entries()) {
    const all = [`Upgrading from ${releases[index + 1]?.name}`, 'Security', 'New features', 'Fixes'];
    // Unreleased changes get a heading with its first entry.
    t.deepEqual(headings, name === UNRELEASED ? all.filter((one) => headings.includes(one)) : all, name);
  }
});

// Such a link would lead to the newest release, whichever release it was written for.
test('no link points to a heading that several releases have', (t) => {
  const anchors = (changelog.match(/(?<=^#+ ).*/gm) ?? []).map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
  const pages = ['README.md', ...tree('docs/')].filter((path) => path.endsWith('.md'));
  const links = [
    ...(changelog.match(/(?<=\]\(#)[\w-]+/g) ?? []),
    ...pages.flatMap((page) => read(page).match(/(?<=CHANGELOG\.md#)[\w-]+/g) ?? []),
  ];
  t.true(links.length > 5);
  t.deepEqual(
    links.filter((link) => anchors.filter((anchor) => anchor === link).length !== 1),
    [],
  );
});
