/** Connects the plugin gateway to the plugin host. Without plugins, the host is loaded by the first call to it. */

import { setTimeout } from 'node:timers/promises';
import {
  type PluginOutcome,
  type PluginResult,
  type PluginWork,
  pluginGatewayAddress,
} from '../../actors/plugins/contract.ts';
import type { Logger } from '../../runtime/ports.ts';
import type { System } from '../../runtime/threads/system.ts';
import type { Authenticator } from '../model/access.ts';
import { failed } from '../model/faults.ts';
import type { NodeId } from '../model/ids.ts';
import type { Settings } from '../settings.ts';
import type { PluginHost } from './host/host.ts';

/** The longest timer that Node supports. */
const POLL_MS = 2 ** 31 - 1;
const METRICS_MS = 1_000;
const RETRY_MS = 50;

export class PluginService {
  readonly #settings: Settings;
  readonly #system: System;
  readonly #logger: Logger;
  #host: PluginHost | undefined;
  #metricsTimer: NodeJS.Timeout | undefined;
  #stopped = false;
  /** The memory of the hook table, for the shards. Undefined without plugins. */
  hooks: SharedArrayBuffer | undefined;

  constructor(settings: Settings, system: System, logger: Logger) {
    this.#settings = settings;
    this.#system = system;
    this.#logger = logger;
  }

  /** @throws if a configured module cannot be loaded. */
  async load(): Promise<void> {
    if (this.#settings.plugins !== '') this.hooks = await (await this.#loadHost()).load();
  }

  /** Call once the shards are running. */
  start(): void {
    this.#host?.start();
    void this.#poll();
  }

  readonly authenticate: Authenticator = async (credentials, origin) =>
    this.#host?.authenticate({ ...credentials, ...origin }) ?? null;

  async stop(): Promise<void> {
    await this.#host?.stop();
    this.#stopped = true;
    clearInterval(this.#metricsTimer);
  }

  async #loadHost(): Promise<PluginHost> {
    const { PluginHost } = await import('./host/host.ts');
    if (this.#stopped) throw new Error('the node is stopping');
    this.#host ??= new PluginHost(this.#settings, (to, message) => this.#system.ask(to, message), this.#logger);
    this.#metricsTimer ??= setInterval(() => this.#reportMetrics(), METRICS_MS).unref();
    return this.#host;
  }

  #reportMetrics(): void {
    const samples = this.#host?.metrics() ?? [];
    if (samples.length > 0)
      void this.#system.ask(pluginGatewayAddress(this.#settings.node as NodeId), {
        type: 'reportMetrics',
        request: 0,
        samples,
      });
  }

  async #poll(): Promise<void> {
    const gateway = pluginGatewayAddress(this.#settings.node as NodeId);
    const poll = { type: 'takeWork', request: 0, followTopics: this.#settings.plugins !== '' } as const;
    while (!this.#stopped) {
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
