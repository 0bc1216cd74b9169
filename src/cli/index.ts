/**
 * CLI entry point: builds the command tree, runs one command, and converts the outcome to an exit code and error
 * message. Commands reach a node only through the client; node startup is injected.
 */

import { setImmediate as turn } from 'node:timers/promises';
import { Command, CommanderError, type Option } from 'commander';
import { printable, printableLines } from '../base/printable.ts';
import { CallboardError } from '../client/errors.ts';
import type { CommandContext } from './command.ts';
import { withCredentialOptions } from './credentials.ts';
import type { Console, Dependencies } from './dependencies.ts';
import { CommandError, EXIT, EXIT_HELP, toFailure } from './exit.ts';
import { fullName, manualHelp, manualOfFailure } from './manual.ts';
import { DEFAULT_SERVER } from './parse.ts';
import { processConsole } from './process.ts';
import { optionsOf } from './profiles.ts';

export type {
  Console,
  Dependencies,
  EffectiveSetting as SettingInForce,
  RunningNode,
  StartFlags,
} from './dependencies.ts';

/** Runs the command in `argv` (without the executable and script paths) and returns its exit code. */
export async function cli(
  argv: readonly string[],
  dependencies: Dependencies,
  console: Console = processConsole,
): Promise<number> {
  const interrupt = new AbortController();
  const ending = new AbortController();
  const state = { exitCode: EXIT.ok as number, readerGone: false };
  const context: CommandContext = {
    dependencies,
    console,
    signal: AbortSignal.any([ending.signal, interrupt.signal]),
    interrupted: interrupt.signal,
    setExitCode: (code) => {
      state.exitCode = code;
    },
  };
  // A closed pipe (`sub | head`) ends the command successfully. Other write errors, such as a full disk, fail it.
  const onError = (error: NodeJS.ErrnoException): void => {
    const readerGone = error.code === 'EPIPE' || error.code === 'ERR_STREAM_DESTROYED';
    state.readerGone ||= readerGone;
    ending.abort(
      readerGone ? error : new CommandError(EXIT.failed, `the output could not be written: ${error.message}`),
    );
  };
  const unwritten = (): CommandError | null =>
    ending.signal.reason instanceof CommandError ? ending.signal.reason : null;
  // These listeners are never removed, because a write can fail after the command has returned.
  console.output.on('error', onError);
  // A broken standard error must not stop the command.
  console.errors.on('error', () => {});
  const forget = console.onInterrupt(() => {
    if (interrupt.signal.aborted) console.exit(EXIT.interrupted);
    interrupt.abort();
  });
  let root: Command | undefined;
  let invoked: Command | undefined;
  try {
    root = await commandTree(context, argv);
    root.hook('preAction', (_root, command) => {
      invoked = command;
    });
    await root.parseAsync(argv, { from: 'user' });
    // When output is redirected to a file, a failure of the last write is only emitted on the next turn.
    await turn();
    const failure = unwritten();
    return failure === null ? state.exitCode : report(failure, argv, console, root, invoked);
  } catch (error) {
    return state.readerGone ? EXIT.ok : report(unwritten() ?? error, argv, console, root, invoked);
  } finally {
    forget();
  }
}

/** Builds the commands that `argv` needs, which are all if it is empty. */
export async function commandTree(context: CommandContext, argv: readonly string[]): Promise<Command> {
  const { console, dependencies } = context;
  const root = new Command('callboard')
    .description('An actor-model message broker: start a node, publish, subscribe and administer.')
    .version(dependencies.version)
    .option(
      '--server <host:port>',
      `comma-separated node addresses (default: CALLBOARD_SERVER, else ${DEFAULT_SERVER})`,
    )
    .option('--profile <name>', 'a saved connection (default: CALLBOARD_PROFILE, else the current one)')
    .option('--json', 'print JSON, one value per line')
    .helpCommand(false)
    .addHelpText('after', `\n${EXAMPLES}\n\n${EXIT_HELP}`);
  withCredentialOptions(root);
  for (const load of wanted(root, argv)) root.addCommand((await load())(context));
  for (const command of everyCommand(root)) {
    const alias = ALIASES.get(command.name());
    if (alias !== undefined && !command.aliases().includes(alias)) command.alias(alias);
    command
      .configureHelp({ showGlobalOptions: command.name() !== 'start', optionDescription: describeOption })
      .configureOutput({
        writeOut: (text) => void console.output.write(text),
        writeErr: (text) => void console.errors.write(text),
        outputError: (text, write) => write(text.replace(/^error: /, 'callboard: ')),
      })
      .addHelpText('after', () => manualHelp(command))
      .showHelpAfterError(`See "${fullName(command)} --help".`)
      .exitOverride();
  }
  return root;
}

/** The names that other brokers' tools use. */
const ALIASES = new Map([
  ['list', 'ls'],
  ['pub', 'produce'],
  ['sub', 'consume'],
]);

const EXAMPLES = `Quick start:
  $ callboard start
  $ callboard pub orders "first message"
  $ seq 100000 | callboard pub orders
  $ callboard sub orders --from beginning --count 10
  $ callboard topic describe orders`;

