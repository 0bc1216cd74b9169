/** Two faults that Biome does not find: swallowed errors, and tests that are left out without a report. */
import test from 'ava';
import { lineOf, parseSource, type Shape, type Source, sources, type Tree, walk } from '../../support/source.ts';

type Rule = (source: Source, tree: Tree) => (readonly [line: number, message: string])[];

const swallowedErrors: Rule = (_source, { program }) => {
  const found: [number, string][] = [];
  walk(program, (node) => {
    if (node.type === 'CatchClause' && isEmpty(node.body)) found.push([lineOf(node), 'an empty catch']);
    if (isSilentRejection(node)) found.push([lineOf(node), 'a swallowed rejection']);
    if (node.type === 'SwitchCase' && node.test === null && isSilent(node.consequent as Shape[]))
      found.push([lineOf(node), 'a silent default; name the cases, end with unreachable()']);
  });
  return found;
};

/** Names whose value depends on the size or on the machine. */
const VARIES = /^(LONG|sized|missing|findProgram|process)$/;
const DECLARES = /^(test|anyTest|needs|unless)$/;
const mentions = (code: unknown, names: RegExp): boolean => namesIn(code).some((name) => names.test(name));

/** Only support/optional.ts may leave a test out, because it reports the reason. */
const hiddenTests: Rule = ({ path }, { program }) => {
  if (!path.startsWith('test/') || path === 'test/support/optional.ts') return [];
  const found: [number, string][] = [];
  walk(program, (node) => {
    if (
      node.type === 'MemberExpression' &&
      /^(test|anyTest)\.(serial\.)?(skip|todo|only|skipIf|runIf)$/.test(nameOf(node))
    )
      found.push([lineOf(node), 'a test skipped without a reason; use needs()']);
    const [condition, guarded] = branchOf(node);
    if (mentions(condition, VARIES) && mentions(guarded, DECLARES))
      found.push([lineOf(node), 'a test hidden behind a condition; use needs()']);
  });
  return found;
};

/** A condition or table, and the code that depends on it. A counted loop, like `seedsUpTo`, only sets the number of seeds. */
function branchOf(node: Shape): [condition?: unknown, guarded?: unknown] {
  if (node.type === 'ForOfStatement' && namesIn((node.right as Shape).callee).includes('seedsUpTo')) return [];
  if (node.type === 'ForOfStatement') return [node.right, node.body];
  if (node.type === 'LogicalExpression') return [node.left, node.right];
  return [node.test, [node.consequent, node.alternate]];
}

/** Parsing takes most of the time, and a file without these words cannot break a rule. */
const isSuspect = ({ path, text }: Source): boolean =>
  /\bcatch\b|\bdefault:/.test(text) ||
  (path.startsWith('test/') &&
    (/\.(skip|todo|only|runIf)/.test(text) || text.split(/\W+/).some((word) => VARIES.test(word))));

function checkStyle(source: Source): string[] {
  if (!isSuspect(source)) return [];
  const tree = parseSource(source);
  const found = [swallowedErrors, hiddenTests].flatMap((rule) => rule(source, tree));
  return found.map(([line, message]) => `${source.path}:${line}: ${message}`);
}

/** The dotted name of an identifier or a chain of properties. */
const nameOf = (node: Shape): string =>
  node.type === 'MemberExpression'
    ? `${nameOf(node.object as Shape)}.${nameOf(node.property as Shape)}`
    : String(node.name);

/** The identifiers in a piece of code, other than property names. */
function namesIn(code: unknown): string[] {
  const found: string[] = [];
  const properties = new Set<unknown>();
  walk(code, (node) => {
    if (node.type === 'MemberExpression') properties.add(node.property);
    if (node.type === 'Identifier' && !properties.has(node)) found.push(String(node.name));
  });
  return found;
}

const isEmpty = (body: unknown): boolean => (body as { body?: unknown[] }).body?.length === 0;

/** Detects a `.catch()` call with an empty handler. */
function isSilentRejection(node: Shape): boolean {
  if (node.type !== 'CallExpression') return false;
  const { property } = node.callee as Shape;
  const [handler] = node.arguments as Shape[];
  return (property as Shape | undefined)?.name === 'catch' && handler?.body !== undefined && isEmpty(handler.body);
}

/** Whether a switch case is empty or contains only a bare break or return. */
function isSilent(statements: readonly Shape[]): boolean {
  const [first] = statements;
  if (statements.length === 1 && first?.type === 'BlockStatement') return isSilent(first.body as Shape[]);
  const leaves = first?.type === 'BreakStatement' || (first?.type === 'ReturnStatement' && first.argument === null);
  return first === undefined || (statements.length === 1 && leaves);
}

const all = sources();

test('no file swallows an error or hides a test', (t) => {
  t.true(all.length > 10);
  t.deepEqual(all.flatMap(checkStyle), []);
});

test('the test runner is given every test file', (t) => {
  t.regex(all.find(({ path }) => path === 'ava.config.js')?.text ?? '', /files: \['test\/\*\*\/\*\.test\.ts'\],/);
});

const checkBody = (text: string): string[] => checkStyle({ path: 'test/a.test.ts', text });

test('each style rule detects a violation', (t) => {
  const planted: [string, RegExp][] = [
    ['try { f(); } catch {}', /empty catch/],
    ['try { f(); } catch (error) {\n  // never mind\n}', /empty catch/],
    ['p.catch(() => {});', /swallowed/],
    ['p.catch(function (error) {});', /swallowed/],
    ['switch (x) { case 1: f(); default: }', /silent default/],
    ['switch (x) { case 1: f(); break; default: break; }', /silent default/],
    ['function f() { switch (x) { case 1: f(); default: { return; } } }', /silent default/],
    ["if (LONG) test.serial('a', f);", /hidden/],
    ["if (process.platform === 'linux') f(); else { test('a', f); }", /hidden/],
    ["LONG && test('a', f);", /hidden/],
    ['for (const row of rows.slice(0, sized(1, 9))) test(row, f);', /hidden/],
    ["(a ? test : test.skip)('a', f);", /without a reason/],
    ["test.only('a', f);", /without a reason/],
  ];
  for (const [body, message] of planted) {
    const [first, ...others] = checkBody(body);
    t.regex(first ?? 'nothing found', message, body);
    t.deepEqual(others, [], body);
  }
});

test('the style rules accept valid code', (t) => {
  const fine = [
    'try { f(); } catch { return1(); }',
    'switch (x) { case 1: f(); break; default: unreachable(x); }',
    'switch (x) { case 1: f(); break; default: return1(); }',
    'p.catch((error) => { log(error); });',
    'for (const row of rows) needs(row.need)(row.title, () => f(sized(1, 9)));',
  ];
  for (const body of fine) t.deepEqual(checkBody(body), [], body);
});
