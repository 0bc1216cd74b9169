/** One connector on this node: the plugin that runs it, and its progress across that plugin's restarts. */

import { fileURLToPath } from 'node:url';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Logger } from '../../../runtime/ports.ts';
import type { Sample } from '../../model/activity/metrics.ts';
import { declare } from '../../model/components/components.ts';
import { type ConnectorState, namesOfConnector } from '../../model/components/connectors.ts';
import { stalledSinceOf } from '../../model/components/stalls.ts';
import type { HostServices, Launch } from '../../plugins/host/instance.ts';
import type { PluginList } from '../../plugins/host/plugin-list.ts';
import { type Problem as Obstacle, type PluginSource, PluginSupervisor } from '../../plugins/host/supervisor.ts';
import { planOf } from '../../plugins/worker/consume-plan.ts';
import type { Manifest } from '../../plugins/worker-protocol.ts';
import { ConfigError, type Problem } from '../../settings/config.ts';
import { type Rule, rules, type Settings, settingKeys } from '../../settings/settings.ts';
import type { Definition } from '../definition.ts';
import type { ConnectorOptions } from '../plugin.ts';
import { Secrets } from '../secrets.ts';
import type { ConnectorReport } from './status.ts';

const PLUGIN_FILE = fileURLToPath(new URL(`../plugin${import.meta.url.slice(-3)}`, import.meta.url));
const RATE_MS = 10_000;
const BACKLOG_MS = 5_000;
/** How a request to one of the broker's actors fails in a failover. */
const LOST_ACTOR = /\b[a-z-]+(?:\/\d+)?@(\d+): unreachable/;
/** The plugin's counters. */
const COUNTERS = { written: 'written', filtered: 'filtered', deadLetters: 'dead_letters', missed: 'missed_messages' };
/** The gauges with which a connector that keeps running reports a problem. */
const WARNINGS: Readonly<Record<string, string>> = {
  keys_exceed_memory: 'some former keys are not deleted, because the target has too many keys; raise plugin.memory',
  keys_lack_rights:
    'former keys are not deleted; grant the rights on callboard_keys, then pause and resume the connector',
};

export function pluginSourceOf(
  pluginList: PluginList,
  all: Settings,
  options: Omit<ConnectorOptions, 'settings'>,
): PluginSource {
  const isWithheld = (key: keyof Settings): boolean =>
    key === 'plugins' || ((rules[key] as Rule<unknown>).secret === true && !key.startsWith('remote.'));
  const settings = { ...all, ...Object.fromEntries(settingKeys.filter(isWithheld).map((key) => [key, ''])) };
  const { worker, stallMs } = pluginList.sourceOf(PLUGIN_FILE, { ...options, settings });
  return { worker: { ...worker, isBuiltIn: true }, stallMs };
}

/** Such as `topic readings` or `postgres`. */
function sideText(side: unknown, topics: readonly string[], secrets: Secrets): string {
  const [kind = 'topic'] = Object.keys(side ?? {}).filter((key) => key !== 'start');
  return kind === 'topic' ? `topic ${secrets.scrub(topics.join())}` : kind;
}

export class Connector {
  readonly name: string;
  readonly #settings: Settings;
  readonly #pluginList: PluginList;
  readonly #services: HostServices;
  readonly #launchShared: Launch;
  /** Also those of earlier definitions, whose process may still report errors. */
  readonly #secrets = new Secrets();
  readonly #totals = { written: 0, filtered: 0, deadLetters: 0, missed: 0 };
  #counted = { process: null as PluginSupervisor['lastInstance'], ...this.#totals };
  #history: { readonly at: number; readonly written: number }[] = [];
  #plugin: PluginSupervisor | undefined;
  /** Why the definition in the settings is not the one in force. */
  #refusals: readonly string[] = [];
  #lastError = { text: '', at: 0 };
  #pausedBacklog: { readonly until: number; readonly count: Promise<number> | null } = { until: 0, count: null };
  definition: Definition | undefined;
  written: unknown;

