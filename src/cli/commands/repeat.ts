/** `callboard repeat`: creates, replaces, lists and removes repeating messages. */

import { Command } from 'commander';
import type { RepeatingMessage, RepeatOptions } from '../../client/index.ts';
import { showTime } from '../../model/units.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, collect, command } from '../command.ts';
import { usage } from '../exit.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { table } from '../output.ts';
import { parseCount, parseDelay, parsePair } from '../parse.ts';
import { type AdminWork, adminAction, cell } from '../queues/admin-action.ts';
import { isoTime, showContent } from '../record.ts';

interface SetOptions {
  readonly cron?: string;
  readonly timeZone?: string;
  readonly every?: string;
  readonly catchUp?: string;
  readonly key?: string;
  readonly header: readonly string[];
  readonly partition?: string;
}

export function repeatCommand(context: CommandContext): Command {
  const listCommand = command('list', 'List the repeating messages.', ['callboard repeat list reports']);
  const removeCommand = command('remove', 'Stop a repeating message.', ['callboard repeat remove reports daily']);
  return new Command('repeat')
    .description('Send a message at every tick of a cron expression or an interval.')
    .addCommand(setCommand(context))
    .addCommand(adminAction(context, listCommand.argument('[topic]'), list))
    .addCommand(operationAction(context, removeCommand.argument('<topic>').argument('<name>'), remove));
}

function setCommand(context: CommandContext): Command {
  const self = command('set', 'Create a repeating message, or replace the one of that name.', [
    'callboard repeat set reports daily "build it" --cron "0 9 * * MON-FRI" --time-zone Europe/Berlin',
    'callboard repeat set checks ping "{}" --every 30s',
  ])
    .argument('<topic>')
    .argument('<name>', 'identifies the repeating message within the topic')
    .argument('<message>')
    .option('--cron <expression>', 'five fields, or six with seconds first')
    .option('--time-zone <name>', 'time zone of --cron (default: UTC)')
    .option('--every <duration>', 'interval, such as 30s or 1h')
    .option('--catch-up <duration>', 'after an outage, ticks older than this become one message (default: 1h)')
    .option('-k, --key <text>', 'message key')
    .option('-H, --header <name=value>', 'add a header (repeatable)', collect, [])
    .option('-p, --partition <number>', 'send to this partition regardless of the key');
  return clientAction(context, self, (topic: string, name: string, value: string, options: SetOptions) => {
    const timing = { ...timingOf(options), name };
    const message = {
      topic,
      key: options.key,
      value,
      headers: options.header.map((pair) => parsePair(pair, 'header')),
      ...(options.partition !== undefined && { partition: parseCount(options.partition, 0, 'partition') }),
    };
    return async (client, limits) => {
      const set = await client.schedule(message, { ...timing, ...limits });
      return [set, `${name} repeats on ${topic}, next at ${isoTime(set.nextAt)}.`];
    };
  });
}

function timingOf({ cron, timeZone, every, catchUp }: SetOptions): RepeatOptions {
  const catchUpMs = catchUp === undefined ? undefined : parseDelay(catchUp);
  if (cron !== undefined && every === undefined) return { cron, timeZone, catchUpMs };
  if (every !== undefined && cron === undefined && timeZone === undefined)
    return { everyMs: parseDelay(every), catchUpMs };
  throw usage('give either --cron, with an optional --time-zone, or --every');
}

const toRow = ({ topic, name, cron, timeZone = 'UTC', everyMs = 0, nextAt, ticks, value }: RepeatingMessage) => ({
  topic,
  name,
  timing: cron === undefined ? `every ${showTime(everyMs)}` : `${cron} (${timeZone})`,
  next: isoTime(nextAt),
  ticks,
  value: cell(value),
});

const list =
  (topic: string | undefined): AdminWork =>
  async ({ repeats }, limits) => {
    const listed = await repeats.list({ topic, ...limits });
    const refusals = listed.map((one) =>
      one.refusal ? `\n${one.name} on ${one.topic} is not sent: ${one.refusal}` : '',
    );
    return [listed.map(showContent), table(listed.map(toRow)) + refusals.join('') || 'No messages repeat.'];
  };

const remove =
  (topic: string, name: string): OperationWork =>
  async (client, run) => {
    await client.admin().repeats.remove(topic, name, run);
    const what = `${name} from ${topic}.`;
    return { result: { topic, removed: name }, done: `Removed ${what}`, planned: `Would remove ${what}` };
  };
