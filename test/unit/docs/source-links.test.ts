/** Follows the links from errors, alerts, `--help`, the portal and all other source text into the manual. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type { Command } from 'commander';
import { parse } from 'yaml';
import { fullCommandTree } from '../../../bin/tools/pages/commands.ts';
import { MEASURES, type Measure, sectionOfAlert } from '../../../src/admin/alerts/rules.ts';
import { COMMAND_SECTIONS, fullName, sectionOfCommand } from '../../../src/cli/manual.ts';
import { CODES_BY_SECTION } from '../../../src/model/manual/error-sections.ts';
import { citedIn, MANUAL_INDEX, webPathOf } from '../../../src/model/manual/manual.ts';
import { fileUrlOf } from '../../../src/model/manual/manual-file.ts';
import { PAGE_SECTIONS } from '../../../src/portal/help.ts';
import { anchorsOf } from '../../support/docs/links.ts';
import { faultCodes } from '../../support/fault-codes.ts';
import { root, tree } from '../../support/source.ts';

/**
 * Unrelated requests share these codes, and only the message says what was wrong. The best section for them is that of
 * the command, page or API through which the request was made.
 */
const GENERAL_CODES = ['INVALID_REQUEST', 'INVALID_OPTION', 'INVALID_SETTING', 'NOT_FOUND', 'WRONG_STATE'];

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const filesIn = (...folders: string[]): string[] => folders.flatMap(tree).filter((path) => !path.endsWith('/'));
const matches = (text: string, pattern: RegExp): string[] => text.match(pattern) ?? [];

/** A link names a page by its Markdown file, or by the path at which a node serves it. */
function isBroken(link: string): boolean {
  const [, page, anchor] = /^(docs\/[\w/-]+)\.(?:md|html)(?:#([\w-]+))?$/.exec(link) ?? [];
  if (page === undefined || !existsSync(join(root, `${page}.md`))) return true;
  return anchor !== undefined && !anchorsOf(read(`${page}.md`)).includes(anchor);
}

/** Finds every word that starts a path into the manual, also one that is malformed or put together at run time. */
const linksIn = (text: string): string[] =>
  matches(text, /\bdocs\/[\w$][^\s'"`,;:)]*/g).map((link) => link.replace(/\.$/, ''));

/** Expands the links that the source puts together at run time. */
function expand(link: string): string[] {
  if (!/^docs\/guides\/chaos-failures\.md#\$\{cause\}$/.test(link)) return [link];
  const causes = matches(
    /type ChaosCause =[^;]+/.exec(read('src/model/operations/chaos.ts'))?.[0] ?? '',
    /(?<=\| ')[\w-]+/g,
  );
  return causes.map((cause) => link.replace(/\$.*/, cause));
}

test('every link in the source leads to an existing page and heading', (t) => {
  const links = filesIn('src/', 'actors/', 'runtime/', 'deploy/')
    // It defines the form of a link.
    .filter((path) => path !== 'src/model/manual/manual.ts')
    .flatMap((path) =>
      linksIn(read(path))
        .flatMap(expand)
        .map((link) => ({ path, link })),
    );
  t.true(links.length > 300);
  t.true(links.some(({ link }) => link.endsWith('chaos-failures.md#stored-twice')));
  t.deepEqual(
    links.filter(({ link }) => isBroken(link)),
    [],
  );
  t.true(existsSync(fileUrlOf(MANUAL_INDEX)));
});

test('the check reports a missing page, a missing heading and a link that it cannot follow', (t) => {
  const broken = ['docs/guides/none.md', 'docs/guides/tls.md#none', 'docs/guides/tls', `docs/guides/$\{page}.md`];
  t.deepEqual(linksIn(`See docs/guides/tls.md#transports. Or ${broken.join(', ')}.`).filter(isBroken), broken);
});

const everyCommand = (command: Command): Command[] => command.commands.flatMap((one) => [one, ...everyCommand(one)]);

test('the help of every command ends with its section', async (t) => {
  const top = await fullCommandTree();
  const commands = everyCommand(top);
  for (const command of [top, ...commands]) {
    const written: string[] = [];
    command.configureOutput({ writeOut: (text) => written.push(text) }).outputHelp();
    const help = written.join('');
    const section = sectionOfCommand(command);
    t.is(section === MANUAL_INDEX, command === top, `${fullName(command)} needs a section`);
    t.true(help.endsWith(`:7680/${webPathOf(section)}\n  ${fileUrlOf(section)}\n`), help);
  }
  const names = commands.map(fullName);
  t.deepEqual(
    Object.keys(COMMAND_SECTIONS).filter((name) => !names.includes(`callboard ${name}`)),
    [],
  );
});

test('every error code of the node, the client and the admin API has one section', (t) => {
  const ofClient = matches(/type ClientCode =[^;]+/.exec(read('src/client/errors.ts'))?.[0] ?? '', /[A-Z_]{4,}/g);
  const ofApi = filesIn('src/admin/').flatMap((path) =>
    matches(read(path), /(?<=new ApiError\(\s*[\w.]+,\s*')[A-Z_]+/g),
  );
  t.deepEqual(
    [...Object.values(CODES_BY_SECTION).flat(), ...GENERAL_CODES].sort(),
    [...new Set([...faultCodes, ...ofClient, ...ofApi])].sort(),
  );
});

test('every built-in alert and every Prometheus rule has a section', (t) => {
  for (const measure of Object.keys(MEASURES) as Measure[])
    t.not(sectionOfAlert(measure), sectionOfAlert(null), measure);
  for (const { alert, annotations } of parse(read('deploy/monitoring/rules.yml')).groups[0].rules)
    t.regex(annotations.runbook_url ?? '', /^\{\{ \$externalLabels\.callboard_portal \}\}\/docs\/\S+\.html/, alert);
  t.truthy(parse(read('deploy/monitoring/prometheus.yml')).global.external_labels.callboard_portal);
});

test('every page of the portal has a section', (t) => {
  // Node cannot import the routes, because their pages are JSX.
  const pages = matches(read('src/portal/routes.ts'), /(?<=\bpath: ')[^']+/g);
  const listed = Object.keys(PAGE_SECTIONS);
  t.deepEqual(listed.filter((key) => !key.includes('/')).sort(), [...pages, 'login'].sort());
  for (const key of listed) t.true(listed.includes(key.replace(/\/.*/, '')), key);
});

test('only a path into the manual counts as a citation', (t) => {
  t.deepEqual(citedIn('see docs/guides/tls.md#transports. Or (docs/reference/cli.md).'), [
    'docs/guides/tls.md#transports',
    'docs/reference/cli.md',
  ]);
  for (const text of [
    'https://example.com/docs/guides/tls.md',
    'docs/guides/../../api/v1/users.md',
    'docs/guides/tls.md/../../..',
    'mydocs/guides/tls.md',
    'docs/guides/%2e%2e.md',
  ])
    t.deepEqual(citedIn(text), [], text);
});
