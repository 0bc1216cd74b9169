/** Keeps the node's connectors in line with its settings, and answers requests about them for the whole cluster. */

import { deserialize } from 'node:v8';
import type { ConnectorCall } from '../../../actors/plugins/contract.ts';
import type { Message } from '../../../runtime/actor.ts';
import { oneAtATime } from '../../../runtime/platform/promises.ts';
import { didYouMean } from '../../base/nearest.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Sample } from '../../model/activity/metrics.ts';
import { DISABLED_PLUGINS } from '../../model/components/components.ts';
import {
  type BlockedPartition,
  type ConnectorStatus,
  type ConnectorTest,
  namesOfConnector,
  type SampleResult,
  type SetAsideSelection,
} from '../../model/components/connectors.ts';
import { ok, type Result } from '../../model/faults.ts';
import type { NodeId } from '../../model/ids.ts';
import { type Ask, faultOf } from '../../plugins/broker.ts';
import type { Connectors } from '../../plugins/host/host.ts';
import type { HostServices } from '../../plugins/host/instance.ts';
import type { PluginList } from '../../plugins/host/plugin-list.ts';
import { SharedProcesses } from '../../plugins/host/shared-processes.ts';
import { loadInstance } from '../../plugins/host/supervisor.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { ConfigError } from '../../settings/config.ts';
import type { Settings } from '../../settings/settings.ts';
import { checkRule, warningsOf } from '../definition.ts';
import { Connector, pluginSourceOf } from './connector.ts';
import { type ConnectorProblem, preventsStart, readConnectors } from './definitions.ts';
import { setAside } from './set-aside.ts';
import { type NodeReport, statusesOf } from './status.ts';

const COMPARE_MS = 5_000;
const TEST_MS_MAX = 25_000;
const TESTS_MAX = 4;
/** The partitions that one request unblocks. */
const SET_ASIDE_MAX = 32;

type Reply = Omit<ReplyOf<'connectors'>, 'call'>;

const invalid = (message: string): CallboardError => new CallboardError('INVALID_CONNECTOR', message);

export class ConnectorHost implements Connectors {
  readonly #settings: Settings;
  readonly #file: string | undefined;
  readonly #pluginList: PluginList;
  readonly #services: HostServices;
  readonly #connectors = new Map<string, Connector>();
  readonly #processes = new SharedProcesses();
  /** The connectors that not all nodes define alike. */
  #mismatched: ReadonlySet<string> = new Set();
  readonly #inTurn = oneAtATime();
  #compareAt = 0;
  #tests = 0;
  #stopped = false;

  /** @param file the settings file, unless something else sets `connectors`. */
  constructor(settings: Settings, file: string | undefined, pluginList: PluginList, services: HostServices) {
    this.#settings = settings;
    this.#file = file;
    this.#pluginList = pluginList;
    this.#services = services;
  }

