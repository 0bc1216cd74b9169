/** Runs stages of the tests, and prints their durations: `test.ts quick|subject|STAGE [SUBJECT…] [AVA's options]`. */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { runStep } from './run-step.ts';
import { filesPerCoreOf, isAbout, QUICK_STAGES, STAGES, type Stage, stageOf, testFiles } from './stages.ts';
import { AVA } from './tasks.ts';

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
  const stages = scope === 'quick' ? QUICK_STAGES : scope === 'subject' ? STAGES.map(({ name }) => name) : [scope];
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

function stagePart(stage: Stage, files: readonly string[]): Part {
  const lanes = Map.groupBy(
    files.filter((file) => stageOf(file) === stage),
    filesPerCoreOf,
  );
  return { name: stage.name, runs: [...lanes].map(([perCore, lane]) => avaArgs(lane, perCore, [])) };
}

/** An option such as --match must see all files at once, or it would fail in each stage that has no such test. */
function singlePart(files: readonly string[], options: readonly string[]): Part {
  return {
    name: [...new Set(files.map((file) => stageOf(file)?.name))].join(', '),
    runs: [avaArgs(files, Math.min(...files.map(filesPerCoreOf)), options)],
  };
}

/** Stops at the first part that fails, and returns its exit code. */
async function runParts(parts: readonly Part[]): Promise<number> {
  const lines: string[] = [];
  let code = 0;
  for (const { name, runs } of parts) {
    if (code !== 0) {
      lines.push(`  ${name.padEnd(11)} did not run`);
      continue;
    }
    console.error(`\n== ${name}`);
    const startedAt = performance.now();
    code = Math.max(...(await Promise.all(runs.map((args) => runStep({ args })))));
    const seconds = Math.round((performance.now() - startedAt) / 1_000);
    lines.push(`  ${name.padEnd(11)} ${code === 0 ? 'passed' : 'FAILED'} in ${seconds} s`);
  }
  console.error(`\n${lines.join('\n')}`);
  return code;
}

async function main([scope = '', ...words]: string[]): Promise<number> {
  for (const name of ['TEST_CI', 'TEST_SLOW'])
    if (process.env[name] === '1') refuse(`${name} does not select tests. Unset it, and run a stage or .ci/run.`);
  const { subjects, options } = parseWords(words);
  const files = selectFiles(scope, subjects);
  const stages = STAGES.filter((stage) => files.some((file) => stageOf(file) === stage));
  if (stages.length === 0) refuse(`There is no stage "${scope}".`);
  const parts = options.length > 0 ? [singlePart(files, options)] : stages.map((stage) => stagePart(stage, files));
  if ((await runStep({ args: ['src/portal/build.js'] })) !== 0) return 1;
  if (scope !== 'quick') return runParts(parts);

  const code = await runParts([...CHECKS, ...parts]);
  const others = STAGES.filter(({ name }) => !QUICK_STAGES.includes(name));
  console.error(`\nThe other stages, which docs/contributing/testing.md describes:\n${commandsOf(others)}`);
  return code;
}

if (process.argv.includes('--help')) console.log(USAGE);
else process.exitCode = await main(process.argv.slice(2));
