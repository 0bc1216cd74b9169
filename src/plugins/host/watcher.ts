/**
 * Reloads a plugin when one of its files has changed, for `plugin.watch`. It compares contents, which also works for
 * files that are replaced by a rename, links, network file systems and imports that do not exist yet.
 */
import { readFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import type { Logger } from '../../../runtime/ports.ts';
import type { PluginAdministration } from './administration.ts';
import type { PluginList } from './plugin-list.ts';
import type { PluginSupervisor } from './supervisor.ts';

const POLL_MS = 250;

/** Describes how the files differ from what the last load has read. Empty if they do not. */
async function changesOf({ filesRead }: PluginSupervisor): Promise<string> {
  let changes = '';
  for (const [url, known] of filesRead) {
    const content = await readFile(new URL(url), 'latin1').catch(() => null);
    if (content !== known) changes += `${url} ${content}\n`;
  }
  return changes;
}

export async function watchPlugins(
  pluginList: PluginList,
  administration: PluginAdministration,
  log: Logger,
): Promise<void> {
  const seen = new WeakMap<PluginSupervisor, string>();
  const refused = new WeakMap<PluginSupervisor, string>();
  while (!pluginList.isStopped) {
    for (const plugin of pluginList.all.filter(({ state }) => state === 'running' || state === 'restarting')) {
      const [before, changes] = [seen.get(plugin), await changesOf(plugin)];
      seen.set(plugin, changes);
      if (changes !== before) refused.delete(plugin);
      // Two reads must agree, so that a file is not loaded half-written.
      if (changes === '' || changes !== before || changes === refused.get(plugin)) continue;
      const { name } = plugin.manifest;
      const result = await administration.manage({ kind: 'manage', action: 'reload', name, ifChanged: true });
      if (result.ok) log.info({ plugin: name, digest: plugin.manifest.digest }, 'reloaded a changed plugin');
      else {
        log.error({ plugin: name, reason: result.fault.message }, 'cannot reload a changed plugin');
        if (!result.fault.retryable) refused.set(plugin, changes);
      }
    }
    await setTimeout(POLL_MS, undefined, { ref: false });
  }
}
