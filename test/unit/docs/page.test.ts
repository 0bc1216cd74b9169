/** The parser of pages, and the checks that run nothing. */
import test from 'ava';
import { checkPage, commandProblem, commandsIn } from '../../support/docs/checks.ts';
import { missingLines, parsePage } from '../../support/docs/page.ts';

const block = (language: string, code: string, ...comments: string[]): string =>
  `${comments.map((comment) => `<!-- ${comment} -->\n`).join('')}\`\`\`${language}\n${code}\n\`\`\`\n`;
const parse = (...parts: string[]) => parsePage('page.md', parts.join(''));
const problems = (...parts: string[]): string => checkPage(parse(...parts)).join('\n');

test('comments choose what happens to a block', (t) => {
  const page = parse(
    '<!-- node: --shards 2 -->\n',
    block('json', '{}', 'file: a.json'),
    block('sh', 'serve', 'needs: curl kcat', 'background: ready: yes'),
    block('sh', 'false', 'fails'),
    block('text', 'no', 'output'),
    block('text', 'a drawing'),
    '<!-- stop -->\n',
  );
  t.like(page, { nodeFlags: '--shards 2', problems: [] });
  t.like(page.steps, [
    { kind: 'file', line: 3, name: 'a.json', code: '{}\n' },
    { kind: 'run', line: 8, background: 'ready: yes', needs: ['curl', 'kcat'], fails: false },
    { kind: 'run', line: 12, background: null, fails: true },
    { kind: 'output', of: 12 },
    { kind: 'stop', of: 8 },
  ]);
  t.is(parse('<!-- node: none -->').nodeFlags, null);
});

test('a block may be indented, and may contain comments and shorter fences', (t) => {
  const { steps } = parse('1. Item\n\n   <!-- file: a.md -->\n   ````md\n   <!-- stop -->\n     ```\n   ````\n');
  t.like(steps, [{ kind: 'file', code: '<!-- stop -->\n  ```\n' }]);
});

test('a continued program is one step, to which a later output refers', (t) => {
  const { steps } = parse(
    block('js', 'a'),
    block('sh', 'b'),
    block('ts', 'c', 'continue'),
    block('text', 'd', 'output'),
  );
  t.like(steps, [{ language: 'ts', code: 'a\nc\n' }, { code: 'b\n' }, { kind: 'output', of: 1 }]);
});

test('stop selects the latest background block that contains its text', (t) => {
  const blocks = ['broker', 'service', 'worker'].map((code) => block('sh', code, 'background'));
  t.like(parse(...blocks, '<!-- stop: broker -->\n<!-- stop -->\n<!-- stop -->').steps.slice(3), [
    { of: 2 },
    { of: 10 },
    { of: 6 },
  ]);
});

test('each mistake in a page is reported with its line', (t) => {
  for (const [text, message] of [
    [block('yaml', 'a: 1'), /^page.md:1: a block of "yaml" needs a comment/],
    [block('', 'a'), /needs a comment/],
    ['\n```sh\nls\n', /^page.md:2: the block has no closing fence/],
    [block('sh', 'ls', 'fail'), /unknown comment "fail"/],
    [block('sh', 'ls', 'not run'), /"not run" needs a value/],
    [block('sh', 'ls', 'fragment'), /"fragment" needs a block of js or ts/],
    [block('sh', 'ls', 'fails', 'file: a'), /cannot be combined/],
    [`<!-- fails -->\nText.\n${block('sh', 'ls')}`, /^page.md:1: "fails" must be followed by a block/],
    [block('text', 'a', 'output'), /no block has run/],
    [block('js', 'a', 'continue'), /no program to continue/],
    ['<!-- stop -->', /no background block/],
    [block('js', 'const a: number = 1;', 'fragment'), /Missing initializer/],
    [block('ts', 'f({', 'file: a.ts'), /Unexpected token/],
    [block('yaml', 'native.prot: 1', 'settings'), /did you mean native.port/],
    [block('sh', 'callboard topic make a', 'not run: a reason'), /"callboard topic" has no command make/],
    [block('sh', 'ls', 'run by: test/absent.ts'), /does not exist/],
  ] as const)
    t.regex(problems(text), message, text);
});

test('valid blocks have no problems', (t) => {
  const valid = [
    block('ts', 'const a: number = await f();\nreturn a;', 'fragment'),
    block('yaml', 'host: 0.0.0.0', 'settings: CALLBOARD_INSECURE=true', 'file: callboard.yaml'),
    block('sh', 'callboard topic make a', 'fails'),
    '<!-- bench:kafka -->\n<!-- /bench:kafka -->\n',
  ];
  t.is(problems(...valid), '');
});

test('callboard commands are found behind other commands, but not in names, comments or documents', (t) => {
  const script = `seq 3 | npx callboard pub a \\
      --key 'b | c' > out # callboard no
    id=$(A=1 callboard status)
    sudo -u callboard callboard log verify /data
    docker compose exec node1 callboard health && kubectl -n callboard apply -f a.yaml
    systemctl restart callboard; journalctl -u callboard -f
    cat <<'END'
    callboard no
    END`;
  t.deepEqual(commandsIn(script), [
    ['pub', 'a', '--key', "'b | c'"],
    ['status'],
    ['log', 'verify', '/data'],
    ['health'],
  ]);
});

test('commands and flags are checked against the CLI', (t) => {
  const problem = (line: string): string | null => commandProblem(line.split(' '));
  for (const line of [
    '--server a topic ls --json',
    'start --kafka-port=1 --insecure',
    'cluster local -- --x',
    '--help',
  ])
    t.is(problem(line), null, line);
  t.is(problem('topic create a --partition 3'), '"callboard topic create" has no flag --partition');
  t.is(problem('topics list'), '"callboard" has no command topics');
});

test('expected output ignores spacing, and an ellipsis matches anything within a line', (t) => {
  t.deepEqual(missingLines('NAME  SIZE\n\na (1) … ms\n…\nb.\na … c', 'NAME     SIZE\na (1) 17 ms\nbb\nc'), [
    'b.',
    'a … c',
  ]);
});
