/** `callboard actor`: shows a keyed actor's state and alarm, and sends to it. */
import type { Command } from 'commander';
import type { ActorSnapshot } from '../../model/keyed-actors.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT } from '../exit.ts';

export function actorCommand(context: CommandContext): Command {
  const parent = command('actor', "Show a keyed actor's state and alarm, or send it a message.", [
    'callboard actor state devices boiler',
  ]);
  const add = (name: string, summary: string, example: string): Command => {
    const self = withTimeout(command(name, summary, [`callboard actor ${name} ${example}`]));
    parent.addCommand(self);
    return self.argument('<plugin>', "the plugin's name").argument('<key>', "the actor's key");
  };
  add('state', "Show an actor's committed state and its alarm.", 'devices boiler').action(
    async (name: string, key: string, _, self: Command) => {
      const snapshot = await withTimedClient(self, context, (client, limits) => client.actors(name).state(key, limits));
      if (snapshot === undefined)
        throw new CommandError(EXIT.refused, `${name} has no actor with the key ${JSON.stringify(key)}`);
      print(context, globalsOf(self, context).json, snapshot, () => snapshotText(snapshot));
    },
  );
  add('ask', 'Send a message to an actor, and print its reply.', `orders A-17 '{"type":"pay"}'`)
    .argument('[value]', "the message's value")
    .action(async (name: string, key: string, value: string | undefined, _, self: Command) => {
      const reply = (
        await withTimedClient(self, context, (client, limits) => client.actors(name).ask(key, value, limits))
      ).text();
      print(context, globalsOf(self, context).json, { reply }, () => reply ?? '');
    });
  return parent;
}

function snapshotText({ state, version, alarmAt, retry }: ActorSnapshot): string {
  return [
    `state:   ${JSON.stringify(state)}`,
    `alarm:   ${alarmAt === null ? 'none' : new Date(alarmAt).toISOString()}`,
    `version: ${version}`,
    ...(retry ? [`retry:   ${retry.waiting} waiting, after attempt ${retry.attempts} failed: ${retry.error}`] : []),
  ].join('\n');
}
