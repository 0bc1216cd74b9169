/** The context, global options and output helpers that all commands share. */
import { Command } from 'commander';
import { printableLines } from '../base/printable.ts';
import type { Console, Dependencies } from './dependencies.ts';
import { filesCitedIn } from './manual.ts';
import { DEFAULT_SERVER, parseServers } from './parse.ts';
import { optionsOf } from './profiles.ts';

export interface CommandContext {
  readonly dependencies: Dependencies;
  readonly console: Console;
  /** Aborted by the first Ctrl-C or SIGTERM, or when standard output is closed or fails. */
  readonly signal: AbortSignal;
  /** Aborted only by the first Ctrl-C or SIGTERM. A second signal exits the process immediately. */
  readonly interrupted: AbortSignal;
  /** Sets the exit code to use if the command does not throw. */
  setExitCode(code: number): void;
}

export interface GlobalOptions {
  readonly server: string;
  readonly servers: string[];
  readonly json: boolean;
}

export function globalsOf(command: Command, { console }: CommandContext): GlobalOptions {
  const given = optionsOf(command, console.environment);
  const server = given.server ?? (console.environment.CALLBOARD_SERVER || DEFAULT_SERVER);
  return { server, servers: parseServers(server), json: given.json === true };
}

/**
 * Prints `value` as one line of JSON if `json` is set, otherwise prints `text()`. If that text cites the manual, standard
 * error says where the page is, but only on a terminal, because a script may take any output there for a failure.
 */
export function print({ console }: CommandContext, json: boolean, value: unknown, text: () => string): void {
  const shown = json ? JSON.stringify(value) : text();
  if (shown !== '') console.output.write(`${printableLines(shown)}\n`);
  if (!json && console.errors.isTTY) for (const file of filesCitedIn(shown)) console.errors.write(`Manual: ${file}\n`);
}

/** Like {@link print}, in the format that the command's `--json` selects. */
export const printResult = (context: CommandContext, self: Command, value: unknown, text: () => string): void =>
  print(context, globalsOf(self, context).json, value, text);

/** Commander argument parser for repeatable options. */
export const collect = (value: string, before: readonly string[]): readonly string[] => [...before, value];

/** Creates a command whose help ends with examples. */
export function command(name: string, summary: string, examples: readonly string[]): Command {
  const text = examples.map((example) => `  $ ${example}`).join('\n');
  return new Command(name).description(summary).addHelpText('after', `\nExamples:\n${text}`);
}

/** Like {@link command}, with examples that give only the words after `callboard PARENT NAME`. */
export function subcommand(parent: string, name: string, summary: string, examples: readonly string[]): Command {
  const lines = examples.map((words) => `callboard ${parent} ${name} ${words}`.trim());
  return command(name, summary, lines);
}
