/** Entry point of the `callboard` command. Injects the broker functions that the CLI is not allowed to import. */

import { repairJsonParse } from '../runtime/json-parse.ts';
import type { StartFlags } from './cli/dependencies.ts';
import { cli, type Dependencies } from './cli/index.ts';
import { ConfigError, effectiveSettings, loadSettings, type Resolved } from './settings/config.ts';
import { settingDescriptions } from './settings/settings.ts';
import { VERSION } from './version.ts';

async function checkedSettings({ settings, config }: StartFlags, isStart = false): Promise<Resolved> {
  const resolved = await loadSettings(settings, process.env, config);
  if (resolved.settings.connectors === '') return resolved;
  const { preventsStart, readConnectors } = await import('./connectors/host/definitions.ts');
  const { problems } = await readConnectors(resolved.settings, resolved.connectorFile);
  if (isStart ? preventsStart(problems, resolved.settings) : problems.length > 0) throw new ConfigError(problems);
  return resolved;
}

const dependencies: Dependencies = {
  version: VERSION,
  settings: settingDescriptions,
  settingsInForce: async (flags) => effectiveSettings(await checkedSettings(flags)),
  // Broker modules are imported lazily, so that client commands start quickly.
  holderOf: async (folder) => (await import('../runtime/disk/lock.ts')).lockHolder(folder),
  runChaos: async (options) => (await import('./testing/chaos/run.ts')).runChaos(options),
  recoverQuorum: async (folder, apply) =>
    (await import('./node/cluster/recover-quorum.ts')).recoverQuorum(folder, apply),
  readFolderMetadata: async (folder) => (await import('./node/cluster/folder-metadata.ts')).readFolderMetadata(folder),
  startNode: async (flags) => {
    const { settings, connectorFile } = await checkedSettings(flags, true);
    const { runNode } = await import('./node.ts');
    const node = await runNode(settings, { connectorFile });
    const { keepCompiled, tuneEngine } = await import('../runtime/threads/v8-tuning.ts');
    tuneEngine(settings.memory);
    keepCompiled();
    return node;
  },
};

repairJsonParse();
process.exitCode = await cli(process.argv.slice(2), dependencies);
