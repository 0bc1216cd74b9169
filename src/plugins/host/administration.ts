/** Lists, adds, removes, reloads, disables and enables plugins on all nodes. */

import { basename } from 'node:path';
import type { ManageCall, OwnerChange } from '../../../actors/plugins/contract.ts';
import { oneAtATime } from '../../../runtime/platform/promises.ts';
import { CallboardError } from '../../client/errors.ts';
import type { OwnerChoice } from '../../model/components/actor-owners.ts';
import { DISABLED_PLUGINS } from '../../model/components/components.ts';
import { ADDED_PLUGINS, PLUGINS_MAX, type PluginStatus, parseOptions } from '../../model/components/plugins.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import { type Broker, faultOf } from '../broker.ts';
import { requireAccess, storeOwner } from '../owner.ts';
import type { Manifest } from '../worker-protocol.ts';
import type { AddedPlugin } from './added-plugins.ts';
import { askNodes, type ChangePlan, changeEverywhere, invalid, type Step, takeStep } from './changes.ts';
import { type PluginList, RELOADS } from './plugin-list.ts';

export class PluginAdministration {
  readonly #pluginList: PluginList;
  readonly #broker: Broker;
  /** Serializes the changes that this node coordinates. */
  readonly #inTurn = oneAtATime();

  constructor(pluginList: PluginList) {
    this.#pluginList = pluginList;
    this.#broker = pluginList.broker;
  }

