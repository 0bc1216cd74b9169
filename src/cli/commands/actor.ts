/** `callboard actor`: lists, shows, asks and changes the keyed actors of a plugin. */
import type { Command } from 'commander';
import { inexactNumberIn, tryParseJson } from '../../base/json.ts';
import type { ActorUpdate } from '../../client/actors/actors.ts';
import { changeOf } from '../../client/actors/actors.ts';
import {
  type ActorAddress,
  type ActorOutcome,
  deleteActor,
  migrateActor,
  migrateAllActors,
  NO_WAY_BACK,
  setActor,
  skipMessage,
} from '../../client/actors/operations.ts';
import { CALL, REPLY_REPEATED } from '../../model/components/actor-requests.ts';
import type { ActorSnapshot } from '../../model/components/keyed-actors.ts';
import { MIB } from '../../model/limits.ts';
import { countText } from '../../model/operations/impact-text.ts';
import { listText, restoreText, snapshotText } from '../actor-text.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, globalsOf, print, printResult, subcommand } from '../command.ts';
import { confirm } from '../confirm.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { printOutcome, withDryRun } from '../impact.ts';
import { parseCount, parseDelay, parseLimit } from '../parse.ts';
import { parseTime } from '../position.ts';
import { readLimitedText } from '../read-limited.ts';

/** A state has at most 256 KiB, but its file may be indented. */
const STATE_FILE_BYTES_MAX = 4 * MIB;

export function actorCommand(context: CommandContext): Command {
  const parent = command('actor', 'List, show, ask and change the keyed actors of a plugin.', [
    'callboard actor list orders --retrying',
    'callboard actor state devices boiler',
  ]);
  for (const define of [listCommand, stateCommand, askCommand, setCommand, skipCommand, deleteCommand, migrateCommand])
    parent.addCommand(withTimeout(define(context)));
  return parent;
}

const ofPlugin = (name: string, summary: string, ...examples: string[]): Command =>
  subcommand('actor', name, summary, examples).argument('<plugin>', "the plugin's name");

const ofActor = (...given: Parameters<typeof ofPlugin>): Command =>
  ofPlugin(...given).argument('<key>', "the actor's key");

const titleOf = ({ plugin, key }: ActorAddress): string => `the actor ${JSON.stringify(key)} of ${plugin}`;

function listCommand(context: CommandContext): Command {
  return ofPlugin(
    'list',
    'List actors by key. Several filters list the actors of each.',
    'orders --retrying --overdue',
    'orders --prefix A-',
  )
    .option('--prefix <text>', 'only the keys that start with this')
    .option('--retrying', 'actors that will try a failed message or alarm again')
    .option('--overdue', 'actors with an alarm that was due more than ten seconds ago')
    .option('--hot', 'the busiest actors, and those for which many messages wait')
    .option('--failed', 'actors that have given up on a message or an alarm')
    .option('--limit <count>', 'the most actors to list')
    .option('--after <key>', 'continue after this key')
    .action(async (plugin: string, { prefix, after, retrying, overdue, hot, failed, limit }, self: Command) => {
      const query = { prefix, after, retrying, overdue, hot, failed, limit: parseLimit(limit, '--limit') };
      const page = await withTimedClient(self, context, (client, limits) =>
        client.actors(plugin).list({ ...query, ...limits }),
      );
      printResult(context, self, page, () => listText(page));
      if (!page.complete) context.setExitCode(EXIT.failed);
    });
}

function stateCommand(context: CommandContext): Command {
  return ofActor('state', "Show an actor's committed state, its alarms and its failures.", 'devices boiler').action(
    async (name: string, key: string, _, self: Command) => {
      const snapshot = await withTimedClient(self, context, (client, limits) => client.actors(name).state(key, limits));
      if (snapshot === undefined)
        throw new CommandError(EXIT.refused, `${name} has no actor with the key ${JSON.stringify(key)}`);
      printResult(context, self, snapshot, () => snapshotText(snapshot));
    },
  );
}

