/** Connects the plugin gateway to the plugin host. Without plugins, the host is loaded when it is first needed. */

import { setTimeout } from 'node:timers/promises';
import { metadataCacheAddress } from '../../actors/metadata-cache/contract.ts';
import {
  type PluginOutcome,
  type PluginResult,
  type PluginWork,
  pluginGatewayAddress,
} from '../../actors/plugins/contract.ts';
import type { Logger } from '../../runtime/ports.ts';
import type { System } from '../../runtime/threads/system.ts';
import type { Client } from '../client/client.ts';
import type { Authenticator } from '../model/access/access.ts';
import { DECLARATIONS } from '../model/components/components.ts';
import { ADDED_PLUGINS, PLUGIN_CONSUMERS } from '../model/components/plugins.ts';
import { failed } from '../model/faults.ts';
import type { NodeId } from '../model/ids.ts';
import type { DocumentNamespace } from '../model/metadata/state-kinds.ts';
import type { Settings } from '../settings/settings.ts';
import { followFile } from './follow-file.ts';
import { HookTable } from './hook-table.ts';
import type { CreateConnectors, PluginHost } from './host/host.ts';
import type { JobSetup } from './job-setup.ts';

/** The longest timer that Node supports. */
const POLL_MS = 2 ** 31 - 1;
const METRICS_MS = 1_000;
const RETRY_MS = 50;
const FILE_POLL_MS = 1_000;
const ACTORS_START_MS_MAX = 30_000;

export class PluginService {
  readonly #settings: Settings;
  readonly #system: System;
  readonly #logger: Logger;
  readonly #createConnectors: CreateConnectors;
  readonly #connectorFile: string | undefined;
  #host: PluginHost | undefined;
  #metricsTimer: NodeJS.Timeout | undefined;
  #unfollowFile: (() => void) | undefined;
  #connect: (() => Promise<Client>) | undefined;
  #stopped = false;
  #started = false;
  #reportedSamples = 0;
  readonly #hookTable = new HookTable();
  /** The memory of the hook table, for the shards. */
  readonly hooks = this.#hookTable.memory;

  /** @param connectorFile the settings file, if it decides the connectors. */
  constructor(
    settings: Settings,
    system: System,
    logger: Logger,
    createConnectors: CreateConnectors,
    connectorFile?: string,
  ) {
    this.#createConnectors = createConnectors;
    this.#connectorFile = connectorFile;
    this.#settings = settings;
    this.#system = system;
    this.#logger = logger;
  }

  /** @throws if a configured module cannot be loaded, or a connector is invalid. */
  async load(): Promise<void> {
    if (this.#settings.plugins !== '') await (await this.#loadHost()).load();
    if (this.#settings.connectors !== '') await (await (await this.#loadHost()).connectors()).load();
  }

  /** Call once the shards are running. `connect` makes a client with the node's own rights. */
  start(connect: () => Promise<Client>): void {
    this.#connect = connect;
    this.#started = true;
    this.#host?.start();
    void this.#poll();
    void this.#loadHostOnUse(ADDED_PLUGINS);
    // The last plugin may have been removed from the settings, and left its declaration.
    void this.#loadHostOnUse(DECLARATIONS);
    void this.#loadHostOnUse(PLUGIN_CONSUMERS);
    if (this.#connectorFile !== undefined)
      this.#unfollowFile = followFile(this.#connectorFile, FILE_POLL_MS, (content) => this.#reloadConnectors(content));
  }

  /** Resolves once the keyed actors of the settings have their topics. A `start` handler that hangs delays it only so long. */
  async untilActorsStarted(): Promise<void> {
    const deadline = performance.now() + ACTORS_START_MS_MAX;
    while (this.#host?.isStartingActors && performance.now() < deadline) await setTimeout(RETRY_MS);
  }

  readonly authenticate: Authenticator = async (credentials, origin) =>
    this.#host?.authenticate({ ...credentials, ...origin }) ?? null;

  async stop(): Promise<void> {
    this.#unfollowFile?.();
    await this.#host?.stop();
    this.#stopped = true;
    clearInterval(this.#metricsTimer);
  }

  async #loadHost(): Promise<PluginHost> {
    const { PluginHost } = await import('./host/host.ts');
    const { JOB_SETUP, setUpJobs } = await import('./job-setup.ts');
    if (this.#stopped) throw new Error('the node is stopping');
    this.#host ??= new PluginHost(
      this.#settings,
      this.#hookTable,
      (to, message) =>
        to.name === JOB_SETUP.name && this.#connect
          ? setUpJobs(this.#connect, message as JobSetup)
          : this.#system.ask(to, message),
      this.#logger,
      this.#createConnectors,
    );
    this.#metricsTimer ??= setInterval(() => this.#reportMetrics(), METRICS_MS).unref();
    if (this.#started) this.#host.start();
    return this.#host;
  }

  async #loadHostOnUse(namespace: DocumentNamespace): Promise<void> {
    const cache = metadataCacheAddress(this.#settings.node as NodeId, 0);
    const read = {
      type: 'readDocuments',
      request: 0,
      namespace,
      knownVersion: 0,
      waitMs: POLL_MS - 1,
    } as const;
    while (!this.#stopped && this.#host === undefined) {
      const { version = 0 } = (await this.#system.ask(cache, read, POLL_MS)) as { version?: number };
      if (version === 0) await setTimeout(RETRY_MS, undefined, { ref: false });
      else await this.#loadHost().catch((error) => this.#logger.error({ error: String(error) }, 'cannot load plugins'));
    }
  }

  /** Loads no module for a file that does not mention connectors outside its comments. The file may be UTF-16. */
  async #reloadConnectors(content: string): Promise<void> {
    const lines = content.replaceAll('\0', '').split('\n');
    if (!this.#host?.hasConnectors && !lines.some((line) => line.includes('connector') && !/^\s*#/.test(line))) return;
    await this.#loadHost()
      .then(async (host) => (await host.connectors()).reload())
      .catch((error) => this.#logger.error({ error: String(error) }, 'cannot reload the connectors'));
  }

  #reportMetrics(): void {
    const report = (this.#host as PluginHost).report();
    if (report.samples.length + this.#reportedSamples === 0) return;
    this.#reportedSamples = report.samples.length;
    void this.#system.ask(pluginGatewayAddress(this.#settings.node as NodeId), { type: 'report', request: 0, report });
  }

  async #poll(): Promise<void> {
    const gateway = pluginGatewayAddress(this.#settings.node as NodeId);
    while (!this.#stopped) {
      const poll = { type: 'takeWork', request: 0, followTopics: this.#host?.hasPlugins === true } as const;
      const { result } = (await this.#system.ask(gateway, poll, POLL_MS)) as Partial<PluginResult<PluginWork[]>>;
      if (!result?.ok) {
        await setTimeout(RETRY_MS, undefined, { ref: false });
        continue;
      }
      for (const work of result.value) {
        const { caller } = work;
        void this.#handle(work).then(
          (outcome) => caller && this.#system.ask(gateway, { type: 'finishWork', request: 0, caller, outcome }),
        );
      }
    }
  }

  async #handle({ call, bytes }: PluginWork): Promise<PluginOutcome> {
    try {
      return await (this.#host ?? (await this.#loadHost())).handle(call, bytes);
    } catch (error) {
      return { result: failed('UNAVAILABLE', `the plugin host failed: ${error}`) };
    }
  }
}