  manage(call: ManageCall): Promise<Result<unknown>> {
    if (call.local)
      return this.#applyHere(call).then(ok, (error: Error) =>
        failed('INVALID_PLUGIN', `node ${this.#broker.node}: ${error.message}`),
      );
    return this.#coordinate(call).then(ok, (error) => ({ ok: false, fault: faultOf(error) }));
  }

  /** The live node with the lowest id makes all changes, one at a time. */
  async #coordinate(call: ManageCall): Promise<PluginStatus[]> {
    const broker = this.#broker;
    if (call.action === 'list') return this.#broadcast({ action: 'list', name: '' });
    const first = Math.min(...(await broker.gateway<NodeId[]>({ type: 'liveNodes' }))) as NodeId;
    if (first !== broker.node) return broker.gateway({ type: 'pluginCall', call }, first);
    return this.#inTurn(() => this.#applyEverywhere(call));
  }

  async #applyEverywhere(call: ManageCall): Promise<PluginStatus[]> {
    const { action, name } = call;
    const all = await this.#broadcast({ action: 'list', name: '' });
    if (action === 'add') return this.#add(call, all);
    const names = new Set(all.map((plugin) => plugin.name));
    if (!names.has(name))
      throw new CallboardError(
        'UNKNOWN_PLUGIN',
        `no plugin is named "${name}"; loaded: ${[...names].join(', ') || 'none'}`,
      );
    const own = all.filter((plugin) => plugin.name === name);
    if (action === 'remove') {
      if ((await this.#readAdded(name)).stored === undefined)
        throw invalid(`${name} comes from the plugins setting; disable it, or remove it there and restart the nodes`);
      return call.validateOnly ? own : this.#remove(name);
    }
    const isDisabled = own.some(({ state }) => state === 'disabled');
    if (action === 'reload' && isDisabled) throw invalid(`plugin ${name} is disabled; enable it instead`);
    const isTried = action === 'reload' || (action === 'enable' && isDisabled);
    if (!isTried) await this.#writeDisabled(name, action === 'disable');
    const statuses = await (isTried ? this.#loadAgain(call, own) : this.#broadcast({ action, name }));
    if (action !== 'disable') await this.#storeManifest(name);
    return statuses;
  }

  /** Reloads or enables a plugin. */
  #loadAgain({ action, name, ifChanged }: Step, own: readonly PluginStatus[]): Promise<PluginStatus[]> {
    return changeEverywhere(this.#broker, { name }, async ({ digest }, id) => ({
      starts: !ifChanged || own.some((status) => status.digest !== digest),
      commit: async () => {
        if (action === 'enable') await this.#writeDisabled(name, false);
        else await this.#broker.writeDocuments(RELOADS, [{ key: name, json: JSON.stringify({ id, digest }) }]);
        return 0;
      },
    }));
  }

  async #add({ file = '', options = '{}', app, adopt }: Step, all: readonly PluginStatus[]): Promise<PluginStatus[]> {
    const parsed = parseOptions(options);
    if (!parsed.ok) throw CallboardError.from(parsed.fault);
    if (adopt && app === undefined) throw invalid('adopt needs the app that takes over the actors');
    const addition = { file, options: parsed.value, app, adopt };
    const planOf = (manifest: Manifest, now: number) => this.#planAdd(addition, all, manifest, now);
    return changeEverywhere(this.#broker, { name: '', file, options, app }, planOf);
  }

  async #planAdd(
    { file, options, app, adopt }: OwnerChoice & { readonly file: string; readonly options: object },
    all: readonly PluginStatus[],
    manifest: Manifest,
    now: number,
  ): Promise<ChangePlan> {
    const { name } = manifest;
    const configured = all.find((plugin) => plugin.name === name && !plugin.added);
    if (configured) throw invalid(`the plugins setting of node ${configured.node} already has a plugin named ${name}`);
    const others = new Set(all.map((plugin) => plugin.name).filter((other) => other !== name));
    if (others.size >= PLUGINS_MAX) throw invalid(`cannot add ${name}: the limit is ${PLUGINS_MAX} plugins`);
    const { stored, version: ifVersion } = await this.#readAdded(name);
    if (stored && stored.file !== basename(file))
      throw invalid(`${stored.file} was already added under the name ${name}; remove it first`);
    const owner = await this.#chooseOwner(manifest, { app: app ?? stored?.app, adopt });
    if (!stored) await this.#writeDisabled(name, false);
    const added: AddedPlugin = {
      ...{ file: basename(file), manifest, app: owner.after },
      ...this.#pluginList.options.seal(name, options),
      ...{ addedAt: stored?.addedAt ?? now, changedAt: now },
    };
    const write = { key: name, json: JSON.stringify(added), ifVersion };
    return {
      starts: !all.some((plugin) => plugin.name === name && plugin.state === 'disabled'),
      commit: async () => {
        await storeOwner(this.#broker, name, owner);
        return (await this.#broker.writeDocuments(ADDED_PLUGINS, [write])).version;
      },
    };
  }

  /** @throws unless the app's rights cover the topics that the actors declare. */
  async #chooseOwner({ name: plugin, declaration }: Manifest, choice: OwnerChoice): Promise<OwnerChange> {
    const owner = await this.#broker.gateway<OwnerChange>({ type: 'chooseOwner', plugin, ...choice });
    const app = owner.after;
    if (app === undefined) return owner;
    if (declaration?.kind !== 'actors')
      throw invalid(`the topics plugin.${plugin}.* belong to the keyed actors of app ${app}; delete them first`);
    const topics = declaration.reads.map((pattern) => pattern.replace(/\*$/, ''));
    await requireAccess(this.#broker, { actors: plugin, app, action: 'read', topics });
    await requireAccess(this.#broker, { actors: plugin, app, action: 'write', topics: [declaration.deadLetterTopic] });
    return owner;
  }

  async #remove(name: string): Promise<PluginStatus[]> {
    const { version } = await this.#broker.writeDocuments(ADDED_PLUGINS, [{ key: name, json: null }]);
    const statuses = await this.#broadcast({ action: 'remove', name, version });
    if (statuses.length === 0) await this.#writeDisabled(name, false);
    await this.#broker.writeDocuments(RELOADS, [{ key: name, json: null }]);
    return statuses;
  }

  async #storeManifest(name: string): Promise<void> {
    const { stored, version: ifVersion } = await this.#readAdded(name);
    const manifest = this.#pluginList.named(name)?.manifest;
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
  async #broadcast(step: Step): Promise<PluginStatus[]> {
    return askNodes(this.#broker, await this.#broker.gateway<NodeId[]>({ type: 'liveNodes' }), step);
  }

  async #applyHere(step: Step): Promise<unknown[]> {
    const { action, name, version = 0, change } = step;
    const pluginList = this.#pluginList;
    if (change !== undefined) return takeStep(pluginList, step, change);
    if (action === 'list' || action === 'names') {
      await pluginList.reach((await this.#broker.readDocuments(ADDED_PLUGINS, pluginList.addedVersion)).version);
      return action === 'names' ? pluginList.names : pluginList.all.map(({ status }) => status);
    }
    await pluginList.reach(version);
    const plugin = pluginList.named(name);
    if (plugin === undefined) return [];
    if (action === 'remove') await plugin.settled();
    else await plugin.setEnabled(action === 'enable');
    return [plugin.status];
  }
}