  constructor(
    name: string,
    settings: Settings,
    pluginList: PluginList,
    { ask, logger }: HostServices,
    launchShared: Launch,
  ) {
    this.#launchShared = launchShared;
    this.name = name;
    this.#settings = settings;
    this.#pluginList = pluginList;
    for (const key of ['remote.secretKey', 'remote.sessionToken', 'remote.token'] as const)
      this.#secrets.add(settings[key]);
    const logAt = (level: keyof Logger) => (fields: object, text: string) => {
      const { reason } = fields as { reason?: string };
      const clean = { connector: name, ...(reason !== undefined && { reason: this.#secrets.scrub(reason) }) };
      logger[level](clean, this.#secrets.scrub(text));
      if (level === 'warn' || level === 'error') this.#noteError(reason?.split('\n', 1)[0] ?? text);
    };
    const levels = { debug: logAt('debug'), info: logAt('info'), warn: logAt('warn'), error: logAt('error') };
    this.#services = { ask, logger: levels };
  }

  /** A changed definition restarts the plugin, which continues at the committed offsets. */
  async define(definition: Definition, written: unknown): Promise<void> {
    const { name } = this;
    const isUnchanged = JSON.stringify(written) === JSON.stringify(this.written);
    this.#refusals = [];
    if (isUnchanged) return;
    this.definition = definition;
    this.written = written;
    this.#secrets.include(definition.secrets);
    const source = {
      ...pluginSourceOf(this.#pluginList, this.#settings, { name, definition: written }),
      launch: definition.process === 'shared' ? this.#launchShared : undefined,
    };
    const { deadlineMs, onFailure } = source.worker;
    const { plugin, retryTopic } = namesOfConnector(name);
    const { reads, deadLetterTopic } = definition;
    const declaration = declare('connector', plugin, { patterns: [...reads, retryTopic], deadLetterTopic });
    const manifest: Manifest = {
      ...{ name: plugin, deadlineMs, onFailure, consumes: reads, declaration },
      ...{ intercepts: [], routesTo: [], events: false, authenticates: false, identifies: false },
    };
    if (this.#plugin !== undefined) {
      this.#services.logger.info({}, 'the definition has changed');
      return this.#plugin.replace(source, manifest);
    }
    this.#plugin = new PluginSupervisor(source, this.#services, () => this.#count(), manifest);
    await this.#pluginList.attach(this.#plugin);
  }

  refuse(problems: readonly Problem[]): void {
    const consequence = this.definition === undefined ? '' : ' (the previous definition stays in force)';
    this.#refusals = problems.map((problem) => new ConfigError([problem]).message + consequence);
    this.#noteError(this.#refusals[0] ?? '');
  }

  async remove(): Promise<void> {
    if (this.#plugin !== undefined) await this.#pluginList.detach(this.#plugin);
  }

  async setPaused(isPaused: boolean): Promise<void> {
    await this.#plugin?.setEnabled(!isPaused);
  }

  /** Ends the backoff of the blocked partitions, if this node has any. */
  async retry(): Promise<void> {
    if (this.#plugin?.stalls.length) await this.#plugin.restart();
  }

  sample(isMismatched: boolean): Sample[] {
    const { name } = this;
    const now = performance.now();
    this.#count();
    this.#history = [
      ...this.#history.filter(({ at }) => now - at <= RATE_MS),
      { at: now, written: this.#totals.written },
    ];
    const state = this.#state;
    const samples = Object.entries(COUNTERS).map(
      ([total, outcome]): Sample => [
        'connector_messages',
        [name, outcome.split('_m')[0] as string],
        this.#totals[total as 'written'],
      ],
    );
    // Without a sample, the alert of a paused connector clears at once.
    if (state === 'paused') return samples;
    const isFailing = isMismatched || state === 'invalid' || this.#obstacles.length > 0;
    return [['connector_failing', [name], Number(isFailing)], ...samples];
  }

  async report(withLag: boolean): Promise<ConnectorReport> {
    const { name, definition } = this;
    const secrets = this.#secrets;
    const { restarts = 0, memoryBytes = 0, partitions = 0 } = this.#plugin?.status ?? {};
    // The lag is unknown while a leader or the group's coordinator is changing.
    const lag = withLag ? await this.#lag().catch(() => null) : null;
    this.#count();
    const warnings = this.#plugin?.lastInstance?.report.metrics.flatMap((metric) => WARNINGS[metric.name] ?? []) ?? [];
    const obstacles = this.#obstacles;
    const problems = [...obstacles.map(({ text }) => text), ...this.#refusals, ...warnings];
    const [oldest = { at: 0, written: this.#totals.written }] = this.#history;
    const rate = ((this.#totals.written - oldest.written) * 1_000) / Math.max(1_000, performance.now() - oldest.at);
    return {
      name,
      from: definition ? sideText(definition.shown.from, definition.reads, secrets) : '',
      to: definition ? sideText(definition.shown.to, definition.writes, secrets) : '',
      deadLetterTopic: String(definition?.shown.deadLetterTopic ?? namesOfConnector(name).deadLetterTopic),
      blocked: (this.#plugin?.stalls ?? []).flatMap(({ place, offset, error }) => {
        const [, topic, partition] = /^(.+)\/(\d+)$/.exec(place) ?? [];
        return topic === undefined ? [] : { topic, partition: Number(partition), offset, error: secrets.scrub(error) };
      }),
      status: {
        ...{ node: this.#settings.node, state: this.#state, lag, rate: Math.round(rate * 10) / 10, ...this.#totals },
        ...{ lastError: this.#lastError.text, lastErrorAt: this.#lastError.at, restarts, memoryBytes },
        problems: problems.map((text) => secrets.scrub(text)),
        ...stalledSinceOf(obstacles.map(({ since }) => since)),
        partitions: definition?.source
          ? Number(this.#plugin?.state === 'running' && this.#plugin.lastInstance?.report.runsSingleton === true)
          : partitions,
        definition: definition ? JSON.stringify(definition.shown) : '',
      },
    };
  }

  get #obstacles(): readonly Obstacle[] {
    const { problems = [], crash } = this.#plugin ?? {};
    return crash === undefined || problems.some(({ isFailure }) => isFailure) ? problems : [crash, ...problems];
  }

  /** It is sent to other nodes, so it is `running` for a stalled connector. */
  get #state(): ConnectorState {
    if (this.#plugin?.state === 'disabled') return 'paused';
    if (this.#obstacles.some(({ isFailure }) => isFailure)) return 'retrying';
    if (this.#refusals.length > 0) return 'invalid';
    return this.#plugin?.state === 'running' ? 'running' : 'starting';
  }

  #noteError(text: string): void {
    const plain = text.replace(LOST_ACTOR, 'node $1 was unreachable');
    this.#lastError = { text: this.#secrets.scrub(plain), at: brokerNow() };
  }

  /** Each process counts from 0, and reports once more when it stops. */
  #count(): void {
    const process = this.#plugin?.lastInstance ?? null;
    this.#addReport();
    if (process === this.#counted.process) return;
    this.#counted = { process, written: 0, filtered: 0, deadLetters: 0, missed: 0 };
    this.#addReport();
  }

  #addReport(): void {
    const { process } = this.#counted;
    for (const [total, counter] of Object.entries(COUNTERS) as ['written', string][]) {
      const value = process?.report.metrics.find(({ name }) => name === counter)?.value ?? 0;
      this.#totals[total] += value - this.#counted[total];
      this.#counted[total] = value;
    }
  }

  /** What a source has yet to read, if it knows that and runs on this node. */
  get #backlog(): number | null {
    const report = this.#plugin?.state === 'running' ? this.#plugin.lastInstance?.report : undefined;
    const { value = -1 } = report?.metrics.find(({ name }) => name === 'backlog') ?? {};
    return report?.runsSingleton && value >= 0 ? value : null;
  }

  /** The first of the live nodes asks the other side, at most every few seconds. */
  async #backlogWhilePaused(): Promise<number | null> {
    const { broker } = this.#pluginList;
    const { kind, options } = this.definition?.source ?? {};
    if (kind?.backlog === undefined) return null;
    if (Math.min(...(await broker.gateway<number[]>({ type: 'liveNodes' }))) !== broker.node) return null;
    if (performance.now() > this.#pausedBacklog.until)
      this.#pausedBacklog = { until: performance.now() + BACKLOG_MS, count: kind.backlog(options as never) };
    return this.#pausedBacklog.count;
  }

  /** Of the partitions that this node leads. It needs no plugin, so it also grows while the connector is paused. */
  async #lag(): Promise<number | null> {
    const { definition, name } = this;
    if (definition?.sink === undefined) return this.#state === 'paused' ? this.#backlogWhilePaused() : this.#backlog;
    const { broker } = this.#pluginList;
    const { reads: topics, deadLetterTopic, start } = definition;
    const plan = planOf({
      name: namesOfConnector(name).plugin,
      consume: { topics, deadLetterTopic, handle: () => null },
    });
    const { patterns, group, reads } = plan as NonNullable<typeof plan>;
    const all = await broker.gateway<LedPartition[]>({ type: 'ledPartitions', patterns });
    const led = all.filter(({ topic }) => reads(topic.name));
    if (led.length === 0) return 0;
    const places = led.map(({ topic, index }) => ({ topic: topic.id, partition: index }));
    const { parts } = await broker.group({ call: 'committed', group, places });
    const lags = led.map(async ({ id }, index) => {
      const [begin, end] = await Promise.all([broker.offsetAt(id, 'begin'), broker.offsetAt(id, 'end')]);
      const committed = parts[index]?.offset ?? -1;
      return Math.max(0, end - Math.max(begin, committed < 0 && start === 'end' ? end : committed));
    });
    return (await Promise.all(lags)).reduce((sum, lag) => sum + lag, 0);
  }
}
