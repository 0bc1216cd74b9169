/** `callboard audit`: prints the newest entries of the cluster's audit logs. */
import type { Command } from 'commander';
import type { Client } from '../../client/client.ts';
import type { CallOptions } from '../../client/network/call.ts';
import type { AuditEntry, AuditSearch } from '../../requests/calls/access.ts';
import { callAdmin, withAdminUrl } from '../admin-api.ts';
import { withTimedClient } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { CommandError } from '../exit.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';

type Listing = Partial<Omit<AuditSearch, 'entries'>> & { readonly entries: readonly AuditEntry[] };
type AuditPage = Omit<AuditSearch, 'entries'> & { readonly items: readonly AuditEntry[]; readonly total: number };

export function auditCommand(context: CommandContext): Command {
  const self = command('audit', 'Show the administrative changes made through any node.', [
    'callboard audit --count 20',
    'callboard audit --search user:alice',
  ]);
  const warn = (text: string): void => void context.console.errors.write(`callboard: ${text}\n`);

  /** Works with a node of 0.6.0 too. The result has only one node's entries if the admin API cannot be used. */
  async function read(limit: number): Promise<Listing> {
    const { own, node, nodes } = await withTimedClient(self, context, async (client, limits) => ({
      own: await client.call({ call: 'auditLog', limit }, limits),
      ...(await client.call({ call: 'describeCluster' }, limits)),
    }));
    try {
      if (nodes.length <= 1) return { ...own, entries: own.entries.map((entry) => ({ ...entry, node })) };
      const all = await callAdmin<AuditPage>(self, context, 'GET', '/audit', { limit });
      return { ...all, entries: all.items.toReversed(), more: all.more || all.total > all.items.length };
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      warn(`these are the entries of one node only: ${error.message}`);
      return own;
    }
  }

  self
    .option('--count <n>', 'number of entries, up to 1000', '100')
    .option('--search <text>', 'search the whole log for entries that contain this text, in any case');
  return withAdminUrl(self).action(async () => {
    const { count, search } = self.opts();
    const limit = parseCount(count, 1, 'count');
    const find = (client: Client, limits: CallOptions) => client.access().searchAuditLog(search, limit, limits);
    const { entries, more, missing = [] } = await (search ? withTimedClient(self, context, find) : read(limit));
    for (const { node, reason } of missing) warn(`the entries of node ${node} are missing (${reason})`);
    if (more) warn(`the list is cut after the newest ${entries.length} entries`);
    const rows = entries.map(({ error = 'ok', details = '', action, ...entry }) => ({
      ...entry,
      operation: action === undefined ? entry.operation : `${entry.operation} (${action})`,
      result: error,
      details,
    }));
    const none = search ? 'No entries match.' : 'No entries. The log is kept with auth.enabled or audit.enabled.';
    printResult(context, self, entries, () => (rows.length === 0 ? none : table(rows)));
  });
}
