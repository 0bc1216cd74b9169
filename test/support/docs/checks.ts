/** The checks of a page that run nothing: syntax, settings files, CLI commands and flags, and a guide's first example. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'acorn';
import type { Command } from 'commander';
import { transform } from 'sucrase';
import { commandTree } from '../../../src/cli/index.ts';
import { resolveSettings } from '../../../src/settings/config.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { testConsole, testDependencies } from '../console.ts';
import { root } from '../source.ts';
import { isProgram, type Page, type Step } from './page.ts';

const signal = new AbortController().signal;
const cli = await commandTree(
  {
    dependencies: { ...testDependencies(), settings: settingDescriptions },
    console: testConsole(),
    signal,
    interrupted: signal,
    setExitCode: () => {},
  },
  [],
);

const MACHINE = { cores: 4, memoryBytes: 16 * 2 ** 30, terminal: false };
const SHELL_TOKEN = /#.*|\$\(|\d*[<>]+&?|[\n;|&()]|(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;|&()<>'"\\])+/g;
const HERE_DOCUMENT = /(<<-?\s*['"]?(\w+)['"]?.*\n)[\s\S]*?^\s*\2$/gm;

const subcommand = (command: Command, word = ''): Command | undefined =>
  command.commands.find((one) => one.name() === word || one.aliases().includes(word));

/** Returns the arguments of each `callboard` command in a script, also behind `sudo`, `docker exec` and the like. */
export function commandsIn(script: string): string[][] {
  const commands: string[][] = [[]];
  for (const token of script.replace(HERE_DOCUMENT, '$1').replaceAll('\\\n', ' ').match(SHELL_TOKEN) ?? []) {
    if (/^(#.*|\$\(|\d*[<>]+&?|[\n;|&()])$/.test(token)) commands.push([]);
    else commands.at(-1)?.push(token);
  }
  return commands.flatMap((words) => {
    const at = words.findIndex((word, index) => {
      const before = words[index - 1] ?? '--';
      if (word !== 'callboard' || words[index + 1] === 'callboard') return false;
      if (/^(--|npx|sudo|time|do|then|if|until|while|callboard|[A-Z_]+=.*)$/.test(before)) return true;
      // Elsewhere the word also names users, services and namespaces.
      return !before.startsWith('-') && subcommand(cli, words[index + 1]) !== undefined;
    });
    return at < 0 ? [] : [words.slice(at + 1)];
  });
}

/** Returns what the CLI would not understand in these arguments. Values are not checked. */
export function commandProblem(args: readonly string[]): string | null {
  const path = [cli];
  const name = (): string => path.map((one) => one.name()).join(' ');
  for (let index = 0; index < args.length && args[index] !== '--'; index++) {
    const [word, command] = [args[index] ?? '', path.at(-1) ?? cli];
    if (/^--?[a-zA-Z]/.test(word)) {
      const [flag] = word.split('=');
      const option = path.flatMap((one) => one.options).find(({ long, short }) => flag === long || flag === short);
      if (option === undefined && flag !== '--help' && flag !== '-h') return `"${name()}" has no flag ${flag}`;
      if (option?.required && flag === word) index++;
      continue;
    }
    const next = subcommand(command, word);
    if (next !== undefined) path.push(next);
    else if (command.commands.length > 0 && command.registeredArguments.length === 0)
      return `"${name()}" has no command ${word}`;
  }
  return null;
}

function checkSyntax(code: string, language: string): void {
  const script = language === 'ts' ? transform(code, { transforms: ['typescript'] }).code : code;
  // Sucrase has parsed the decorators, which Acorn does not know.
  if (language === 'ts' && /^@\w/m.test(script)) return;
  parse(script, { ecmaVersion: 'latest', sourceType: 'module', allowReturnOutsideFunction: true, allowHashBang: true });
}

function stepProblems(step: Step): string[] {
  if (step.kind === 'stop') return [];
  if (step.kind === 'run by' && !existsSync(join(root, step.test))) return [`${step.test} does not exist`];
  if (step.language === 'sh' && !(step.kind === 'run' && step.fails))
    return commandsIn(step.code).flatMap((args) => commandProblem(args) ?? []);
  try {
    if (isProgram(step.language)) checkSyntax(step.code, step.language);
    if (step.kind === 'settings')
      resolveSettings({ file: readSettingsFile('block', step.code), environment: step.environment, machine: MACHINE });
    return [];
  } catch (error) {
    return [(error as Error).message];
  }
}

/** Returns the page's problems, each with its path and line. */
export function checkPage(page: Page): string[] {
  const inSteps = page.steps.flatMap((step) => stepProblems(step).map((message) => ({ line: step.line, message })));
  return [...page.problems, ...inSteps].map(({ line, message }) => `${page.path}:${line}: ${message}`);
}
