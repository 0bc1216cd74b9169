/** `callboard business`: moves a business id between clusters. `--server` names the directory cluster. */
import type { Command } from 'commander';
import { BusinessId } from '../../client/business/business-id.ts';
import { abortable } from '../../client/wait.ts';
import { withClient } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { credentialsOf } from '../credentials.ts';
import { table } from '../output.ts';
import { parseServers } from '../parse.ts';

const CONNECT_MS = 5_000;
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
        id.move({ server: parseServers(move.opts().to).join(), topic: move.opts().topic }),
      ),
    )
    .addCommand(withAction(context, retire, (id) => id.retire(retire.opts())))
    .addCommand(withAction(context, describe, async () => undefined));
}

/** Applies the change, then prints the locations. */
function withAction(context: CommandContext, self: Command, change: (id: BusinessId) => Promise<void>): Command {
  return self.argument('<id>', 'the business id').action(async (name: string) => {
    const locations = await withClient(self, context, CONNECT_MS, (client) => {
      const id = new BusinessId(client, name, {
        connectOptions: () => ({
          ...credentialsOf(self, context.console),
          connectTimeoutMs: CONNECT_MS,
          signal: context.signal,
        }),
      });
      return abortable(
        change(id).then(() => id.locations()),
        context.signal,
      );
    });
    const rows = locations.map((location, index) => ({ ...location, state: index === 0 ? 'current' : 'former' }));
    print(context, globalsOf(self, context).json, rows, () => table(rows));
  });
}
