/**
 * Style rules that Biome does not cover: file and function length, header comments, file names, swallowed errors
 * and hidden tests.
 */
import test from 'ava';
import { lineOf, linesOf, parseSource, type Shape, type Source, sources, type Tree, walk } from './support/source.ts';

const FILE_LINES_MAX = 800;
const FUNCTION_LINES_MAX = 100;

/** Files exempt from the function length limit, with the reason. */
const LONG_FUNCTIONS: Readonly<Record<string, string>> = {
  'actors/node.ts': 'the supervision tree is one literal, to be read on one screen',
};

type Rule = (source: Source, tree: Tree) => (readonly [line: number, message: string])[];

const header: Rule = ({ text }) => (/^(#!.*\n)?\/\*\*/.test(text) ? [] : [[1, 'opens without a header comment']]);

/** An actor's header must state where it runs and which state it can see. */
const actorHeader: Rule = ({ path, text }) => {
  if (!path.startsWith('actors/') || !/:\s*ActorFactory\b|implements Actor\b/.test(text)) return [];
  const head = text.slice(0, text.indexOf('*/'));
  return /Lives on: /.test(head) && /View: /.test(head)
    ? []
    : [[1, 'an actor header must contain "Lives on: … View: …"']];
};

const length: Rule = ({ path, text }) => {
  const lines = countLines(text);
  if (lines <= FILE_LINES_MAX || path.startsWith('test/')) return [];
  return [[lines, `${lines} lines; ${FILE_LINES_MAX} at most`]];
};

const functionLength: Rule = ({ path }, { program }) =>
  functionsOf(program)
    .filter(
      (node) => linesOf(node) > FUNCTION_LINES_MAX && !path.startsWith('test/') && !Object.hasOwn(LONG_FUNCTIONS, path),
    )
    .map((node) => [lineOf(node), `a function of ${linesOf(node)} lines; ${FUNCTION_LINES_MAX} at most`]);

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

const types: Rule = ({ text }, { types }) => accessModifiers(text, types);

/** Reports access modifiers, except on constructors, which have no #private form. */
function accessModifiers(text: string, types: string): [number, string][] {
  const lines = text.split('\n');
  const found = matches(
    types,
    /\b(private|public)\s/,
    'an access modifier; #private fields are private at run time too',
  );
  return found.filter(([line]) => !/\bprivate constructor\b/.test(lines[line - 1] ?? ''));
}

/**
 * Matches type-check suppressions and unfinished-work markers. The words are split so that this file does not match.
 */
const MARKERS = new RegExp(
  `@ts-(${'ignore'}|nocheck|expect-error\\s*$)|\\b(TO${'DO'}|FIX${'ME'}|XX${'X'}|HA${'CK'})\\b`,
);

const markers: Rule = ({ text }) => matches(text, MARKERS, 'a suppression or unfinished-work marker');

const names: Rule = ({ path }) => {
  const found: [number, string][] = [];
  const file = path.slice(path.lastIndexOf('/') + 1);
  if (!/^[a-z0-9]+([-.][a-z0-9]+)*$/.test(file))
    found.push([1, `the file name ${file} is not lower case with hyphens`]);
  return found;
};

/** Tests wait with support/until.ts and are omitted with support/optional.ts, which reports the reason. */
const testHelpers: Rule = ({ path, text }, { program }) => {
  if (!path.startsWith('test/') || /^test\/support\/(until|optional)\.ts$/.test(path)) return [];
  const found = matches(text, /^(export )?(async function|const) (until|eventually)\b/, 'a copy of support/until.ts');
  walk(program, (node) => {
    if (node.type === 'MemberExpression' && /^(test|anyTest)\.(serial\.)?(skip|todo)$/.test(nameOf(node)))
      found.push([lineOf(node), 'a test skipped without a reason; use needs()']);
    if (node.type !== 'IfStatement' || !/\b(LONG|CI|missing|process)\b/.test(namesIn(node.test).join())) return;
    if (namesIn([node.consequent, node.alternate]).some((name) => /^(test|anyTest|needs)$/.test(name)))
      found.push([lineOf(node), 'a test hidden behind a condition; use needs()']);
  });
  return found;
};

const rules: readonly Rule[] = [
  header,
  actorHeader,
  length,
  functionLength,
  swallowedErrors,
  types,
  markers,
  names,
  testHelpers,
];

function checkStyle(source: Source): string[] {
  const tree = parseSource(source);
  const found = rules.flatMap((rule) => rule(source, tree));
  return found.map(([line, message]) => `${source.path}:${line}: ${message}`);
}

const countLines = (text: string): number => text.split('\n').length - (text.endsWith('\n') ? 1 : 0);

function functionsOf(program: unknown): Shape[] {
  const found: Shape[] = [];
  walk(program, (node) => {
    if (/^(FunctionDeclaration|FunctionExpression|ArrowFunctionExpression)$/.test(node.type)) found.push(node);
  });
  return found;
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

function matches(text: string, pattern: RegExp, what: string): [number, string][] {
  return text.split('\n').flatMap((line, index): [number, string][] => (pattern.test(line) ? [[index + 1, what]] : []));
}

const all = sources();

test('every file follows the style rules', (t) => {
  t.true(all.length > 10);
  t.deepEqual(all.flatMap(checkStyle), []);
});

const HEAD = '/** What it is. */\n';
const checkBody = (body: string, path = 'src/log/a.ts'): string[] => checkStyle({ path, text: HEAD + body });

test('each style rule detects a violation', (t) => {
  const planted: [string, RegExp][] = [
    ['f();\n'.repeat(FILE_LINES_MAX), /801 lines; 800 at most/],
    [`export function f() {\n${'  f();\n'.repeat(FUNCTION_LINES_MAX - 1)}}`, /a function of 101 lines/],
    ['try { f(); } catch {}', /empty catch/],
    ['try { f(); } catch (error) {\n  // never mind\n}', /empty catch/],
    ['p.catch(() => {});', /swallowed/],
    ['p.catch(function (error) {});', /swallowed/],
    ['switch (x) { case 1: f(); default: }', /silent default/],
    ['switch (x) { case 1: f(); break; default: break; }', /silent default/],
    ['function f() { switch (x) { case 1: f(); default: { return; } } }', /silent default/],
    ['class A { private b = 1; }', /access modifier/],
    [`// @ts-${'ignore'}\nconst a = 1;`, /marker/],
    [`// TO${'DO'}: more\nconst a = 1;`, /marker/],
  ];
  for (const [body, message] of planted) {
    const [first, ...others] = checkBody(body);
    t.regex(first ?? 'nothing found', message, body);
    t.deepEqual(others, [], body);
  }
  t.regex(checkStyle({ path: 'src/a.ts', text: 'const a = 1;' })[0] ?? '', /opens without/);
  for (const [body, message] of [
    ['async function until(f) { while (!f()) await g(); }', /a copy of/],
    ["if (LONG) test.serial('a', f);", /hidden/],
    ["if (process.platform === 'linux') f(); else { test('a', f); }", /hidden/],
    ["(a ? test : test.skip)('a', f);", /without a reason/],
  ] as const)
    t.regex(checkBody(body, 'test/a.test.ts').join(), message);
  t.regex(checkBody('', 'src/logSegment.ts')[0] ?? '', /lower case/);
  t.regex(checkBody('export const make: ActorFactory<Inbox> = f;', 'actors/a.ts')[0] ?? '', /Lives on/);
});

test('the style rules accept valid code', (t) => {
  const fine = [
    '// any day, anywhere\nconst a = "any";',
    'interface A {\n  /** For any reader: any. */\n  anyone: string;\n  any: string;\n}',
    'interface A {\n  b: string; // takes any\n}',
    'try { f(); } catch { return1(); }',
    'switch (x) { case 1: f(); break; default: unreachable(x); }',
    'switch (x) { case 1: f(); break; default: return1(); }',
    'p.catch((error) => { log(error); });',
    'class Ledger { #held = 1; message = 1; }',
    "type A = 'any' | 'none';",
    'class A { private constructor() {} }',
  ];
  for (const body of fine) t.deepEqual(checkBody(body), [], body);
  t.deepEqual(checkStyle({ path: 'bin/a.js', text: '#!/usr/bin/env node\n/** What it is. */\nf();\n' }), []);
});
