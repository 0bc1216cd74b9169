/** `callboard audit`: prints the newest entries of the cluster's audit logs. */
import type { Command } from 'commander';
import type { AuditEntry } from '../../requests/calls/access.ts';
import { callAdmin, withAdminUrl } from '../admin-api.ts';
import { withTimedClient } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { CommandError } from '../exit.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';

interface ClusterAudit {
  readonly items: readonly AuditEntry[];
  readonly missing: readonly { readonly node: number; readonly reason: string }[];
}

export function auditCommand(context: CommandContext): Command {
  const self = command('audit', 'Show the administrative changes made through any node.', [
    'callboard audit --count 20',
  ]);
  const warn = (text: string): void => void context.console.errors.write(`callboard: ${text}\n`);

  /** The native protocol gives only one node's entries. They are also the result if the admin API cannot be used. */
  async function read(limit: number): Promise<readonly AuditEntry[]> {
    const [entries, { node, nodes }] = await withTimedClient(
      self,
      context,
      async (client, limits) =>
        [
          await client.access().auditLog(limit, limits),
          await client.call({ call: 'describeCluster' }, limits),
        ] as const,
    );
    try {
      if (nodes.length <= 1) return entries.map((entry) => ({ ...entry, node }));
      const { items, missing } = await callAdmin<ClusterAudit>(self, context, 'GET', '/audit', { limit });
      for (const { node, reason } of missing) warn(`the entries of node ${node} are missing (${reason})`);
      return items.toReversed();
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      warn(`these are the entries of one node only: ${error.message}`);
      return entries;
    }
  }

  return withAdminUrl(self.option('--count <n>', 'number of entries, up to 1000', '100')).action(async () => {
    const entries = await read(parseCount(self.opts().count, 1, 'count'));
    const rows = entries.map(({ error = 'ok', details = '', ...entry }) => ({ ...entry, result: error, details }));
    printResult(context, self, entries, () =>
      rows.length === 0 ? 'No entries. The log is kept with auth.enabled or audit.enabled.' : table(rows),
    );
  });
}
