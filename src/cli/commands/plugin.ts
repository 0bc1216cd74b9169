/** `callboard plugin`: lists, adds, removes, reloads, disables and enables the plugins of all nodes. */

import type { Command } from 'commander';
import { jsonErrorLine } from '../../base/json-file.ts';
import { printable } from '../../base/printable.ts';
import { PLUGIN_ACTIONS, type PluginAction, type PluginStatus, parseOptions } from '../../model/components/plugins.ts';
import { MIB } from '../../model/limits.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { usage } from '../exit.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { sinceText, table } from '../output.ts';
import { readLimitedText, SMALL_FILE_BYTES_MAX } from '../read-limited.ts';
import { newPluginCommand, testPluginCommand } from './plugin-authoring.ts';

/** The summary and an example's arguments. */
const HELP: Readonly<Record<PluginAction, readonly [string, string]>> = {
  list: ['List the plugins of every node.', ''],
  reload: ["Load a plugin's files again. If that fails on any node, all nodes keep the old code.", ' redact'],
  disable: ['Stop a plugin until it is enabled. Publishes to its topics are stored unchanged.', ' redact'],
  enable: ['Start a disabled plugin.', ' redact'],
  add: [
    "Start a module from every node's plugin.folder, or give an added plugin new options.",
    ` device-stats.ts --options '{"topic":"readings"}'`,
  ],
  remove: ['Stop and forget an added plugin. Its offsets, state and dead letters stay.', ' redact'],
};

export function pluginCommand(context: CommandContext): Command {
  const parent = command('plugin', 'Write, test, list, add, remove, reload, disable and enable plugins.', [
    'callboard plugin new visits',
    'callboard plugin list',
    'callboard plugin reload redact',
  ]);
  for (const action of PLUGIN_ACTIONS) {
    const [summary, example] = HELP[action];
    const self = command(action, summary, [`callboard plugin ${action}${example}`]);
    if (action === 'add')
      self
        .argument('<file>', 'the name of a .ts or .js file in plugin.folder')
        .option('--options <json>', 'a JSON object, or @FILE for a local file that has one', '{}')
        .option('--app <name>', 'the app whose rights and limits its keyed actors get (default: their present one)')
        .option('--adopt', 'let the app take over the topics that the actors already have');
    else if (action !== 'list') self.argument('<name>', "the plugin's name");
    if (action === 'remove') {
      parent.addCommand(operationAction(context, self, remove));
      continue;
    }
    withTimeout(self).action(async () => {
      const [subject = ''] = self.args;
      const { options: given, app, adopt } = self.opts();
      const options = action === 'add' ? await readOptions(given) : {};
      const plugins = await withTimedClient(self, context, (client, limits) => {
        if (action === 'list') return client.admin().listPlugins(limits);
        if (action === 'add') return client.admin().addPlugin(subject, options, { ...limits, app, adopt });
        return client.admin().changePlugin(subject, action, limits);
      });
      printResult(context, self, plugins, () => pluginsText(plugins));
    });
    parent.addCommand(self);
  }
  return parent.addCommand(newPluginCommand(context)).addCommand(testPluginCommand(context));
}

const remove =
  (name: string): OperationWork =>
  async (client, run) => {
    const plugins = await client.admin().changePlugin(name, 'remove', run);
    const done = plugins.length === 0 ? `Removed ${name}.` : pluginsText(plugins);
    return { result: { name }, ...(!run.dryRun && { json: plugins }), done, planned: `Would remove ${name}.` };
  };

async function readOptions(given: string): Promise<object> {
  const json = given.startsWith('@')
    ? await readLimitedText(given.slice(1), SMALL_FILE_BYTES_MAX).catch((error: Error) => {
        throw usage(`cannot read --options ${given}: ${error.message}`);
      })
    : given;
  const options = parseOptions(json);
  const line = jsonErrorLine(json);
  if (!options.ok) throw usage(`--${options.fault.message}${line ? `; line ${line} is not valid JSON` : ''}`);
  return options.value;
}

function pluginsText(plugins: readonly PluginStatus[]): string {
  if (plugins.length === 0) return 'No plugins. Load one with "callboard start --plugins ./my-plugin.ts".';
  const stalls = plugins.flatMap(({ name, node, stalled = [], stalledSince }) =>
    stalled
      .map((text) => `${name} on node ${node} is stalled at ${printable(text)}`)
      .concat(stalledSince === undefined ? [] : `${name} on node ${node} has been stalled${sinceText(stalledSince)}`),
  );
  const waits = plugins.flatMap(({ name, node, waiting }) =>
    waiting === undefined ? [] : `${name} on node ${node} is waiting: ${waiting}`,
  );
  const hasActors = plugins.some(({ version }) => version !== undefined);
  const hasApps = plugins.some(({ app }) => app !== undefined);
  const rows = table(
    plugins.map(({ name, app, node, state, restarts, intercepts, consumes, ...plugin }) => ({
      name,
      ...(hasApps && { app: app ?? '-' }),
      node,
      state,
      restarts,
      memory: `${Math.round(plugin.memoryBytes / MIB)} MiB`,
      intercepts: intercepts.join() || '-',
      consumes: consumes.join() || '-',
      partitions: consumes.length > 0 ? plugin.partitions : '-',
      ...(hasActors && { version: plugin.version ?? '-' }),
      digest: plugin.digest ?? '-',
      'last error': plugin.lastError || '-',
    })),
  );
  const loaded = plugins.filter(({ digest, state }) => digest !== undefined && state !== 'disabled');
  const mismatches = loaded
    .filter((one) => loaded.some(({ name, digest }) => name === one.name && digest !== one.digest))
    .filter((one) => !plugins.some(({ name, waiting }) => name === one.name && waiting !== undefined))
    .map(({ name }) => `The nodes have different code for ${name}. Give them the same files, and reload it.`);
  return [rows, ...stalls, ...waits, ...new Set(mismatches)].join('\n');
}
