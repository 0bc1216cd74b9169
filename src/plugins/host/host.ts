/** Owns the node's plugins and its schema validator, and passes each call from the gateway to the right ones. */

import type {
  ConnectorCall,
  InterceptCall,
  ManageCall,
  PluginCall,
  PluginOutcome,
  PluginReport,
  Rejection,
} from '../../../actors/plugins/contract.ts';
import type { Logger } from '../../../runtime/ports.ts';
import { AUTHENTICATOR_MS_MAX } from '../../model/access/access.ts';
import type { Sample } from '../../model/activity/metrics.ts';
import { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import {
  matchesTopic,
  type NamedInterceptor,
  pluginOfInput,
  UNVERIFIED_ORIGIN,
} from '../../model/components/plugins.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import { Refusal } from '../../model/refusal.ts';
import { textHeader } from '../../records/properties.ts';
import { isClustered } from '../../settings/cluster.ts';
import type { Settings } from '../../settings/settings.ts';
import { type Ask, Broker } from '../broker.ts';
import type { HookTable } from '../hook-table.ts';
import type { Identity, Login } from '../index.ts';
import { BATCH_MEMORY_SHARE, contentsOf, rebuildBatch } from '../worker/records.ts';
import { type InterceptOutcome, machineMs } from '../worker-protocol.ts';
import { withActorLogs } from './actor-logs.ts';
import { PluginAdministration } from './administration.ts';
import { CodeReport } from './code-report.ts';
import { ConsumedTotal } from './consumed-total.ts';
import { Declarations } from './declarations.ts';
import type { HostServices } from './instance.ts';
import { PluginList } from './plugin-list.ts';
import { Remainders, remainderOf } from './remainders.ts';
import { PluginSupervisor } from './supervisor.ts';
import { watchPlugins } from './watcher.ts';

const STOPPING = { result: failed('SHUTTING_DOWN', 'the node is stopping') };
const DECLARING_ACTIONS = ['add', 'remove', 'reload', 'enable', 'resume'];

/** Runs the node's connectors, as plugins that it attaches to the plugin list. */
export interface Connectors {
  /** @throws if a connector is invalid. */
  load(): Promise<void>;
  reload(): Promise<unknown>;
  manage(call: ConnectorCall): Promise<Result<unknown>>;
  samples(): Sample[];
  stop(): void;
}
/** Called when connectors are first needed, so that other nodes do not load their code. */
export type CreateConnectors = (pluginList: PluginList, services: HostServices) => Promise<Connectors>;

export class PluginHost {
  readonly #services: HostServices;
  readonly #batchBytesMax: number;
  #remainders: Remainders;
  readonly #consumed = new ConsumedTotal();
  readonly #pluginList: PluginList;
  readonly #hooks: HookTable;
  readonly #administration: PluginAdministration;
  readonly #declarations: Declarations;
  readonly #codeReport: CodeReport | undefined;
  #validator: PluginSupervisor | undefined;
  #loadingValidator: Promise<PluginSupervisor> | undefined;
  #stopping = false;
  readonly #createConnectors: CreateConnectors;
  #loadingConnectors: Promise<Connectors> | undefined;
  #connectors: Connectors | undefined;

  constructor(settings: Settings, hooks: HookTable, ask: Ask, logger: Logger, createConnectors: CreateConnectors) {
    this.#services = { ask, logger: withActorLogs(logger, new Broker(settings.node as NodeId, ask)) };
    this.#batchBytesMax = Math.floor(settings['plugin.memory'] * BATCH_MEMORY_SHARE);
    this.#remainders = new Remainders(this.#batchBytesMax);
    this.#hooks = hooks;
    this.#pluginList = new PluginList(settings, this.#services, () => {
      this.#publishHooks();
      this.#declarations.check();
      this.#codeReport?.check();
    });
    this.#administration = new PluginAdministration(this.#pluginList);
    this.#declarations = new Declarations(this.#pluginList, logger);
    this.#codeReport = isClustered(settings) ? new CodeReport(this.#pluginList, logger) : undefined;
    this.#createConnectors = createConnectors;
    if (settings['plugin.watch']) void watchPlugins(this.#pluginList, this.#administration, logger);
  }

  connectors(): Promise<Connectors> {
    this.#loadingConnectors ??= this.#createConnectors(this.#pluginList, this.#services).then((connectors) => {
      this.#connectors = connectors;
      return connectors;
    });
    return this.#loadingConnectors;
  }

  get hasConnectors(): boolean {
    return this.#loadingConnectors !== undefined;
  }

  get hasPlugins(): boolean {
    return this.#pluginList.all.length + this.#pluginList.attached.size > 0;
  }

  /** Loads the plugins of the settings. The caller must call {@link stop} even if this throws. */
  async load(): Promise<void> {
    await this.#pluginList.loadConfigured();
    this.#publishHooks();
  }

  /** Call once the shards are running. Further calls have no effect. */
  start(): void {
    this.#pluginList.follow();
    this.#declarations.start();
    this.#codeReport?.start();
  }

  /** Whether keyed actors of the settings have yet to create their topics, or to fail. */
  get isStartingActors(): boolean {
    return this.#pluginList.configured.some(
      ({ manifest, state }) => manifest.actorVersion !== undefined && state === 'starting',
    );
  }

  async stop(): Promise<void> {
    this.#connectors?.stop();
    await this.#pluginList.stop();
    // The validator stops last, because a plugin's `stop` handler may publish.
    this.#stopping = true;
    await Promise.allSettled([this.#loadingValidator]);
    await this.#validator?.stop();
  }

  async handle(call: PluginCall, bytes: Uint8Array): Promise<PluginOutcome> {
    if (this.#stopping) return STOPPING;
    switch (call.kind) {
      case 'intercept':
        return this.#intercept(call, bytes);
      case 'manage':
      case 'connectors':
        return { result: await this.#manage(call) };
      case 'deliver': {
        const plugins = this.#running.filter(
          ({ manifest: { name, receives } }) => name === call.plugin || (receives && matchesTopic([call.plugin], name)),
        );
        const outcomes = await Promise.all(plugins.map((plugin) => plugin.call(call, bytes)));
        return outcomes.find((outcome) => outcome !== null) ?? { result: ok('unreachable') };
      }
      case 'events':
      case 'partitionsChanged':
        for (const plugin of this.#running)
          if (call.kind !== 'events' || plugin.manifest.events) void plugin.call(call, bytes);
        return { result: ok(null) };
    }
  }

  /**
   * The first plugin that accepts decides. A failed plugin accepts nobody, but does not lock out the node's accounts.
   * @throws Refusal if no plugin accepts the login and one of them could not be asked.
   */
  async authenticate(login: Login): Promise<Identity | null> {
    let isUndecided = false;
    const expiresAt = machineMs() + AUTHENTICATOR_MS_MAX;
    const hook = login.type === 'none' ? 'identifies' : 'authenticates';
    for (const plugin of this.#enabled.filter(({ manifest }) => manifest[hook])) {
      const outcome = await plugin.call({ kind: 'authenticate', login, expiresAt }, new Uint8Array(0));
      if (outcome?.result.ok && outcome.result.value !== null) return outcome.result.value as Identity;
      isUndecided ||= !outcome?.result.ok;
    }
    if (isUndecided) throw new Refusal('UNAVAILABLE', 'an authenticator has failed, or is down or overloaded');
    return null;
  }

  /** Called every second. */
  report(): PluginReport {
    this.#declarations.check();
    this.#codeReport?.check();
    const plugins = this.#pluginList.all.concat(this.#validator ?? []);
    const samples = plugins.flatMap(({ status, isFailing, metrics, bypassed, stuckActors: stuck }): Sample[] => [
      ['plugin_up', [status.name], Number(status.state === 'running')],
      ['plugin_failing', [status.name], Number(isFailing)],
      ...(stuck ? [['plugin_stuck_actors', [status.name, stuck.example], stuck.count] satisfies Sample] : []),
      ['plugin_restarts', [status.name], status.restarts],
      ['plugin_memory_bytes', [status.name], status.memoryBytes],
      ['plugin_bypassed_batches', [status.name], bypassed],
      ...metrics.map(({ name, kind, value }): Sample => [`plugin_${kind}`, [status.name, name], value]),
    ]);
    const actors = [...plugins, ...this.#pluginList.attached].map(({ actor }) => actor);
    for (const { lastInstance } of [...plugins, ...this.#pluginList.attached]) this.#consumed.add(lastInstance);
    return { samples: [...samples, ...this.#consumed.samples, ...(this.#connectors?.samples() ?? [])], actors };
  }

  /** After a change has returned, the next command finds the declarations in line with it. */
  async #manage(call: ManageCall | ConnectorCall): Promise<Result<unknown>> {
    const result = await (call.kind === 'manage'
      ? this.#administration.manage(call)
      : (await this.connectors()).manage(call));
    if (!call.local && DECLARING_ACTIONS.includes(call.action)) await this.#declarations.settle();
    return result;
  }

  get #running(): PluginSupervisor[] {
    return [...this.#pluginList.all, ...this.#pluginList.attached];
  }

  get #enabled(): PluginSupervisor[] {
    return this.#pluginList.all.filter(({ state }) => state !== 'disabled');
  }

  #publishHooks(): void {
    const manifests = this.#enabled.map(({ manifest }) => manifest);
    const interceptors = manifests.filter(({ intercepts }) => intercepts.length > 0);
    // The kept verdicts may be those of other code.
    this.#remainders = new Remainders(this.#batchBytesMax);
    this.#hooks.write({
      intercepts: interceptors.map(({ intercepts }) => intercepts),
      guardMoves: interceptors.map(({ guardMoves }) => guardMoves === true),
      names: interceptors.map(({ name }) => name),
      routers: this.#pluginList.all.flatMap(({ manifest: { name, intercepts, routesTo } }) =>
        routesTo.length > 0 ? { name, patterns: intercepts } : [],
      ),
      events: manifests.some(({ events }) => events),
      addedVersion: this.#pluginList.addedVersion,
    });
  }

  #loadValidator(): Promise<PluginSupervisor> {
    this.#loadingValidator ??= PluginSupervisor.load(
      this.#pluginList.sourceOf(null),
      this.#services,
      () => undefined,
    ).then(
      (validator) => {
        this.#validator = validator;
        void validator.setEnabled(true);
        return validator;
      },
      (error) => {
        this.#loadingValidator = undefined;
        throw error;
      },
    );
    return this.#loadingValidator;
  }

  /** Marks or refuses a client's records if a plugin's handler could take them for those of an intercepted topic. */
  #screen(topic: string, batch: Uint8Array): Result<Uint8Array> {
    const name = pluginOfInput(topic);
    if (name === undefined) return ok(batch);
    // A plugin that is not loaded yet may read any topic.
    const read = this.#running.find(({ manifest }) => manifest.name === name)?.manifest.consumes ?? ['*'];
    const bypassed = this.#enabled.filter(
      ({ manifest: { intercepts } }) =>
        read.some((one) => matchesTopic(intercepts, one)) || intercepts.some((one) => matchesTopic(read, one)),
    );
    if (bypassed.length === 0) return ok(batch);
    const isOpen = topic === `plugin.${name}.retry` && !read.includes(actorTopicsOf(name).inbox);
    if (!isOpen || bypassed.some(({ manifest }) => manifest.guardMoves))
      return failed(
        'REJECTED_RECORD',
        `a record in ${topic} would bypass an interceptor; publish to a topic that the plugin reads`,
      );
    const contents = contentsOf(batch, this.#batchBytesMax);
    if (!contents.ok) return contents;
    const mark = textHeader(UNVERIFIED_ORIGIN, 'true');
    const marked = contents.value.map((one) => ({ ...one, headers: [...one.headers, mark] }));
    return ok(rebuildBatch(batch, marked));
  }

  async #intercept(call: InterceptCall, original: Uint8Array): Promise<PluginOutcome> {
    const expiresAt = machineMs() + (call.timeoutMs ?? Number.POSITIVE_INFINITY);
    if (call.addedVersion !== undefined) {
      await this.#pluginList.reach(call.addedVersion);
      if (this.#pluginList.addedVersion < call.addedVersion) return STOPPING;
    }
    const remainders = this.#remainders;
    const known = call.remainder === 'resent' ? remainders.take(call, original) : undefined;
    if (known !== undefined) return { result: ok([]), batch: known };
    const screened = call.fromPlugin ? ok(original) : this.#screen(call.topic, original);
    if (!screened.ok) return { result: screened };
    const { result, batch } = await this.#runChain(call, screened.value, expiresAt);
    if (!result.ok || batch === undefined) return { result };
    if (call.independent || result.value.length === 0) return batch === original ? { result } : { result, batch };
    const rest = call.remainder === undefined ? [] : remainderOf(batch, result.value, this.#batchBytesMax);
    if (rest.length === 0) return { result };
    if (call.remainder === 'stored') return { result: ok([]), batch: rebuildBatch(batch, rest) };
    remainders.keep(call, remainderOf(original, result.value, this.#batchBytesMax), rebuildBatch(batch, rest));
    return { result };
  }

  #guardsOutside(chain: readonly PluginSupervisor[]): NamedInterceptor[] {
    return this.#enabled
      .filter((plugin) => plugin.manifest.guardMoves && !chain.includes(plugin))
      .map(({ manifest }) => ({ name: manifest.name, patterns: manifest.intercepts }));
  }

  /** The outcome has a batch if the whole chain has run. The validator is last, to see the records as they will be stored. */
  async #runChain(call: InterceptCall, original: Uint8Array, expiresAt: number): Promise<InterceptOutcome> {
    const chain = call.fromPlugin
      ? []
      : this.#enabled.filter(({ manifest }) => matchesTopic(manifest.intercepts, call.topic));
    const mayRoute = chain.some(({ manifest }) => manifest.routesTo.length > 0);
    if (call.hasSchema || (mayRoute && call.registryVersion > 0)) chain.push(await this.#loadValidator());
    const guards = mayRoute ? { unseenBy: this.#guardsOutside(chain) } : undefined;
    let bytes = original;
    let rejected: Rejection[] = [];
    for (const plugin of chain) {
      const outcome = (await plugin.call(
        { ...call, ...guards, rejected, expiresAt },
        bytes,
      )) as InterceptOutcome | null;
      if (outcome !== null) {
        if (!outcome.result.ok) return outcome;
        bytes = outcome.batch ?? bytes;
        rejected = outcome.result.value;
        const isRefused = !call.independent && rejected.some(([, , isFailure]) => !isFailure);
        if (isRefused || outcome.isPartial) return { result: outcome.result };
      } else if (plugin.state !== 'disabled') {
        if (plugin.state === 'stopped' || plugin.manifest.onFailure === 'closed') return unavailable(plugin);
        plugin.bypassed++;
      }
    }
    return { result: ok(rejected), batch: bytes };
  }
}

/** Omits the plugin's error, which may quote another client's data. */
const unavailable = ({ manifest, state }: PluginSupervisor): InterceptOutcome => ({
  result: failed('UNAVAILABLE', `plugin ${manifest.name} is ${state}`),
});
