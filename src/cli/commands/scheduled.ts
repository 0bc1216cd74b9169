/** `callboard scheduled`: lists, cancels and reschedules delayed messages. */

import { Command } from 'commander';
import type { ScheduledMessage } from '../../client/index.ts';
import { HELD } from '../../model/queues/schedule.ts';
import { type CommandContext, command } from '../command.ts';
import { usage } from '../exit.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { table } from '../output.ts';
import { parseLimit } from '../parse.ts';
import { type AdminWork, adminAction, cell } from '../queues/admin-action.ts';
import { type DueOptions, parseDue, withDueOptions } from '../queues/options.ts';
import { isoTime, showContent } from '../record.ts';

export function scheduledCommand(context: CommandContext): Command {
  const listCommand = command('list', 'List the messages that are due next.', ['callboard scheduled list orders'])
    .argument('[topic]')
    .option('--limit <number>', 'list at most this many');
  const cancelCommand = command('cancel', 'Cancel a delayed message.', [
    'callboard scheduled cancel 1-0-1798018229717-5',
  ]);
  const rescheduleCommand = command('reschedule', 'Change the due time of a message, and print its new handle.', [
    'callboard scheduled reschedule 1-0-1798018229717-5 --delay 1h',
  ]);
  return new Command('scheduled')
    .description('List, cancel and reschedule delayed messages.')
    .addCommand(adminAction(context, listCommand, list))
    .addCommand(operationAction(context, cancelCommand.argument('<handle>'), cancel))
    .addCommand(adminAction(context, withDueOptions(rescheduleCommand.argument('<handle>')), reschedule));
}

const toRow = ({ handle, deliverAt, topic, partition, key, value }: ScheduledMessage) => ({
  handle,
  due: deliverAt === HELD ? 'held' : isoTime(deliverAt),
  topic,
  partition,
  key: cell(key),
  value: cell(value),
});

function list(topic: string | undefined, options: { limit?: string }): AdminWork {
  const limit = parseLimit(options.limit);
  return async ({ scheduled }, limits) => {
    const listed = await scheduled.list({ topic, limit, ...limits });
    const total = (await scheduled.count({ topic, ...limits })).reduce((sum, { messages }) => sum + messages, 0);
    const more = total > (limit ?? total) ? `Showing ${listed.length} of ${total}; raise --limit for more.` : '';
    return [listed.map(showContent), table(listed.map(toRow)) || 'No messages are scheduled.', more];
  };
}

const cancel =
  (handle: string): OperationWork =>
  async (client, run) => {
    await client.admin().scheduled.cancel(handle, run);
    return { result: { cancelled: handle }, done: `Cancelled ${handle}.`, planned: `Would cancel ${handle}.` };
  };

function reschedule(handle: string, options: DueOptions): AdminWork {
  const due = parseDue(options);
  if (due === null) throw usage('the new time is missing', 'Give --delay or --at.');
  return async ({ scheduled }, limits) => {
    const moved = await scheduled.reschedule(handle, due, limits);
    return [moved, `Scheduled ${moved.handle} for ${isoTime(moved.deliverAt)}.`];
  };
}
