/** `callboard plugin`: lists, reloads, disables and enables the plugins of all nodes. */
import type { Command } from 'commander';
import { MIB } from '../../model/limits.ts';
import { PLUGIN_ACTIONS, type PluginAction, type PluginStatus } from '../../model/plugins.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { table } from '../output.ts';

const SUMMARIES: Readonly<Record<PluginAction, string>> = {
  list: 'List the plugins of every node.',
  reload: "Load a plugin's file again. If that fails, the old code keeps running.",
  disable: 'Stop a plugin until it is enabled. Publishes to its topics are stored unchanged.',
  enable: 'Start a disabled plugin.',
};

export function pluginCommand(context: CommandContext): Command {
  const parent = command('plugin', 'List, reload, disable and enable plugins.', [
    'callboard plugin list',
    'callboard plugin reload redact',
  ]);
  for (const action of PLUGIN_ACTIONS) {
    const self = withTimeout(
      command(action, SUMMARIES[action], [`callboard plugin ${action}${action === 'list' ? '' : ' redact'}`]),
    );
    if (action !== 'list') self.argument('<name>', "the plugin's name");
    self.action(async () => {
      const plugins = await withTimedClient(self, context, (client, limits) =>
        action === 'list'
          ? client.admin().listPlugins(limits)
          : client.admin().changePlugin(self.args[0] as string, action, limits),
      );
      print(context, globalsOf(self, context).json, plugins, () => pluginsText(plugins));
    });
    parent.addCommand(self);
  }
  return parent;
}

function pluginsText(plugins: readonly PluginStatus[]): string {
  if (plugins.length === 0) return 'No plugins. Load one with "callboard start --plugins ./my-plugin.ts".';
  return table(
    plugins.map(({ name, node, state, restarts, memoryBytes, intercepts, consumes, lastError }) => ({
      name,
      node,
      state,
      restarts,
      memory: `${Math.round(memoryBytes / MIB)} MiB`,
      intercepts: intercepts.join() || '-',
      consumes: consumes.join() || '-',
      'last error': lastError || '-',
    })),
  );
}
