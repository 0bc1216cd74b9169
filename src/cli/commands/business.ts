/** `callboard business`: moves a business id between clusters. `--server` names the directory cluster. */

import type { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import { BusinessId } from '../../client/business/business-id.ts';
import { keyOf } from '../../client/business/directory.ts';
import { abortable } from '../../client/wait.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { CONNECT_MS_MAX, withClient } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { credentialsOf } from '../credentials.ts';
import { indented } from '../dependents.ts';
import { printOutcome, withDryRun } from '../impact.ts';
import { table } from '../output.ts';
import { parseServers } from '../parse.ts';

const MOVE_EXAMPLE = 'callboard business move orders --to east-1:7625,east-2:7625';

export function businessCommand(context: CommandContext): Command {
  const move = command('move', 'Create a business id, or move it to another cluster.', [MOVE_EXAMPLE])
    .requiredOption('--to <host:port>', 'comma-separated node addresses, as clients reach them')
    .option('--topic <name>', 'the topic on that cluster (default: the id)');
  const retire = command('retire', 'Stop consuming the former locations of a business id.', [
    'callboard business retire orders',
  ]).option('--force', 'also if they are unreachable or have unconsumed messages');
  const describe = command('describe', 'Show the locations of a business id.', ['callboard business describe orders']);
  return command('business', 'Move a stream between clusters while its clients keep running.', [MOVE_EXAMPLE])
    .addCommand(
      withAction(context, move, (id) =>
        id.move({ server: parseServers(move.opts().to).join(), topic: move.opts().topic }).then(() => undefined),
      ),
    )
    .addCommand(withAction(context, withDryRun(retire), (id) => retireFormer(id, retire.opts())))
    .addCommand(withAction(context, describe, async () => undefined));
}

/** Without `force`, a retirement drops nothing, because it is refused if messages are left. */
async function retireFormer(id: BusinessId, { force = false, dryRun = false }): Promise<Impact | undefined> {
  const impact = force || dryRun ? await id.retire({ force, dryRun: true }) : undefined;
  if (!dryRun) await id.retire({ force });
  return impact;
}

/** Applies the change, then prints the locations. */
function withAction(
  context: CommandContext,
  self: Command,
  change: (id: BusinessId) => Promise<Impact | undefined>,
): Command {
  return self.argument('<id>', 'the business id').action(async (name: string) => {
    const [impact, locations] = await withClient(self, context, CONNECT_MS_MAX, (client) => {
      const id = new BusinessId(client, name, {
        connectOptions: () => ({
          ...credentialsOf(self, context.console),
          connectTimeoutMs: CONNECT_MS_MAX,
          signal: context.signal,
        }),
      });
      return abortable(
        change(id).then(async (impact) => [impact, await id.locations()] as const),
        context.signal,
      );
    });
    const rows = locations.map((location, index) => ({ ...location, state: index === 0 ? 'current' : 'former' }));
    if (impact !== undefined && self.opts().dryRun) {
      const former = rows.slice(1);
      const planned = `Would retire ${former.map(keyOf).map(printable).join(', ') || 'no location'}.`;
      printOutcome(context, self, { result: { locations: former }, done: '', planned, impact });
      return;
    }
    const json = rows.map((row) => ({ ...row, ...(impact && { impact }) }));
    const report = impact === undefined ? '' : `\n\nRetired the former locations.${indented(impactLines(impact))}`;
    printResult(context, self, json, () => table(rows) + report);
  });
}