function askCommand(context: CommandContext): Command {
  return ofActor(
    'ask',
    'Send a message to an actor, and print its reply.',
    `orders A-17 --call pay '{"amount":30}' --request-id pay-17`,
  )
    .argument('[value]', "the message's value")
    .option('--call <handler>', 'make a typed call, whose input is the value as JSON')
    .option('--request-id <id>', 'a repeat with this id is not handled again, and prints the first reply')
    .action(async (name: string, key: string, value: string | undefined, { requestId, call }, self: Command) => {
      const answer = await withTimedClient(self, context, (client, limits) =>
        client
          .actors(name)
          .ask(key, value, { ...limits, requestId, headers: call === undefined ? [] : { [CALL]: call } }),
      );
      const reply = answer.text();
      const repeated = answer.header(REPLY_REPEATED) !== undefined;
      printResult(context, self, { reply, ...(repeated && { repeated }) }, () => reply ?? '');
    });
}

interface SetOptions {
  readonly file?: string;
  readonly ifState?: string;
  readonly stateVersion?: string;
  readonly alarm?: string;
  readonly alarmName?: string;
  readonly dryRun?: boolean;
}

function setCommand(context: CommandContext): Command {
  const examples = [`orders A-17 '{"status":"paid"}' --if-state '{"status":"open"}'`, 'orders A-17 --alarm 5min'];
  return withDryRun(
    ofActor('set', "Change an actor's state or alarm, ahead of the messages that wait for it.", ...examples),
  )
    .argument('[state]', 'the new state as JSON')
    .option('--file <path>', 'read the state from this file, or from standard input with -')
    .option('--if-state <json>', "refuse the change unless the actor's state equals this")
    .option(
      '--state-version <number>',
      'the version whose shape the state has (needed if the stored state is older than the code)',
    )
    .option('--alarm <when>', 'a delay such as 5min, a time such as 2027-03-01T08:00Z, now, or none to clear the alarm')
    .option('--alarm-name <name>', 'the alarm that --alarm changes (default: the one without a name)')
    .action(async (plugin: string, key: string, state: string | undefined, options: SetOptions, self: Command) => {
      const update = await updateOf(context, state, options);
      const actor = { plugin, key };
      const outcome = await withTimedClient(self, context, (client, limits) =>
        setActor(client, actor, update, { dryRun: options.dryRun, ...limits }),
      );
      printChange(context, self, actor, outcome, ['Changed', 'change'], update);
    });
}

async function updateOf(context: CommandContext, given: string | undefined, options: SetOptions): Promise<ActorUpdate> {
  const { file, ifState, stateVersion, alarm, alarmName } = options;
  if (given !== undefined && file !== undefined) throw usage('give the state as an argument or with --file, not both');
  if (alarmName !== undefined && alarm === undefined) throw usage('--alarm-name needs --alarm');
  const state = file === undefined ? given : await readState(context, file);
  const update = {
    state: state === undefined ? undefined : parseJson(state, 'the state'),
    version: stateVersion === undefined ? undefined : parseCount(stateVersion, 1, '--state-version'),
    ifState: ifState === undefined ? undefined : parseJson(ifState, '--if-state'),
    alarm: alarm === undefined ? undefined : { name: alarmName, at: parseAlarm(alarm) },
  };
  changeOf(update);
  return update;
}

async function readState({ console }: CommandContext, file: string): Promise<string> {
  try {
    return await readLimitedText(file === '-' ? console.input : file, STATE_FILE_BYTES_MAX);
  } catch (error) {
    throw usage(`cannot read ${file === '-' ? 'standard input' : file}: ${(error as Error).message}`);
  }
}

function parseJson(text: string, what: string): unknown {
  const value = tryParseJson(text);
  if (value === undefined) throw usage(`${what} is not valid JSON`, `Text needs its own quotes, as in '"paid"'.`);
  const problem = inexactNumberIn(text);
  if (problem !== undefined) throw usage(`${what} ${problem}`);
  return value;
}

function parseAlarm(text: string): number | null {
  if (text === 'none') return null;
  if (text === 'now') return Date.now();
  const at = /^[\d.]+[a-z]+$/.test(text) ? Date.now() + parseDelay(text) : parseTime(text);
  if (at > 0) return at;
  throw usage(`--alarm must be a delay such as 5min, a time such as 2027-03-01T08:00Z, now or none; it is "${text}"`);
}

