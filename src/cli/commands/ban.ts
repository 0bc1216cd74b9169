/** `callboard ban`: keeps addresses or users out, permanently or for a time. */

import { type Command, Option } from 'commander';
import type { Ban } from '../../model/access/access.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { watchStoppedObjects } from '../delegations.ts';
import { usage } from '../exit.ts';
import { operationAction } from '../operation-action.ts';
import { table } from '../output.ts';
import { parseDelay } from '../parse.ts';

const targetCommand = (name: string, summary: string): Command =>
  command(name, summary, [`callboard ban ${name} 192.0.2.0/24`, `callboard ban ${name} billing --type user`])
    .argument('<name>', 'an IP address, a CIDR range or a user name')
    .addOption(new Option('--type <type>', 'what the name stands for').choices(['address', 'user']).default('address'));

function banOf(self: Command): Ban {
  const { type, for: duration } = self.opts<{ type: Ban['type']; for?: string }>();
  if (duration !== undefined && parseDelay(duration) === 0)
    throw usage('--for must be longer than 0', 'Use "callboard ban remove" to lift a ban.');
  return {
    type,
    name: self.args[0] ?? '',
    ...(duration === undefined ? {} : { until: Date.now() + parseDelay(duration) }),
  };
}

export function banCommand(context: CommandContext): Command {
  const timed = targetCommand('add', 'Ban an address or a user, including open connections.').option(
    '--for <duration>',
    'end the ban after this time',
  );
  const add = clientAction(context, timed, () => {
    const ban = banOf(timed);
    return async (client, limits) => {
      const stoppedObjects = await watchStoppedObjects(client.access(), limits);
      await client.access().ban(ban, limits);
      return [ban, `Banned ${ban.name}.${await stoppedObjects()}`];
    };
  });
  const lifting = targetCommand('remove', 'Lift a ban.');
  const remove = operationAction(context, lifting, () => async (client, run) => {
    const ban = banOf(lifting);
    const what = `the ban on ${ban.name}.`;
    await client.access().unban(ban, run);
    return { result: ban, done: `Lifted ${what}`, planned: `Would lift ${what}` };
  });
  const listing = command('list', 'List the bans.', ['callboard ban list']);
  const list = clientAction(context, listing, () => async (client, limits) => {
    const bans = await client.access().bans(limits);
    const rows = bans.map(({ type, name, until }) => ({
      type,
      name,
      until: new Date(until ?? Number.NaN).toJSON() ?? 'permanent',
    }));
    return [bans, table(rows) || 'No bans.'];
  });
  return command('ban', 'Ban addresses or users.', ['callboard ban add 192.0.2.0/24 --for 1h'])
    .addCommand(add)
    .addCommand(remove)
    .addCommand(list);
}
