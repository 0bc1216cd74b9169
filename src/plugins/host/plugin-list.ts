/** The node's plugins: those of its settings, then those that were added at run time. Follows which are added and disabled. */

import { EventEmitter, once } from 'node:events';
import { resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { PluginChange } from '../../../actors/plugins/contract.ts';
import type { OwnerChoice } from '../../model/components/actor-owners.ts';
import { type Declaration, DISABLED_PLUGINS } from '../../model/components/components.ts';
import { ADDED_PLUGINS, PLUGINS_MAX } from '../../model/components/plugins.ts';
import type { NodeId } from '../../model/ids.ts';
import type { MetadataDocument } from '../../model/metadata/documents.ts';
import type { DocumentNamespace } from '../../model/metadata/state-kinds.ts';
import { isClustered } from '../../settings/cluster.ts';
import { keyringOf } from '../../settings/keyring.ts';
import { configuredPlugins } from '../../settings/plugins.ts';
import type { Settings } from '../../settings/settings.ts';
import { Broker, LONG_POLL_MS } from '../broker.ts';
import { PluginOptions } from '../plugin-options.ts';
import type { Manifest } from '../worker-protocol.ts';
import { type AddedPlugin, locate } from './added-plugins.ts';
import type { HostServices } from './instance.ts';
import { loadInstance, type PluginSource, PluginSupervisor } from './supervisor.ts';
import { Trial } from './trial.ts';

/** The last reload of each plugin, as `{ id, digest }` under its name. */
export const RELOADS = 'plugin-start/reloads';
const RETRY_MS = 100;
const TRANSACTION_MS = 60_000;

export class PluginList {
  readonly broker: Broker;
  readonly options: PluginOptions;
  readonly configured: PluginSupervisor[] = [];
  /** The plugins of connectors. They have no hooks, and are not listed as plugins. */
  readonly attached = new Set<PluginSupervisor>();
  /** The plugin's name for each connector in the settings, also for one that is invalid and so has no plugin. */
  connectorPlugins: readonly string[] = [];
  readonly #settings: Settings;
  readonly #services: HostServices;
  readonly #changed: () => void;
  readonly #applied = new EventEmitter().setMaxListeners(0);
  /** Removed plugins that are still stopping. */
  readonly #leaving = new Set<Promise<void>>();
  #added = new Map<string, { readonly stored: AddedPlugin; readonly plugin: PluginSupervisor }>();
  /** Undefined until it has been read. No plugin starts before. */
  #disabled: ReadonlySet<string> | undefined;
  #isFollowing = false;
  isStopped = false;
  /** The version of the added plugins that `all` reflects. */
  addedVersion = 0;
  /** The latest change in which this node has taken part. */
  trial: Trial | undefined;
  #reloads: ReadonlyMap<string, string> | undefined;
  #lastChange = 0;

  /** @param changed called when a plugin's manifest or state, or the set of plugins, has changed. */
  constructor(settings: Settings, services: HostServices, changed: () => void) {
    this.#settings = settings;
    this.#services = services;
    this.#changed = changed;
    this.broker = new Broker(settings.node as NodeId, services.ask);
    this.options = new PluginOptions(this.broker, keyringOf(settings));
  }

  /** In the order of their interceptors. */
  get all(): PluginSupervisor[] {
    return [...this.configured, ...[...this.#added.values()].map(({ plugin }) => plugin)];
  }

  /** Includes the plugins of connectors. */
  get names(): string[] {
    const names = [...this.all, ...this.attached].map(({ manifest }) => manifest.name);
    return [...new Set([...names, ...this.connectorPlugins])];
  }

  /** By the name of the plugin. */
  get declarations(): Map<string, Declaration> {
    const manifests = [...this.all, ...this.attached].map(({ manifest }) => manifest);
    return new Map(manifests.flatMap(({ name, declaration }) => (declaration ? [[name, declaration]] : [])));
  }

  named(name: string): PluginSupervisor | undefined {
    return this.all.find(({ manifest }) => manifest.name === name);
  }

  /** @param file null for the schema validator. */
  sourceOf(file: string | null, options: object = {}, isAdded = false, owner: OwnerChoice = {}): PluginSource {
    const settings = this.#settings;
    return {
      worker: {
        file,
        options,
        ...owner,
        node: settings.node as NodeId,
        isStandalone: !isClustered(settings),
        deadlineMs: settings['plugin.deadlineMs'],
        memoryBytes: settings['plugin.memory'],
        onFailure: settings['plugin.onFailure'],
        transactionMs: Math.min(TRANSACTION_MS, settings['transactions.timeoutMsMax']),
      },
      stallMs: settings['plugin.stallMs'],
      isStandalone: !isClustered(settings),
      ...(isAdded && { locate: () => locate(settings['plugin.folder'], file as string) }),
    };
  }

  /** Loads a plugin's files again, or a file with new options, and makes that the current trial. */
  async prepare(change: PluginChange, subject: PluginSupervisor | PluginSource): Promise<Manifest> {
    this.#lastChange = change.id;
    const candidate = await (subject instanceof PluginSupervisor
      ? subject.loadCandidate()
      : loadInstance(subject, this.#services).then(([instance, manifest]) => ({
          source: subject,
          instance,
          manifest,
        })));
    const { source, instance, manifest } = candidate;
    if (this.isStopped || this.#lastChange !== change.id) {
      instance.kill('it is not needed');
      throw new Error('the node is stopping, or another change has begun');
    }
    const known = this.named(manifest.name);
    const plugin = known ?? new PluginSupervisor(source, this.#services, this.#changed, manifest);
    this.trial?.decide(false);
    this.trial = new Trial(change, plugin, candidate, known === undefined, this.broker);
    return manifest;
  }

  async attach(plugin: PluginSupervisor): Promise<void> {
    this.attached.add(plugin);
    this.#changed();
    // If the gateway is restarting, the next poll for work tells it the same.
    if (this.#isFollowing) await Promise.allSettled([this.broker.gateway({ type: 'followTopics' })]);
    this.#applyEnabled(plugin);
  }

  async detach(plugin: PluginSupervisor): Promise<void> {
    await plugin.stop();
    this.attached.delete(plugin);
  }

  /** The caller must call {@link stop} even if this throws. */
  async loadConfigured(): Promise<void> {
    const entries = configuredPlugins(this.#settings.plugins);
    if (entries.length > PLUGINS_MAX)
      throw new Error(`plugins names ${entries.length} files; the limit is ${PLUGINS_MAX}`);
    for (const { file, options, ...owner } of entries) {
      const source = this.sourceOf(resolve(file), options, false, owner);
      const plugin = await PluginSupervisor.load(source, this.#services, this.#changed);
      const namesake = this.named(plugin.manifest.name);
      this.configured.push(plugin);
      if (namesake) throw new Error(`${namesake.status.file} and ${file} are both named ${plugin.manifest.name}`);
    }
  }

  /** Starts the enabled plugins, and applies later changes, including those made while this node was cut off. */
  follow(): void {
    if (this.#isFollowing) return;
    this.#isFollowing = true;
    void this.#follow(ADDED_PLUGINS, (documents, version) => this.#applyAdded(documents, version));
    void this.#follow(RELOADS, async (documents) => this.#applyReloads(documents));
    void this.#follow(DISABLED_PLUGINS, async (documents) => {
      this.#disabled = new Set(documents.map(({ key }) => key));
      for (const plugin of [...this.all, ...this.attached]) this.#applyEnabled(plugin);
    });
  }

  /** Resolves once `all` reflects this version of the added plugins, or the node is stopping. */
  async reach(version: number): Promise<void> {
    while (this.addedVersion < version && !this.isStopped) await once(this.#applied, 'applied');
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    this.#applied.emit('applied');
    this.trial?.decide(false);
    await Promise.all([
      this.trial?.plugin.stop(),
      ...this.#leaving,
      ...[...this.all, ...this.attached].map((plugin) => plugin.stop()),
    ]);
  }

  async #follow(
    namespace: DocumentNamespace,
    apply: (documents: readonly MetadataDocument[], version: number) => Promise<void>,
  ): Promise<void> {
    let knownVersion = -1;
    while (!this.isStopped) {
      try {
        const { version, documents } = await this.broker.readDocuments(namespace, knownVersion, LONG_POLL_MS);
        if (version === knownVersion || this.isStopped) continue;
        await apply(documents, version);
        knownVersion = version;
      } catch {
        // The shard is restarting, or the node has not joined its cluster yet.
        await setTimeout(RETRY_MS, undefined, { ref: false });
      }
    }
  }

  #applyEnabled(plugin: PluginSupervisor): void {
    if (this.#disabled !== undefined) void plugin.setEnabled(!this.#disabled.has(plugin.manifest.name));
  }

  /** Returns the plugin if this node has tried out the change, and now runs it. */
  #commit(id: number): PluginSupervisor | undefined {
    return this.trial?.id === id && this.trial.decide(true) ? this.trial.plugin : undefined;
  }

  /** Catches up with the reloads that this node has missed while it was cut off. */
  #applyReloads(documents: readonly MetadataDocument[]): void {
    const before = this.#reloads;
    this.#reloads = new Map(documents.map(({ key, json }) => [key, json]));
    for (const [name, json] of this.#reloads) {
      const { id, digest } = JSON.parse(json);
      if (this.#commit(id) || before === undefined || before.get(name) === json) continue;
      this.named(name)
        ?.reload(digest)
        .catch(({ message: reason }: Error) =>
          this.#services.logger.error({ plugin: name, reason }, 'cannot follow the reload of a plugin'),
        );
    }
  }

  async #applyAdded(documents: readonly MetadataDocument[], version: number): Promise<void> {
    if (documents.length > 0) await this.broker.gateway({ type: 'followTopics' });
    if (this.isStopped) return;
    const before = this.#added;
    const loading: Promise<unknown>[] = [];
    this.#added = new Map();
    const entries = documents.map(({ key, json }) => [key, JSON.parse(json) as AddedPlugin] as const);
    for (const [name, stored] of entries.sort(([, one], [, other]) => one.addedAt - other.addedAt)) {
      if (this.configured.some(({ manifest }) => manifest.name === name)) {
        this.#services.logger.warn({ plugin: name }, 'the plugins setting overrides an added plugin of the same name');
        continue;
      }
      const source = {
        ...this.sourceOf(stored.file, {}, true, { app: stored.app }),
        openOptions: () => this.options.open(name, this.#added.get(name)?.stored ?? stored),
      };
      const known = before.get(name);
      before.delete(name);
      const tried = this.#commit(stored.changedAt);
      const plugin =
        known?.plugin ?? tried ?? new PluginSupervisor(source, this.#services, this.#changed, stored.manifest);
      this.#added.set(name, { stored, plugin });
      if (tried === plugin) continue;
      if (known === undefined) {
        const loaded = plugin.preload();
        // The file may have been edited while the node was down, so the stored manifest may lack topics.
        if (stored.changedAt < performance.timeOrigin) loading.push(loaded);
        this.#applyEnabled(plugin);
      } else if (known.stored.changedAt !== stored.changedAt) void plugin.replace(source, stored.manifest);
    }
    for (const { plugin } of before.values()) {
      const stopped = plugin.stop().then(() => void this.#leaving.delete(stopped));
      this.#leaving.add(stopped);
    }
    await Promise.all(loading);
    this.addedVersion = version;
    this.#changed();
    this.#applied.emit('applied');
  }
}