function skipCommand(context: CommandContext): Command {
  const summary = 'Make the message that an actor is retrying a dead letter, so that its later messages go on.';
  return withDryRun(ofActor('skip', summary, 'orders A-17')).action(
    async (plugin: string, key: string, { dryRun }, self: Command) => {
      const { impact, ...result } = await withTimedClient(self, context, (client, limits) =>
        skipMessage(client, { plugin, key }, { dryRun, ...limits }),
      );
      const subject = `the failing message of ${titleOf({ plugin, key })}`;
      printOutcome(context, self, { result, impact, done: `Skipped ${subject}.`, planned: `Would skip ${subject}.` });
    },
  );
}

function deleteCommand(context: CommandContext): Command {
  return withDryRun(ofActor('delete', "Delete an actor's state and alarms.", 'orders A-17'))
    .option('-y, --yes', 'do not ask for confirmation')
    .action(async (plugin: string, key: string, { yes, dryRun }, self: Command) => {
      const actor = { plugin, key };
      if (!yes && !dryRun) await confirm(context, `Delete the state and alarms of ${titleOf(actor)}?`);
      const outcome = await withTimedClient(self, context, (client, limits) =>
        deleteActor(client, actor, { dryRun, ...limits }),
      );
      printChange(context, self, actor, outcome, ['Deleted', 'delete'], 'all');
    });
}

function migrateCommand(context: CommandContext): Command {
  const summary = 'Store old states in the shape of the running code. Code with a lower version is refused afterwards.';
  return withDryRun(ofPlugin('migrate', summary, 'orders --all', 'orders A-17'))
    .argument('[key]', "the actor's key")
    .option('--all', 'every actor whose state has an old version')
    .option('-y, --yes', 'do not ask for confirmation')
    .action(async (plugin: string, key: string | undefined, { all = false, yes, dryRun }, self: Command) => {
      if (all === (key !== undefined)) throw usage('give either a key or --all');
      const subject = key === undefined ? `the old actors of ${plugin}` : titleOf({ plugin, key });
      if (!yes && !dryRun) await confirm(context, `${NO_WAY_BACK} Migrate ${subject}?`, 'nothing was migrated');
      const planned = `Would migrate ${subject}.`;
      await withTimedClient(self, context, async (client, limits) => {
        if (key !== undefined) {
          const { impact, ...result } = await migrateActor(client, { plugin, key }, { dryRun, ...limits });
          const done = result.existed ? `Migrated ${subject}.` : `Nothing was changed for ${subject}.`;
          return printOutcome(context, self, { result, impact, planned, done });
        }
        const { impact, ...result } = await migrateAllActors(client, plugin, { dryRun, ...limits });
        const { migrated, failures, complete } = result;
        const done = [
          `Migrated ${countText(migrated, 'actor')} of ${plugin}.`,
          ...failures.map((failure) => `  ${JSON.stringify(failure.key)} keeps its state: ${failure.error}`),
          ...(complete ? [] : ['  The migration has stopped early. Run it again to continue.']),
        ];
        printOutcome(context, self, { result, impact, planned, done: done.join('\n') });
        if (failures.length > 0 || !complete) context.setExitCode(EXIT.refused);
      });
    });
}

function printChange(
  context: CommandContext,
  self: Command,
  actor: ActorAddress,
  { impact, ...result }: ActorOutcome,
  [done, planned]: readonly [string, string],
  changed: ActorUpdate | 'all',
): void {
  printOutcome(context, self, {
    result,
    impact,
    done:
      changed !== 'all' || result.existed ? `${done} ${titleOf(actor)}.` : `Nothing was changed for ${titleOf(actor)}.`,
    planned: `Would ${planned} ${titleOf(actor)}.`,
  });
  if (result.previous !== undefined && !self.opts().dryRun && !globalsOf(self, context).json)
    print(context, false, null, () => restoreText(actor.plugin, result.previous as ActorSnapshot, changed));
}
