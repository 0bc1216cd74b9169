/** Lists, adds, removes, reloads, disables and enables plugins on all nodes. */

import { basename } from 'node:path';
import type { ManageCall } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import {
  ADDED_PLUGINS,
  PLUGIN_CONSUMERS,
  PLUGINS_MAX,
  type PluginStatus,
  parseOptions,
  pluginOfGroup,
} from '../../model/plugins.ts';
import { type Broker, faultOf } from '../broker.ts';
import type { Manifest } from '../worker-protocol.ts';
import type { AddedPlugin } from './added-plugins.ts';
import type { HostServices } from './instance.ts';
import { DISABLED_PLUGINS, type Roster } from './roster.ts';
import { loadInstance } from './supervisor.ts';

type Step = Omit<ManageCall, 'kind' | 'local'>;

const CHECK_RETRY_MS = 10_000;

const invalid = (message: string): CallboardError => new CallboardError('INVALID_PLUGIN', message);

export class PluginAdministration {
  readonly #roster: Roster;
  readonly #services: HostServices;
  readonly #broker: Broker;
  /** This node's plugins when the registrations were last checked. */
  #checkedNames: string | undefined;
  #checkAt = 0;

  constructor(roster: Roster, services: HostServices) {
    this.#roster = roster;
    this.#services = services;
    this.#broker = roster.broker;
  }