type Load = () => Promise<(context: CommandContext) => Command>;
/** Commands in help order. They load lazily so that `start` does not pay for importing the client. */
const commands: Readonly<Record<string, Load>> = {
  start: async () => (await import('./commands/start.ts')).startCommand,
  pub: async () => (await import('./commands/pub.ts')).pubCommand,
  sub: async () => (await import('./commands/sub.ts')).subCommand,
  find: async () => (await import('./commands/find.ts')).findCommand,
  trace: async () => (await import('./commands/trace.ts')).traceCommand,
  topic: async () => (await import('./commands/topic.ts')).topicCommand,
  group: async () => (await import('./commands/group.ts')).groupCommand,
  queue: async () => (await import('./commands/queue.ts')).queueCommand,
  dlq: async () => (await import('./commands/dlq.ts')).dlqCommand,
  scheduled: async () => (await import('./commands/scheduled.ts')).scheduledCommand,
  repeat: async () => (await import('./commands/repeat.ts')).repeatCommand,
  undo: async () => (await import('./commands/undo.ts')).undoCommand,
  mqtt: async () => (await import('./commands/mqtt.ts')).mqttCommand,
  cluster: async () => (await import('./commands/cluster.ts')).clusterCommand,
  node: async () => (await import('./commands/node.ts')).nodeCommand,
  partition: async () => (await import('./commands/partition.ts')).partitionCommand,
  business: async () => (await import('./commands/business.ts')).businessCommand,
  archive: async () => (await import('./commands/archive.ts')).archiveCommand,
  backup: async () => (await import('./commands/backup.ts')).backupCommand,
  connector: async () => (await import('./commands/connector.ts')).connectorCommand,
  mirror: async () => (await import('./commands/mirror.ts')).mirrorCommand,
  plugin: async () => (await import('./commands/plugin.ts')).pluginCommand,
  actor: async () => (await import('./commands/actor.ts')).actorCommand,
  app: async () => (await import('./commands/app.ts')).appCommand,
  user: async () => (await import('./commands/user.ts')).userCommand,
  acl: async () => (await import('./commands/acl.ts')).aclCommand,
  ban: async () => (await import('./commands/ban.ts')).banCommand,
  audit: async () => (await import('./commands/audit.ts')).auditCommand,
  export: async () => (await import('./commands/apply.ts')).exportCommand,
  apply: async () => (await import('./commands/apply.ts')).applyCommand,
  import: async () => (await import('./commands/import.ts')).importCommand,
  log: async () => (await import('./commands/log.ts')).logCommand,
  bench: async () => (await import('./commands/bench.ts')).benchCommand,
  chaos: async () => (await import('./commands/chaos.ts')).chaosCommand,
  status: async () => (await import('./commands/status.ts')).statusCommand,
  health: async () => (await import('./commands/health.ts')).healthCommand,
  config: async () => (await import('./commands/config.ts')).configCommand,
  profile: async () => (await import('./commands/profile.ts')).profileCommand,
  completion: async () => (await import('./commands/completion.ts')).completionCommand,
};

/** Selects the command named after the global options, or all commands if none is named (as in `--help`) or it needs them. */
function wanted(root: Command, [first = '', ...rest]: readonly string[]): readonly Load[] {
  const option = root.options.find(({ long, short }) => first === long || first === short);
  if (option !== undefined) return option.long === '--version' ? [] : wanted(root, rest.slice(option.required ? 1 : 0));
  const name = [...ALIASES].find(([, alias]) => alias === first)?.[0] ?? first;
  const named = name !== 'completion' && Object.hasOwn(commands, name) ? commands[name] : undefined;
  return named === undefined ? Object.values(commands) : [named];
}

/** Shows choices and defaults unquoted; commander would format them as JSON. */
function describeOption({ description, argChoices, defaultValue }: Option): string {
  const choices = argChoices === undefined ? [] : [argChoices.join(', ')];
  const byDefault = typeof defaultValue === 'string' ? [`default: ${defaultValue}`] : [];
  const more = [...choices, ...byDefault].join('; ');
  return more === '' ? description : `${description} (${more})`;
}

function everyCommand(command: Command): Command[] {
  return [command, ...command.commands.flatMap(everyCommand)];
}

/** Prints the error and returns the exit code. */
function report(error: unknown, argv: readonly string[], console: Console, root?: Command, invoked?: Command): number {
  // Commander has already printed its message. It also throws for --help and --version, with code 0.
  if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
  // A client has been created by then, so the profile is readable.
  const given = error instanceof CallboardError && root ? optionsOf(root, console.environment).server : undefined;
  const server = (given ?? console.environment.CALLBOARD_SERVER) || DEFAULT_SERVER;
  const failure = toFailure(error, server);
  const { exitCode, code, message, hint } = failure;
  const manual = invoked && manualOfFailure(error, failure, invoked);
  // A node's message can quote the text of other clients, and never has several lines of its own.
  const shown = error instanceof CallboardError ? printable(message) : message;
  const text = argv.includes('--json')
    ? JSON.stringify({ error: { code, message, hint, manual } })
    : [`callboard: ${shown}`, hint, manual && `Manual: ${manual}`].filter((line) => line !== undefined).join('\n');
  console.errors.write(`${printableLines(text)}\n`);
  return exitCode;
}
