/** The manual's built site: its pages, its links and its search. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import test from 'ava';
import { createSearch } from '../../../bin/tools/manual/browser/ranking.ts';
import { QUESTIONS } from '../../support/docs/questions.ts';
import { buildSite, readSite, SITE, searchedSections } from '../../support/docs/site.ts';
import { root, tree } from '../../support/source.ts';

buildSite();
const files = readdirSync(SITE, { recursive: true, encoding: 'utf8' }).map((name) => name.replaceAll('\\', '/'));
const pages = new Map(files.filter((name) => name.endsWith('.html')).map((name) => [name, readSite(name)]));
const sources = tree('docs/').filter((path) => path.endsWith('.md'));
const pageOf = (source: string): string =>
  source
    .replace(/^docs\/|\.md$/g, '')
    .replace(/README$/, 'index')
    .concat('.html');
const search = await createSearch(searchedSections());
const found = (query: string): string[] => search(query).map(({ section }) => section.url);
/** `answer` is a page, or one section of it. */
const isAt = (url: string, answer: string): boolean =>
  [url.replace('.html', ''), url.split('.html')[0]].includes(answer);

const { renderPage } = await import(`${'../../../bin/tools/manual/markdown.js'}`);
const render = (markdown: string): string =>
  renderPage(markdown, 'docs/guides/a.md', new Set(['CHANGELOG.md', 'deploy/a.yaml', 'docs/README.md'])).html;

test('every page of the manual is on the site and in its navigation', (t) => {
  const navigation = /<nav class="pages".*?<\/nav>/s.exec(readSite('index.html'))?.[0] ?? '';
  const expected = [...sources, 'CHANGELOG.md'].map(pageOf).filter((page) => page !== 'index.html');
  t.deepEqual(navigation.match(/(?<=href=")[^"]+/g)?.sort(), expected.sort());
});

test('every link, anchor, image and script resolves within the site', (t) => {
  const ids = new Map([...pages].map(([name, html]) => [name, new Set(html.match(/(?<= id=")[^"]+/g))]));
  const broken = [...pages].flatMap(([name, html]) =>
    (html.match(/(?<=<a href=")(?!https?:)[^"]*|(?<=<(?:link|img|script) [^>]*(?:href|src)=")[^"]*|<a>/g) ?? [])
      .filter((link) => {
        const [path = '', anchor] = link.split('#');
        const target = path === '' ? name : posix.join(posix.dirname(name), path);
        if (path.startsWith('/') || !files.includes(target)) return true;
        return anchor !== undefined && !ids.get(target)?.has(decodeURIComponent(anchor));
      })
      .map((link) => `${name}: ${link}`),
  );
  t.true(pages.size > 100);
  t.deepEqual(broken, []);
});

test("no page has a comment, or anything inline that the portal's policy forbids", (t) => {
  t.deepEqual(
    [...pages].filter(([, html]) => /<!--|<style|<script>|<[^>]* (style|on\w+)=/.test(html)).map(([name]) => name),
    [],
  );
});

test('every diagram is drawn with all its labels', (t) => {
  const diagrams = sources.flatMap((source) =>
    (readFileSync(join(root, source), 'utf8').match(/^```mermaid$.*?^```/gms) ?? []).map((code) => ({ source, code })),
  );
  t.true(diagrams.length > 10);
  for (const { source, code } of diagrams) {
    const drawn = readSite(pageOf(source)).replaceAll('&#39;', "'").replaceAll('&quot;', '"');
    const labels =
      code.match(/(?<=(?:^ *participant \w+ as|^[^:\n]*:) ).+|(?<= -- ).+?(?= -->)|(?<=\[\(?)[^()[\]]+/gm) ?? [];
    t.true(labels.length > 0, source);
    for (const label of labels) t.true(drawn.includes(`>${label}</text>`), `${source}: ${label}`);
  }
});

test('text stays text, and comments are dropped', (t) => {
  t.is(
    render('Run <NAME> <!-- output -->or <img src=x> {{ a }}'),
    '<p>Run &lt;NAME&gt; or &lt;img src=x&gt; {{ a }}</p>\n',
  );
  t.is(render('<script>go()</script>'), '&lt;script&gt;go()&lt;/script&gt;');
  t.regex(render('```text\n<!-- kept -->\n```'), /&lt;!-- kept --&gt;/);
});

test("headings have GitHub's anchors", (t) => {
  const html = render('# The node\'s `a.b`\n## 1. Set-up, again\n## 1. Set-up, again\n## <a id="api-x"></a>x()');
  t.deepEqual(html.match(/(?<= id=")[^"]+/g), ['the-nodes-ab', '1-set-up-again', '1-set-up-again-1', 'x', 'api-x']);
});

test('links that leave docs/ lead to a page of the site, or lose their target', (t) => {
  const html = render('[a](../../CHANGELOG.md#new) [b](../../deploy/a.yaml) [c](../README.md) [d](../../deploy/.env)');
  t.deepEqual(html.match(/<a\b[^>]*>/g), [
    '<a href="../CHANGELOG.html#new">',
    '<a href="../files/deploy/a.yaml.html">',
    '<a href="../index.html">',
    '<a>',
  ]);
});

test('a site that is up to date is copied without being built again', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-site-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const builtAt = statSync(join(SITE, 'index.html')).mtimeMs;
  execFileSync(process.execPath, [join(root, 'bin/tools/manual/run.js'), folder], { stdio: 'pipe' });
  t.is(statSync(join(SITE, 'index.html')).mtimeMs, builtAt);
  t.is(readdirSync(folder, { recursive: true }).length, files.length);
});

test('every section that has phrases exists', async (t) => {
  const { readPhrases } = await import(`${'../../../bin/tools/manual/site.js'}`);
  const urls = new Set(searchedSections().map(({ url }) => url));
  t.deepEqual(
    [...readPhrases().keys()].filter((url) => !urls.has(url)),
    [],
  );
});

test('nine in ten questions of a first month have their answer among the first three results', (t) => {
  const missed = Object.entries(QUESTIONS)
    .map(([question, answers]) => ({ question, answers: answers.split(' '), first: found(question).slice(0, 3) }))
    .filter(({ answers, first }) => !first.some((url) => answers.some((answer) => isAt(url, answer))));
  t.true(missed.length <= Object.keys(QUESTIONS).length / 10, JSON.stringify(missed, null, 1));
});

test('the search finds an identifier in any spelling, an unfinished word and a misspelt one', (t) => {
  for (const query of ['retentionMs', 'retention.ms', 'RETENTION_MS', '--retention-ms', 'retentionM'])
    t.true(found(query).slice(0, 3).includes('reference/topic-settings.html#retention'), query);
  for (const query of ['kuberne', 'kuberentes', 'kubernetes xyzzyplugh'])
    t.regex(found(query)[0] ?? '', /kubernetes/, query);
});

test('a query without a known word finds nothing', (t) => {
  for (const query of ['', 'how do I', '([*\\', 'xyzzyplugh']) t.deepEqual(found(query), [], query);
  for (const query of ['constructor', '__proto__ toString']) t.notThrows(() => found(query));
});