  manage(call: ManageCall): Promise<Result<unknown>> {
    if (call.local)
      return this.#applyHere(call).then(ok, (error: Error) =>
        failed('INVALID_PLUGIN', `node ${this.#broker.node}: ${error.message}`),
      );
    return this.#applyEverywhere(call).then(ok, (error) => ({ ok: false, fault: faultOf(error) }));
  }

  /**
   * Deletes the registrations of consumers that no node has any more. Called every second, and acts when this node's
   * plugins have changed. A node that is down may have the plugin, so all must answer.
   */
  async unregisterRemoved(): Promise<void> {
    const { names } = this.#roster;
    if (names.join() === this.#checkedNames || performance.now() < this.#checkAt) return;
    this.#checkAt = Number.POSITIVE_INFINITY;
    try {
      const { documents } = await this.#broker.readDocuments(PLUGIN_CONSUMERS);
      const absent = documents.filter(({ key }) => !names.includes(pluginOfGroup(key)));
      const all = absent.length === 0 ? [] : await this.#broadcast<string>({ action: 'names', name: '' }, 'allNodes');
      for (const { key, version: ifVersion } of absent)
        if (!all.includes(pluginOfGroup(key)))
          await this.#broker.writeDocuments(PLUGIN_CONSUMERS, [{ key, json: null, ifVersion }]);
      this.#checkedNames = names.join();
      this.#checkAt = 0;
    } catch (error) {
      this.#services.logger.debug({ error: String(error) }, 'cannot unregister the removed plugins');
      this.#checkAt = performance.now() + CHECK_RETRY_MS;
    }
  }

  async #applyEverywhere(call: ManageCall): Promise<PluginStatus[]> {
    const { action, name } = call;
    const all = await this.#broadcast({ action: 'list', name: '' });
    if (action === 'list') return all;
    if (action === 'add') return this.#add(call, all);
    const names = new Set(all.map((plugin) => plugin.name));
    if (!names.has(name))
      throw new CallboardError(
        'UNKNOWN_PLUGIN',
        `no plugin is named "${name}"; loaded: ${[...names].join(', ') || 'none'}`,
      );
    if (action === 'remove') return this.#remove(name);
    if (action !== 'reload') await this.#writeDisabled(name, action === 'disable');
    const statuses = await this.#broadcast({ action, name });
    if (action === 'reload') await this.#storeManifest(name);
    return statuses;
  }

  /** Stores nothing unless every live node can load the file with these options. */
  async #add({ file = '', options = '{}' }: Step, all: readonly PluginStatus[]): Promise<PluginStatus[]> {
    const parsed = parseOptions(options);
    if (!parsed.ok) throw CallboardError.from(parsed.fault);
    const manifests = await this.#broadcast<Manifest>({ action: 'check', name: '', file, options });
    const names = [...new Set(manifests.map(({ name }) => name))];
    if (names.length > 1) throw invalid(`${file} differs between the nodes: it is named ${names.join(' and ')}`);
    const manifest = manifests[0] as Manifest;
    const { name } = manifest;
    const configured = all.find((plugin) => plugin.name === name && !plugin.added);
    if (configured) throw invalid(`the plugins setting of node ${configured.node} already has a plugin named ${name}`);
    const others = new Set(all.map((plugin) => plugin.name).filter((other) => other !== name));
    if (others.size >= PLUGINS_MAX) throw invalid(`cannot add ${name}: the limit is ${PLUGINS_MAX} plugins`);
    const { stored, version: ifVersion } = await this.#readAdded(name);
    if (stored && stored.file !== basename(file))
      throw invalid(`${stored.file} was already added under the name ${name}; remove it first`);
    if (!stored) await this.#writeDisabled(name, false);
    const now = brokerNow();
    const added: AddedPlugin = {
      ...{ file: basename(file), manifest },
      ...(await this.#roster.options.seal(name, parsed.value)),
      ...{ addedAt: stored?.addedAt ?? now, changedAt: now },
    };
    const { version } = await this.#broker.writeDocuments(ADDED_PLUGINS, [
      { key: name, json: JSON.stringify(added), ifVersion },
    ]);
    const statuses = await this.#broadcast({ action: 'add', name, version });
    const broken = statuses.find(({ state, stalled }) => state === 'restarting' && !stalled?.length);
    if (broken) throw invalid(`${name} was added, but keeps restarting on node ${broken.node}: ${broken.lastError}`);
    return statuses;
  }

  async #remove(name: string): Promise<PluginStatus[]> {
    if ((await this.#readAdded(name)).stored === undefined)
      throw invalid(`${name} comes from the plugins setting; disable it, or remove it there and restart the nodes`);
    const { version } = await this.#broker.writeDocuments(ADDED_PLUGINS, [{ key: name, json: null }]);
    const statuses = await this.#broadcast({ action: 'remove', name, version });
    if (statuses.length === 0) await this.#writeDisabled(name, false);
    return statuses;
  }

  async #storeManifest(name: string): Promise<void> {
    const { stored, version: ifVersion } = await this.#readAdded(name);
    const manifest = this.#roster.named(name)?.manifest;
    if (stored && manifest)
      await this.#broker.writeDocuments(ADDED_PLUGINS, [
        { key: name, json: JSON.stringify({ ...stored, manifest }), ifVersion },
      ]);
  }

  async #readAdded(name: string): Promise<{ stored: AddedPlugin | undefined; version: number }> {
    const document = (await this.#broker.readDocuments(ADDED_PLUGINS)).documents.find(({ key }) => key === name);
    return { stored: document && JSON.parse(document.json), version: document?.version ?? 0 };
  }

  #writeDisabled(name: string, isDisabled: boolean): Promise<unknown> {
    return this.#broker.writeDocuments(DISABLED_PLUGINS, [{ key: name, json: isDisabled ? '{}' : null }]);
  }

  /** @throws with the errors of all nodes that fail. */
  async #broadcast<T = PluginStatus>(step: Step, to: 'liveNodes' | 'allNodes' = 'liveNodes'): Promise<T[]> {
    const request = { type: 'pluginCall', call: { kind: 'manage', ...step, local: true } } as const;
    const nodes = await this.#broker.gateway<NodeId[]>({ type: to });
    const results = await Promise.allSettled(nodes.map((node) => this.#broker.gateway<T[]>(request, node)));
    const faults = results.flatMap((result) => (result.status === 'rejected' ? faultOf(result.reason) : []));
    if (faults[0])
      throw CallboardError.from({ ...faults[0], message: faults.map(({ message }) => message).join('; ') });
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  }

  async #applyHere({ action, name, file = '', options = '{}', version = 0 }: Step): Promise<unknown[]> {
    const roster = this.#roster;
    if (action === 'check') {
      const [instance, manifest] = await loadInstance(roster.sourceOf(file, JSON.parse(options), true), this.#services);
      instance.kill('it was only checked');
      return [manifest];
    }
    if (action === 'list' || action === 'names') {
      await roster.reach((await this.#broker.readDocuments(ADDED_PLUGINS, roster.addedVersion)).version);
      return action === 'names' ? roster.names : roster.all.map(({ status }) => status);
    }
    await roster.reach(version);
    const plugin = roster.named(name);
    if (plugin === undefined) return [];
    if (action === 'reload') await plugin.reload();
    else if (action === 'add' || action === 'remove') await plugin.settled();
    else await plugin.setEnabled(action === 'enable');
    return [plugin.status];
  }
}
