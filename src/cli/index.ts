/**
 * The command line: puts the commands together, runs one, and turns however it ends into an exit code and a text that
 * says what happened and what to do. Reaches nodes by the client alone; what starts a node is handed in.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { Command, CommanderError, type Option } from 'commander';
import type { Surroundings } from './command.ts';
import type { Console, Dependencies } from './dependencies.ts';
import { CommandError, EXIT, EXIT_HELP, endingOf } from './exit.ts';
import { DEFAULT_SERVER } from './parse.ts';
import { processConsole } from './process.ts';

export type {
  Console,
  Dependencies as Doors,
  RunningNode,
  SettingInForce,
  SettingText,
  StartFlags,
} from './dependencies.ts';

/** Runs the command in `argv` (without node and script) and answers its exit code. */
export async function cli(
  argv: readonly string[],
  doors: Dependencies,
  console: Console = processConsole,
): Promise<number> {
  const interrupt = new AbortController();
  const ending = new AbortController();
  const state = { exitCode: EXIT.ok as number, readerGone: false };
  const around: Surroundings = {
    doors,
    console,
    signal: AbortSignal.any([ending.signal, interrupt.signal]),
    interrupted: interrupt.signal,
    ends: (code) => {
      state.exitCode = code;
    },
  };
  // `sub | head` closes the pipe: that ends the command and is no failure; a full disk is one
  const onError = (error: NodeJS.ErrnoException): void => {
    const readerGone = error.code === 'EPIPE' || error.code === 'ERR_STREAM_DESTROYED';
    state.readerGone ||= readerGone;
    ending.abort(
      readerGone ? error : new CommandError(EXIT.failed, `the output could not be written: ${error.message}`),
    );
  };
  const unwritten = (): CommandError | null =>
    ending.signal.reason instanceof CommandError ? ending.signal.reason : null;
  // they stay: what is written now may fail after the command has ended
  console.output.on('error', onError);
  // nobody hears of the trouble, but the work goes on
  console.errors.on('error', () => {});
  const forget = console.onInterrupt(() => {
    if (interrupt.signal.aborted) console.exit(EXIT.interrupted);
    interrupt.abort();
  });
  try {
    await (await program(around, argv)).parseAsync(argv, { from: 'user' });
    // a file tells only then that it did not take the last of it
    await turn();
    const failure = unwritten();
    return failure === null ? state.exitCode : report(failure, argv, console);
  } catch (error) {
    return state.readerGone ? EXIT.ok : report(unwritten() ?? error, argv, console);
  } finally {
    forget();
  }
}

async function program(around: Surroundings, argv: readonly string[]): Promise<Command> {
  const { console, doors } = around;
  const root = new Command('callboard')
    .description('A message broker made of actors: start a node, write to it, read from it, look after it.')
    .version(doors.version)
    .option(
      '--server <host:port>',
      `node to talk to, several with commas (default: CALLBOARD_SERVER, else ${DEFAULT_SERVER})`,
    )
    .option('--json', 'output for programs: JSON, one value a line')
    .helpCommand(false)
    .addHelpText('after', `\n${EXAMPLES}\n\n${EXIT_HELP}`);
  for (const load of wanted(argv)) root.addCommand((await load())(around));
  for (const command of everyCommand(root)) {
    command
      .configureHelp({ showGlobalOptions: true, optionDescription: describeOption })
      .configureOutput({
        writeOut: (text) => void console.output.write(text),
        writeErr: (text) => void console.errors.write(text),
        outputError: (text, write) => write(text.replace(/^error: /, 'callboard: ')),
      })
      .showHelpAfterError(`See "${fullName(command)} --help".`)
      .exitOverride();
  }
  return root;
}

const EXAMPLES = `A minute with it:
  $ callboard start
  $ callboard pub orders "first message"
  $ seq 100000 | callboard pub orders
  $ callboard sub orders --from beginning --count 10
  $ callboard topic describe orders`;

type Load = () => Promise<(around: Surroundings) => Command>;
/** In the order of the help. Each is loaded when it is wanted: a node starts faster without the client. */
const commands: Readonly<Record<string, Load>> = {
  start: async () => (await import('./commands/start.ts')).startCommand,
  pub: async () => (await import('./commands/pub.ts')).pubCommand,
  sub: async () => (await import('./commands/sub.ts')).subCommand,
  topic: async () => (await import('./commands/topic.ts')).topicCommand,
  group: async () => (await import('./commands/group.ts')).groupCommand,
  log: async () => (await import('./commands/log.ts')).logCommand,
  status: async () => (await import('./commands/status.ts')).statusCommand,
  config: async () => (await import('./commands/config.ts')).configCommand,
};

/** The command that the first word names; all of them where something else comes first, such as `--help`. */
function wanted([first = '']: readonly string[]): readonly Load[] {
  const named = Object.hasOwn(commands, first) ? commands[first] : undefined;
  return named === undefined ? Object.values(commands) : [named];
}

/** As it is typed: `callboard topic create`. */
function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}

/** Choices and default as a person would type them; commander shows them as JSON. */
function describeOption({ description, argChoices, defaultValue }: Option): string {
  const choices = argChoices === undefined ? [] : [argChoices.join(', ')];
  const byDefault = typeof defaultValue === 'string' ? [`default: ${defaultValue}`] : [];
  const more = [...choices, ...byDefault].join('; ');
  return more === '' ? description : `${description} (${more})`;
}

function everyCommand(command: Command): Command[] {
  return [command, ...command.commands.flatMap(everyCommand)];
}

/** Prints what went wrong and answers the exit code. */
function report(error: unknown, argv: readonly string[], console: Console): number {
  // commander has printed its text already; help and version end with 0
  if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
  const at = argv.findIndex((word) => /^--server(=|$)/.test(word));
  const given = argv[at] === '--server' ? argv[at + 1] : argv[at]?.slice('--server='.length);
  const server = (given ?? console.environment.CALLBOARD_SERVER) || DEFAULT_SERVER;
  const { exitCode, code, message, hint } = endingOf(error, server);
  if (argv.includes('--json')) console.errors.write(`${JSON.stringify({ error: { code, message, hint } })}\n`);
  else console.errors.write(`callboard: ${message}\n${hint === undefined ? '' : `${hint}\n`}`);
  return exitCode;
}
