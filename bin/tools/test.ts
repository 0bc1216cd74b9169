/**
 * Runs the files of one or more stages in one queue, and prints what they cost:
 * `test.ts quick|subject|STAGE[,STAGE…] [SUBJECT…] [AVA's options]`.
 */
import { mkdtempDisposableSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { runStep } from './run-step.ts';
import { isAbout, QUICK_STAGES, queuesOf, STAGES, type Stage, stageOf, testFiles } from './stages.ts';
import { AVA } from './tasks.ts';
import { describeTimes, keepTimes, readTimes } from './test-times.ts';

/** Something whose duration is reported, with the arguments of its runs of Node, which work side by side. */
interface Part {
  readonly name: string;
  readonly runs: readonly (readonly string[])[];
}

/** Bounds the memory of the nodes that the files start. */
const FILES_AT_ONCE_MAX = 8;
const TSC = 'node_modules/typescript/bin/tsc';

const CHECKS: readonly Part[] = [
  { name: 'lint', runs: [['node_modules/@biomejs/biome/bin/biome', 'ci', '.']] },
  {
    name: 'types',
    runs: [
      [TSC, '--noEmit'],
      [TSC, '-p', 'src/portal'],
    ],
  },
];

const commandsOf = (stages: readonly Stage[]): string =>
  [
    ...stages.map(({ name, summary }) => `  npm run test:${name.padEnd(17)}${summary}`),
    '  npm run test:hosts            faults of disks and links between network namespaces; needs root',
    '  npm run test:stages -- a,b    several stages in one queue',
    '  npm run test:subject -- mqtt  one subject in every stage',
  ].join('\n');

const USAGE = `Usage: npm run test:STAGE -- [SUBJECT or FILE…] [AVA's options]\n${commandsOf(STAGES)}`;

function refuse(problem: string): never {
  console.error(`${problem}\n${USAGE}`);
  process.exit(2);
}

/** AVA ignores an option that it does not know, so they are checked here. */
const AVA_OPTIONS = {
  concurrency: { type: 'string', short: 'c' },
  'fail-fast': { type: 'boolean' },
  match: { type: 'string', short: 'm' },
  'node-arguments': { type: 'string' },
  serial: { type: 'boolean', short: 's' },
  tap: { type: 'boolean', short: 't' },
  timeout: { type: 'string', short: 'T' },
  verbose: { type: 'boolean', short: 'v' },
  watch: { type: 'boolean', short: 'w' },
} as const;

function parseWords(args: string[]): { subjects: string[]; options: string[] } {
  if (process.env.npm_config_match !== undefined) refuse('npm has kept --match for itself. Put -- before the options.');
  try {
    const { positionals, tokens } = parseArgs({ args, options: AVA_OPTIONS, allowPositionals: true, tokens: true });
    const given = tokens.filter((token) => token.kind === 'option');
    return {
      subjects: positionals,
      options: given.map(({ name, value }) => (value === undefined ? `--${name}` : `--${name}=${value}`)),
    };
  } catch (error) {
    return refuse(
      `${(error as Error).message.split('. ')[0]}. The options are --${Object.keys(AVA_OPTIONS).join(', --')}.`,
    );
  }
}

function selectFiles(scope: string, subjects: readonly string[]): string[] {
  const all = testFiles();
  const stray = all.filter((file) => stageOf(file) === undefined);
  if (stray.length > 0)
    refuse(
      `No stage runs ${stray.join(', ')}. A test's path is test/STAGE/SUBJECT/NAME.test.ts, where no name begins with _.`,
    );
  const names = STAGES.map(({ name }) => name);
  const stages = scope === 'quick' ? QUICK_STAGES : scope === 'subject' ? names : scope.split(',');
  for (const stage of stages) if (!names.includes(stage)) refuse(`There is no stage "${stage}".`);
  const inScope = all.filter((file) => stages.includes(stageOf(file)?.name ?? ''));
  if (subjects.length === 0) return scope === 'subject' ? refuse('Name a subject.') : inScope;
  const filesAbout = (subject: string): string[] => {
    if (/:\d/.test(subject)) refuse(`To select by line, run: npx ava ${subject}`);
    const files = (subject.includes('test/') ? all : inScope).filter((file) => isAbout(file, subject));
    return files.length > 0 ? files : refuse(`No test file in ${stages.join(', ')} matches "${subject}".`);
  };
  return [...new Set(subjects.flatMap(filesAbout))];
}

function avaArgs(files: readonly string[], perCore: number, options: readonly string[]): string[] {
  const atOnce = Math.min(FILES_AT_ONCE_MAX, Math.max(1, Math.floor(perCore * availableParallelism())));
  // AVA's timeout counts the time without any result.
  const isLong = process.env.TEST_LONG === '1' || files.some((file) => stageOf(file)?.name === 'slow');
  return [AVA, ...files, `--concurrency=${atOnce}`, ...(isLong ? ['--timeout=30m'] : []), ...options];
}

/** An option such as --match must see all files at once, or it would fail in each queue that has no such test. */
function testsPart(files: readonly string[], options: readonly string[]): Part {
  const queues = queuesOf(files);
  const perCore = Math.min(...queues.map(({ filesPerCore }) => filesPerCore));
  const stages = STAGES.filter((stage) => files.some((file) => stageOf(file) === stage));
  return {
    name: stages.map(({ name }) => name).join(', '),
    runs:
      options.length > 0
        ? [avaArgs(files, perCore, options)]
        : queues.map((queue) => avaArgs(queue.files, queue.filesPerCore, [])),
  };
}

/** Stops at the first part that fails, and returns its exit code. */
async function runParts(parts: readonly Part[]): Promise<number> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'callboard-times-'));
  const env = { TEST_TIMES: join(folder.path, 'times.tsv') };
  const lines: string[] = [];
  let code = 0;
  for (const { name, runs } of parts) {
    if (code !== 0) {
      lines.push(`  ${name.padEnd(11)} did not run`);
      continue;
    }
    console.error(`\n== ${name}`);
    const startedAt = performance.now();
    code = Math.max(...(await Promise.all(runs.map((args) => runStep({ args, env })))));
    const seconds = Math.round((performance.now() - startedAt) / 1_000);
    lines.push(`  ${name.padEnd(11)} ${code === 0 ? 'passed' : 'FAILED'} in ${seconds} s`);
  }
  const times = readTimes(env.TEST_TIMES);
  keepTimes(times);
  console.error(`\n${describeTimes(times)}\n\n${lines.join('\n')}`);
  return code;
}

async function main([scope = '', ...words]: string[]): Promise<number> {
  for (const name of ['TEST_CI', 'TEST_SLOW'])
    if (process.env[name] === '1') refuse(`${name} does not select tests. Unset it, and run a stage or .ci/run.`);
  const { subjects, options } = parseWords(words);
  const tests = testsPart(selectFiles(scope, subjects), options);
  if ((await runStep({ args: ['src/portal/build.js'] })) !== 0) return 1;
  if (scope !== 'quick') return runParts([tests]);

  const code = await runParts([...CHECKS, tests]);
  const others = STAGES.filter(({ name }) => !QUICK_STAGES.includes(name));
  console.error(`\nThe other stages, which docs/contributing/testing.md describes:\n${commandsOf(others)}`);
  return code;
}

if (process.argv.includes('--help')) console.log(USAGE);
else process.exitCode = await main(process.argv.slice(2));