  /** @throws ConfigError if a definition has a problem that is not tolerated, in which case none is started. */
  async load(): Promise<void> {
    const problems = await this.#apply(true);
    if (problems.length === 0) return;
    const error = new ConfigError(problems);
    if (preventsStart(problems, this.#settings)) throw error;
    this.#services.logger.error({ problems: error.message.split('\n') }, 'starting without some connectors');
  }

  /** Applies the valid definitions, and returns the problems of the others. */
  reload(): Promise<string[]> {
    return this.#inTurn(async () => {
      const problems = await this.#apply(false);
      const lines = problems.length === 0 ? [] : new ConfigError(problems).message.split('\n');
      if (lines.length > 0) this.#services.logger.error({ problems: lines }, 'refused a change of the connectors');
      return lines;
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  manage(call: ConnectorCall): Promise<Result<unknown>> {
    const result = call.local ? this.#manageHere(call) : this.#manageEverywhere(call);
    return result.then(ok, (error) => ({ ok: false, fault: faultOf(error) }));
  }

  /** Called every second. */
  samples(): Sample[] {
    if (this.#connectors.size > 0 && performance.now() > this.#compareAt) void this.#compare();
    return [...this.#connectors].flatMap(([name, connector]) => connector.sample(this.#mismatched.has(name)));
  }

  async #apply(isStrict: boolean): Promise<readonly ConnectorProblem[]> {
    const running = [...this.#connectors.values()].flatMap(({ definition }) => definition ?? []);
    const { entries, problems } = await readConnectors(this.#settings, this.#file, running);
    if (this.#stopped || (isStrict && preventsStart(problems, this.#settings))) return problems;
    if (entries === undefined) {
      for (const connector of this.#connectors.values()) connector.refuse(problems);
      return problems;
    }
    for (const warning of warningsOf([...entries.values()].flatMap(({ definition }) => definition ?? [])))
      this.#services.logger.warn({ warning }, 'two connectors may form a loop');
    this.#pluginList.connectorPlugins = [...entries.keys()].map((name) => namesOfConnector(name).plugin);
    const changes: Promise<unknown>[] = [];
    for (const [name, connector] of this.#connectors)
      if (!entries.has(name) && this.#connectors.delete(name)) changes.push(connector.remove());
    const all = [...problems];
    for (const [name, entry] of entries) {
      const connector =
        this.#connectors.get(name) ??
        new Connector(name, this.#settings, this.#pluginList, this.#services, this.#processes.launcher());
      this.#connectors.set(name, connector);
      const { plugin } = namesOfConnector(name);
      const clash = { where: entry.where, key: `connectors.${name}`, message: `a plugin is named ${plugin}` };
      if (this.#pluginList.named(plugin)) all.push(clash);
      if (entry.definition === undefined) connector.refuse(entry.problems);
      else if (this.#pluginList.named(plugin)) connector.refuse([clash]);
      else changes.push(connector.define(entry.definition, entry.written));
    }
    await Promise.all(changes);
    return all;
  }

  async #compare(): Promise<void> {
    this.#compareAt = Number.POSITIVE_INFINITY;
    try {
      const statuses = statusesOf(await this.#broadcast({ action: 'compare', name: '' }));
      this.#mismatched = new Set(statuses.filter(({ state }) => state === 'mismatched').map(({ name }) => name));
    } catch (error) {
      this.#services.logger.debug({ error: String(error) }, 'cannot compare the connectors of the nodes');
    } finally {
      this.#compareAt = performance.now() + COMPARE_MS;
    }
  }

  async #manageEverywhere({ action, name, test, setAside: selection = {} }: ConnectorCall): Promise<Reply> {
    const reports = await this.#broadcast({
      action: action === 'list' || action === 'reload' ? action : 'compare',
      name,
    });
    const refused = reports.flatMap(({ node, refused }) => refused.map((problem) => `node ${node}: ${problem}`));
    if (refused.length > 0) throw invalid(refused.join('; '));
    const connectors = statusesOf(reports);
    const found = connectors.find((connector) => connector.name === name);
    if (found === undefined && (name !== '' || (action !== 'list' && action !== 'reload'))) {
      const names = connectors.map((connector) => connector.name);
      const hint = didYouMean(name, names) || `; defined: ${names.join(', ') || 'none'}`;
      throw new CallboardError('UNKNOWN_CONNECTOR', `no connector is named ${JSON.stringify(name)}${hint}`);
    }
    if (found === undefined) return { connectors };
    if (action === 'test') {
      const nodes = found.nodes.filter(({ definition }) => definition !== '').map(({ node }) => node as NodeId);
      const node = nodes.find((one) => one === this.#pluginList.broker.node) ?? nodes[0];
      if (node === undefined) throw invalid(found.problems.join('; '));
      return { connectors: [], results: await this.#ask(node, { action, name, test }) };
    }
    if (action === 'setAside') return { connectors: [], setAside: await this.#setAside(found, selection) };
    if (action !== 'pause' && action !== 'resume') return { connectors: [found] };
    const json = action === 'pause' ? '{}' : null;
    await this.#pluginList.broker.writeDocuments(DISABLED_PLUGINS, [{ key: namesOfConnector(name).plugin, json }]);
    return { connectors: statusesOf(await this.#broadcast({ action, name })).filter((one) => one.name === name) };
  }

  async #setAside({ name, state }: ConnectorStatus, { topic, partition, dryRun }: SetAsideSelection) {
    if (state === 'paused')
      throw new CallboardError(
        'INVALID_REQUEST',
        `connector ${name} is paused, so no message blocks it; first run "callboard connector resume ${name}"`,
      );
    const blocked = async (): Promise<BlockedPartition[]> =>
      (await this.#broadcast({ action: 'compare', name }))
        .flatMap(({ connectors }) => connectors.flatMap((one) => (one.name === name && one.blocked) || []))
        .filter((one) => one.topic === (topic ?? one.topic) && one.partition === (partition ?? one.partition));
    const partitions = (await blocked()).slice(0, SET_ASIDE_MAX);
    if (dryRun || partitions.length === 0) return partitions.map((one) => ({ ...one, outcome: 'blocked' as const }));
    const retry = () => this.#broadcast({ action: 'setAside', name });
    return setAside(this.#pluginList.broker, name, partitions, { retry, blocked });
  }

  #ask<T>(node: NodeId, step: Omit<ConnectorCall, 'kind'>): Promise<T> {
    return this.#pluginList.broker.gateway(
      { type: 'pluginCall', call: { kind: 'connectors', ...step, local: true } },
      node,
    );
  }

  /** Leaves out a node that does not answer, which is about to be declared dead, unless it was to reload. */
  async #broadcast(step: Omit<ConnectorCall, 'kind'>): Promise<NodeReport[]> {
    const nodes = await this.#pluginList.broker.gateway<NodeId[]>({ type: 'liveNodes' });
    const results = await Promise.allSettled(nodes.map((node) => this.#ask<NodeReport>(node, step)));
    const failure = results.find((result) => result.status === 'rejected');
    if (failure && step.action === 'reload') throw failure.reason;
    return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  }

  async #manageHere({ action, name, test }: ConnectorCall): Promise<NodeReport | SampleResult[]> {
    if (action === 'test') return this.#test(name, test ?? { samples: [] });
    const refused = action === 'reload' ? await this.reload() : [];
    if (action === 'pause' || action === 'resume') await this.#connectors.get(name)?.setPaused(action === 'pause');
    if (action === 'setAside') await this.#connectors.get(name)?.retry();
    const wanted = [...this.#connectors.values()];
    const connectors = await Promise.all(
      wanted.map((connector) => connector.report(action !== 'compare' && ['', connector.name].includes(name))),
    );
    return { node: this.#pluginList.broker.node, connectors, refused };
  }

  async #test(name: string, test: ConnectorTest): Promise<SampleResult[]> {
    const connector = this.#connectors.get(name);
    if (connector?.definition === undefined) throw new CallboardError('UNKNOWN_CONNECTOR', `${name} has been removed`);
    const [problem] = await checkRule({ where: test.where || undefined, map: test.map || undefined });
    if (problem) throw invalid(`${problem.path.join('.')}: ${problem.message}`);
    if (this.#tests >= TESTS_MAX) throw new CallboardError('OVERLOADED', `a node runs ${TESTS_MAX} tests at a time`);
    let results: SampleResult[] | string | undefined;
    // The plugin's only message is its report.
    const ask: Ask = async (to, message) => {
      if (message.type !== 'pluginCall') return this.#services.ask(to, message);
      [results] = deserialize((message as Message & { payload: Uint8Array }).payload);
      return { type: 'pluginResult', result: ok('sent') };
    };
    const source = pluginSourceOf(this.#pluginList, this.#settings, { name, definition: connector.written, test });
    const { secrets } = connector.definition;
    this.#tests++;
    try {
      const [instance] = await loadInstance(source, { ...this.#services, ask });
      const timer = setTimeout(() => instance.kill(`it took more than ${TEST_MS_MAX} ms`), TEST_MS_MAX);
      await instance.start({ stalls: [], waits: [] }, () => undefined);
      clearTimeout(timer);
      instance.kill('it has finished');
      if (Array.isArray(results)) return results;
      throw new Error(results ?? (await instance.ended).split('\n', 1)[0]);
    } catch (error) {
      throw invalid(`the test failed: ${secrets.describe(error)}`);
    } finally {
      this.#tests--;
    }
  }
}
