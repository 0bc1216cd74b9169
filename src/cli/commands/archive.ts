/** `callboard archive`: finds, downloads, restores and deletes archived messages. */

import type { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import { sumOfImpacts } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { callAdmin, withAdminUrl } from '../admin-api.ts';
import { withTimedClient } from '../client.ts';
import { type CommandContext, command, globalsOf, printResult } from '../command.ts';
import { canConfirm, confirm } from '../confirm.ts';
import { CommandError, EXIT } from '../exit.ts';
import { FINAL, printOutcome, withDryRun } from '../impact.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { counted, table } from '../output.ts';
import { parseCount, parseLimit } from '../parse.ts';
import { parseInstant } from '../position.ts';
import { plain } from '../record.ts';

interface Archived {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly valueEncoding?: 'base64';
  readonly consumedBy: readonly string[];
}

type Found = { items: Archived[]; cursor: string | null };
type Restored = { restored: number; cursor: string | null; impact: Impact };

const PAGE_MESSAGES = 500;
const EXCERPT_CHARS = 48;

const withFilter = (target: Command): Command =>
  withAdminUrl(target)
    .argument('<topic>')
    .option('-k, --key <key>', 'the record key, or a word of the keys header')
    .option('--id <id>', 'the message-id header')
    .option('--from <time>', 'earliest timestamp: a time such as 2026-11-21T08:00Z, or an age such as 30d')
    .option('--to <time>', 'latest timestamp')
    .option('--partition <number>', 'only this partition')
    .option('--offset <number>', 'only this offset');

const timeOf = (text: string): number | undefined => parseInstant(text, Date.now(), '30d');

function filterOf({ key, id, from, to, partition, offset }: Record<string, string | undefined>) {
  return {
    key,
    messageId: id,
    from: from && timeOf(from),
    to: to && timeOf(to),
    partition: partition && parseCount(partition, 0, 'partition'),
    offset: offset && parseCount(offset, 0, 'offset'),
  };
}

const pathOf = ({ args: [topic = ''] }: Command, action: string): string =>
  `/archives/${encodeURIComponent(topic)}/${action}`;

async function search(self: Command, context: CommandContext, filter: object, count: number): Promise<Archived[]> {
  const found: Archived[] = [];
  let cursor: string | null | undefined;
  while (cursor !== null && found.length < count) {
    const limit = Math.min(PAGE_MESSAGES, count - found.length);
    const page: Found = await callAdmin(self, context, 'GET', pathOf(self, 'messages'), { ...filter, cursor, limit });
    found.push(...page.items);
    cursor = page.cursor;
  }
  return found;
}

const excerpt = (text: string | null): string =>
  text === null
    ? '-'
    : `${text.slice(0, EXCERPT_CHARS).replace(/\p{Cc}/gu, ' ')}${text.length > EXCERPT_CHARS ? '…' : ''}`;

function find(context: CommandContext): Command {
  const self = withFilter(
    command('find', 'Find archived messages, and the groups that consumed them.', [
      'callboard archive find orders --key A-17 --from 30d',
    ]),
  );
  return self.option('--count <n>', 'most messages to show').action(async () => {
    const count = parseLimit(self.opts().count, 'count') ?? Infinity;
    const found = await search(self, context, filterOf(self.opts()), count);
    const rows = found.map(({ partition, offset, timestamp, key, value, consumedBy }) => ({
      partition,
      offset,
      time: new Date(timestamp).toJSON() ?? String(timestamp),
      key: excerpt(key),
      value: excerpt(value),
      'consumed by': consumedBy.join() || '-',
    }));
    printResult(context, self, found, () => table(rows) || 'No archived message matches.');
    if (found.length === count)
      context.console.errors.write(`Stopped after ${count}, so more messages may match. Raise --count to see them.\n`);
  });
}

function get(context: CommandContext): Command {
  const self = withAdminUrl(
    command('get', "Write an archived message's value to standard output.", [
      'callboard archive get orders 0 1200 > order.bin',
    ]),
  );
  return self
    .arguments('<topic> <partition> <offset>')
    .action(async (topic: string, partition: string, offset: string) => {
      // A topic that was deleted and created again has several archives, of which the newest comes last.
      const message = (await search(self, context, filterOf({ partition, offset }), PAGE_MESSAGES)).at(-1);
      if (message === undefined)
        throw new CommandError(
          EXIT.failed,
          `the archive of ${topic} has no offset ${offset} in partition ${partition}`,
        );
      const { output } = context.console;
      const value = Buffer.from(message.value ?? '', message.valueEncoding);
      if (globalsOf(self, context).json) output.write(`${printable(JSON.stringify(message))}\n`);
      else output.write(output.isTTY ? `${plain(value)}\n` : value);
    });
}

function restore(context: CommandContext): Command {
  const self = withFilter(
    command('restore', 'Publish archived messages again.', [
      'callboard archive restore orders --from 30d --to 29d --into orders-replay',
    ]),
  );
  return withDryRun(self)
    .requiredOption('--into <topic>', 'the destination, which may be the same topic')
    .action(async (topic: string) => {
      const { into, dryRun } = self.opts();
      const filter = filterOf(self.opts());
      // The copies are archived too, and must not be restored in turn.
      if (into === topic) filter.to = Math.min(Number(filter.to ?? Date.now()), Date.now());
      let [restored, impact] = [0, NO_IMPACT];
      for (let cursor: string | null | undefined; cursor !== null; ) {
        const body: object = { ...filter, into, dryRun, cursor, limit: PAGE_MESSAGES };
        const page = await callAdmin<Restored>(self, context, 'POST', pathOf(self, 'restore'), body);
        restored += page.restored;
        impact = sumOfImpacts([impact, page.impact]);
        cursor = page.cursor;
      }
      const what = `${counted(restored, 'message')} into ${into}.`;
      printOutcome(context, self, {
        result: { restored },
        done: `Restored ${what}`,
        planned: `Would restore ${what}`,
        impact,
      });
    });
}

function remove(context: CommandContext): Command {
  const self = command('delete', 'Delete the archive of a topic, also of a deleted one.', [
    'callboard archive delete orders --dry-run',
  ])
    .argument('<topic>')
    .option(...FINAL)
    .option('--yes', 'skip the confirmation prompt');
  return operationAction(context, self, async (name: string, { yes, dryRun }: { yes?: true; dryRun?: true }) => {
    if (!yes && !dryRun && canConfirm(context)) {
      const impact = await withTimedClient(self, context, (client, limits) =>
        client.admin().deleteArchive(name, { ...limits, dryRun: true }),
      );
      await confirm(context, `${impactLines(impact).join('\n')}\nDelete the archive of ${name}?`);
    }
    const work: OperationWork = async (client, run) => {
      await client.admin().deleteArchive(name, run);
      const what = `the archive of ${name}.`;
      return { result: { name }, done: `Deleted ${what}`, planned: `Would delete ${what}` };
    };
    return [work];
  });
}

export function archiveCommand(context: CommandContext): Command {
  return command('archive', 'Find, download, restore and delete archived messages.', [
    'callboard archive find orders --key A-17 --from 30d',
  ])
    .addCommand(find(context))
    .addCommand(get(context))
    .addCommand(restore(context))
    .addCommand(remove(context));
}
