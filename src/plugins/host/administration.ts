/** Lists, reloads, disables and enables plugins on all nodes. A disabled plugin has a document under its name. */
import { setTimeout } from 'node:timers/promises';
import type { PluginCall } from '../../../actors/plugins/contract.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import type { PluginAction, PluginStatus } from '../../model/plugins.ts';
import { type Broker, faultOf, LONG_POLL_MS } from '../broker.ts';
import type { PluginSupervisor } from './supervisor.ts';

const NAMESPACE = 'disabled-plugins';
const RETRY_MS = 100;

export class PluginAdministration {
  readonly #broker: Broker;
  readonly #plugins: readonly PluginSupervisor[];

  constructor(broker: Broker, plugins: readonly PluginSupervisor[]) {
    this.#broker = broker;
    this.#plugins = plugins;
  }

  /** Starts the enabled plugins, and applies later changes, including those made while this node was cut off. */
  async follow(): Promise<void> {
    let knownVersion = -1;
    while (this.#plugins.some(({ state }) => state !== 'stopped')) {
      try {
        const { version, documents } = await this.#broker.readDocuments(NAMESPACE, knownVersion, LONG_POLL_MS);
        if (version === knownVersion) continue;
        knownVersion = version;
        for (const plugin of this.#plugins)
          void plugin.setEnabled(!documents.some(({ key }) => key === plugin.manifest.name));
      } catch {
        // The shard is restarting, or the node has not joined its cluster yet.
        await setTimeout(RETRY_MS, undefined, { ref: false });
      }
    }
  }

  manage({ action, name, local }: Extract<PluginCall, { kind: 'manage' }>): Promise<Result<PluginStatus[]>> {
    if (local)
      return this.#applyHere(action, name).then(ok, (error: Error) =>
        failed('INVALID_PLUGIN', `node ${this.#broker.node}: ${error.message}`),
      );
    return this.#applyEverywhere(action, name).catch((error) => ({ ok: false, fault: faultOf(error) }));
  }

  async #applyEverywhere(action: PluginAction, name: string): Promise<Result<PluginStatus[]>> {
    const all = await this.#broadcast('list', '');
    if (action === 'list') return ok(all);
    const names = new Set(all.map((plugin) => plugin.name));
    if (!names.has(name))
      return failed('UNKNOWN_PLUGIN', `no plugin is named "${name}"; loaded: ${[...names].join(', ') || 'none'}`);
    if (action !== 'reload')
      await this.#broker.writeDocuments(NAMESPACE, [{ key: name, json: action === 'disable' ? '{}' : null }]);
    return ok(await this.#broadcast(action, name));
  }

  async #broadcast(action: PluginAction, name: string): Promise<PluginStatus[]> {
    const request = { type: 'pluginCall', call: { kind: 'manage', action, name, local: true } } as const;
    const nodes = await this.#broker.gateway<NodeId[]>({ type: 'liveNodes' });
    return (await Promise.all(nodes.map((node) => this.#broker.gateway<PluginStatus[]>(request, node)))).flat();
  }

  async #applyHere(action: PluginAction, name: string): Promise<PluginStatus[]> {
    if (action === 'list') return this.#plugins.map(({ status }) => status);
    const plugin = this.#plugins.find(({ manifest }) => manifest.name === name);
    if (plugin === undefined) return [];
    await (action === 'reload' ? plugin.reload() : plugin.setEnabled(action === 'enable'));
    return [plugin.status];
  }
}
