/** `callboard undo`: lists, takes back and forgets deletions, purges, resets and shortened retentions. */

import { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import { minuteText, progressText } from '../../model/operations/impact-text.ts';
import { showBytes, showTime } from '../../model/units.ts';
import type { GivenUpUndo, Undoable } from '../../requests/calls/undo.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { type Row, table } from '../output.ts';

export function undoCommand(context: CommandContext): Command {
  const apply = command('apply', 'Take an action back.', [
    'callboard undo apply 7f3a90c1 --dry-run',
    'callboard undo apply 7f3a90c1',
  ]);
  const forget = command('forget', 'Make an action final, and free its space now.', ['callboard undo forget 7f3a90c1']);
  return new Command('undo')
    .description('Take back a deletion, a purge, a reset or a shortened retention.')
    .addCommand(list(context))
    .addCommand(operationAction(context, apply.argument('<id>'), changing('apply', 'Took back', 'Would take back')))
    .addCommand(
      operationAction(context, forget.argument('<id>'), changing('forget', 'Made final', 'Would make final')),
    );
}

function list(context: CommandContext): Command {
  const self = command('list', 'List what can be undone, newest first, and what was given up.', [
    'callboard undo list',
  ]);
  return withTimeout(self).action(async () => {
    const {
      entries,
      keepMs,
      givenUp = [],
    } = await withTimedClient(self, context, (client, limits) => client.call({ call: 'undo', action: 'list' }, limits));
    if (globalsOf(self, context).json) for (const entry of entries) print(context, true, entry, String);
    else {
      const kept = entries.length > 0 ? table(entries.map(rowOf)) : emptyText(keepMs);
      const lost = givenUp.length > 0 ? `\n\nGiven up early, and now final:\n${table(givenUp.map(lossOf))}` : '';
      print(context, false, null, () => kept + lost);
    }
  });
}

const emptyText = (keepMs: number): string =>
  keepMs > 0
    ? `There is nothing that you can undo. An action is kept for ${showTime(keepMs)}.`
    : 'Undo is off, so every action is final. Set undo.keepMs to switch it on.';

const rowOf = ({ id, action, subject, user, messages, bytes, at, until, isApplying, progress }: Undoable): Row => ({
  id,
  action,
  subject,
  user: user ?? '',
  'kept messages': messages,
  'kept bytes': showBytes(bytes),
  at: minuteText(at),
  until: `${isApplying ? 'being undone' : minuteText(until)}${progress ? ` (${progressText(progress)})` : ''}`,
});

const lossOf = ({ id, action, subject, user = '', messages, at, reason }: GivenUpUndo): Row => ({
  ...{ id, action, subject, user, messages },
  at: minuteText(at),
  because: reason,
});

const changing =
  (action: 'apply' | 'forget', done: string, planned: string) =>
  (id: string): OperationWork =>
  async (client, run) => {
    const { entry } = await client.admin().undo[action](id.trim().toLowerCase(), run);
    const what = `"${entry.action} ${printable(entry.subject)}" of ${minuteText(entry.at)}.`;
    return { result: entry, done: `${done} ${what}`, planned: `${planned} ${what}` };
  };
