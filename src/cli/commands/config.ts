/** `callboard config`: prints the settings that `start` would use, with the source of each value. */
import type { Command } from 'commander';
import { type CommandContext, command, print } from '../command.ts';
import { table } from '../output.ts';
import { flagsOf, withSettings } from './start.ts';

export function configCommand(context: CommandContext): Command {
  const config = command('config', 'Show the effective settings and the source of each value.', [
    'callboard config',
    'callboard config --config callboard.yaml --shards 4',
    'callboard config --json',
  ]);
  return withSettings(config, context.dependencies).action(async (_options: unknown, self: Command) => {
    const effective = await context.dependencies.settingsInForce(flagsOf(self, context.dependencies));
    const json = self.optsWithGlobals<{ json?: boolean }>().json === true;
    const values = effective.map(({ key, value, from, where }) => ({ key, value, from, where }));
    print(context, json, values, () =>
      table(effective.map(({ key, text, where }) => ({ setting: key, value: text, from: where }))),
    );
  });
}
