/** Fills the list of all commands in the CLI's page from the command tree. The rest of that page is edited in place. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command, Option } from 'commander';
import { commandTree } from '../../../src/cli/index.ts';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { testConsole, testDependencies } from '../../../test/support/console.ts';
import { root } from '../../../test/support/source.ts';
import { code, table } from './markdown.ts';

const SETTING_FLAGS = settingDescriptions.map(({ flag }) => flag);

/** Options that the page explains once. The switch `--admin` of `user add` is another option than `--admin URL`. */
const isCommon = ({ long, required }: Option): boolean =>
  long === '--timeout' || long === '--dry-run' || (long === '--admin' && required);

const flagsOf = ({ options }: Command): string[] =>
  options.flatMap((option) => (option.hidden || isCommon(option) ? [] : [option.long ?? '']));

/** A command refers to an earlier one of its family if it has all of that one's options, and they are this many. */
const SHARED_FLAGS_MIN = 6;

function optionsOf(command: Command): string {
  const flags = flagsOf(command);
  const except = (others: readonly string[]): string =>
    flags
      .filter((flag) => !others.includes(flag))
      .map(code)
      .join(' ');
  if (flags.includes('--help-all')) return `${except(SETTING_FLAGS)} and every [setting](configuration.md)`;
  const family = command.parent?.parent ? command.parent.commands : [];
  for (const earlier of family.slice(0, family.indexOf(command))) {
    const shared = flagsOf(earlier);
    if (shared.length >= SHARED_FLAGS_MIN && shared.every((flag) => flags.includes(flag)))
      return `${except(shared)} and the options of ${code(earlier.name())}`;
  }
  return except([]);
}

function rowsOf(command: Command, parents: readonly string[]): string[][] {
  const path = [...parents, command.name()];
  const operands = command.registeredArguments.map((operand) => {
    const name = operand.name().toUpperCase() + (operand.variadic ? '…' : '');
    return operand.required ? name : `[${name}]`;
  });
  const row = [code([...path, ...operands].join(' ')), command.description(), optionsOf(command)];
  const onlyGroups = command.commands.length > 0 && command.options.length === 0;
  return [...(onlyGroups ? [] : [row]), ...command.commands.flatMap((child) => rowsOf(child, path))];
}

export function fullCommandTree(): Promise<Command> {
  const { signal } = new AbortController();
  const dependencies = { ...testDependencies(), settings: settingDescriptions };
  const context = { dependencies, console: testConsole(), signal, interrupted: signal, setExitCode: () => {} };
  return commandTree(context, []);
}

export async function commandsPage(): Promise<string> {
  const rows = (await fullCommandTree()).commands.flatMap((command) => rowsOf(command, []));
  return readFileSync(join(root, 'docs/reference/cli.md'), 'utf8').replace(
    /(<!-- commands:.*?-->\n).*(<!-- \/commands -->)/s,
    (_, start: string, end: string) => `${start}\n${table(['Command', 'What it does', 'Options'], rows)}\n\n${end}`,
  );
}
