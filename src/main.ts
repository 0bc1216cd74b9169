/** Entry point of the `callboard` command. Injects the broker functions that the CLI is not allowed to import. */

import { cli, type Dependencies } from './cli/index.ts';
import { effectiveSettings, loadSettings } from './config.ts';
import { settingDescriptions } from './settings.ts';
import { VERSION } from './version.ts';

const dependencies: Dependencies = {
  version: VERSION,
  settings: settingDescriptions,
  settingsInForce: async ({ settings, config }) => effectiveSettings(await loadSettings(settings, process.env, config)),
  // Broker modules are imported lazily, so that client commands start quickly.
  holderOf: async (folder) => (await import('../runtime/disk/lock.ts')).lockHolder(folder),
  runChaos: async (options) => (await import('./testing/chaos/run.ts')).runChaos(options),
  recoverQuorum: async (folder, apply) => (await import('./cluster/recover-quorum.ts')).recoverQuorum(folder, apply),
  readFolderMetadata: async (folder) => (await import('./cluster/folder-metadata.ts')).readFolderMetadata(folder),
  startNode: async ({ settings, config }) => {
    const checked = (await loadSettings(settings, process.env, config)).settings;
    const { runNode } = await import('./node.ts');
    const node = await runNode(checked);
    const { keepCompiled, tuneEngine } = await import('../runtime/threads/v8-tuning.ts');
    tuneEngine();
    keepCompiled();
    return node;
  },
};

process.exitCode = await cli(process.argv.slice(2), dependencies);
