/** Fills the list of all commands in the CLI's page from the command tree. The rest of that page is edited in place. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { commandTree } from '../../../src/cli/index.ts';
import { settingDescriptions } from '../../../src/settings.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { root } from '../../support/source.ts';
import { code, table } from './markdown.ts';

const SETTING_FLAGS = new Set(settingDescriptions.map(({ flag }) => flag));

function optionsOf({ options }: Command): string {
  const flags = options.flatMap(({ long = '', hidden }) => (hidden || long === '--timeout' ? [] : [long]));
  if (!flags.includes('--help-all')) return flags.map(code).join(' ');
  const own = flags.filter((flag) => !SETTING_FLAGS.has(flag));
  return `${own.map(code).join(' ')} and every [setting](configuration.md)`;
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

export async function commandsPage(): Promise<string> {
  const { signal } = new AbortController();
  const dependencies = { ...testDependencies(), settings: settingDescriptions };
  const context = { dependencies, console: testConsole(), signal, interrupted: signal, setExitCode: () => {} };
  const rows = (await commandTree(context, [])).commands.flatMap((command) => rowsOf(command, []));
  return readFileSync(join(root, 'docs/reference/cli.md'), 'utf8').replace(
    /(<!-- commands:.*?-->\n).*(<!-- \/commands -->)/s,
    (_, start: string, end: string) => `${start}\n${table(['Command', 'What it does', 'Options'], rows)}\n\n${end}`,
  );
}
