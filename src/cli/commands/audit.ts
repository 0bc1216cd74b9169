/** `callboard audit`: prints the newest entries of a node's audit log. */
import type { Command } from 'commander';
import { accessAction } from '../access-action.ts';
import { type CommandContext, command } from '../command.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';

export function auditCommand(context: CommandContext): Command {
  const target = command('audit', 'Show the administrative changes made through a node.', [
    'callboard audit --count 20',
  ]);
  return accessAction(context, target.option('--count <n>', 'number of entries, up to 1000', '100'), (self) => {
    const count = parseCount(self.opts().count, 1, 'count');
    return async (access, limits) => {
      const entries = await access.auditLog(count, limits);
      const rows = entries.map(({ error = 'ok', details = '', ...entry }) => ({ ...entry, result: error, details }));
      return [
        entries,
        rows.length === 0 ? 'No entries. The log is kept with auth.enabled or audit.enabled.' : table(rows),
      ];
    };
  });
}
