/**
 * Runs the alert rules on the controller. Rules, alerts and delivery positions are metadata documents, and an event is
 * recorded by compare-and-set before it is sent. It therefore happens once per cluster, also across a failover. A
 * standalone node whose disk hangs keeps the documents in memory meanwhile, so that it can report that disk.
 */
import { CallboardError } from '../../client/errors.ts';
import { ABSENT, versionConflict } from '../../model/metadata/versions.ts';
import type { Broker } from '../broker.ts';
import type { Sampler } from '../monitoring/sampler.ts';
import { AlertEvaluator, type AlertEvent, type AlertState } from './evaluator.ts';
import { type Notifier, notifiersOf } from './notifiers.ts';
import { type AlertRule, DEFAULT_RULES, MEASURES, NEWER_MEASURES, sectionOfAlert } from './rules.ts';

const RULES = 'alert-rules';
const ALERTS = 'alerts';
const NO_ALERTS: AlertState = { firing: [], events: [] };

/**
 * A controller of 0.6.0 evaluates no rule at all if an enabled one has a measure that it lacks. Such a rule
 * is therefore stored as disabled, with its real state in `isOn`. Part of the storage format.
 */
const storedForm = (rule: AlertRule): object =>
  rule.measure in NEWER_MEASURES ? { ...rule, enabled: false, isOn: rule.enabled } : rule;

function parseRule(json: string): AlertRule {
  const { isOn, ...rule } = JSON.parse(json);
  return { ...rule, enabled: isOn ?? rule.enabled };
}

export class Alerts {
  readonly #broker: Broker;
  readonly #sampler: Sampler;
  #evaluator = new AlertEvaluator();
  /** The documents that wait for the disk, by key. Null while it works. */
  #unsaved: Map<string, string> | null = null;

  constructor(broker: Broker, sampler: Sampler) {
    this.#broker = broker;
    this.#sampler = sampler;
  }

  /** A stored rule replaces the default of the same name. */
  async rules(): Promise<AlertRule[]> {
    const stored = (await this.#broker.readDocuments(RULES)).map(({ json }) => parseRule(json));
    return [...new Map([...DEFAULT_RULES, ...stored].map((rule) => [rule.name, rule])).values()];
  }

  /** The version of each rule, by name. A built-in rule has 0 until it is changed. */
  async versions(): Promise<Map<string, number>> {
    const stored = (await this.#broker.readDocuments(RULES)).map(({ key, version }) => [key, version] as const);
    return new Map([...DEFAULT_RULES.map(({ name }) => [name, 0] as const), ...stored]);
  }

  async setRule(name: string, rule: AlertRule | null, ifVersion?: string): Promise<void> {
    const current = (await this.versions()).get(name);
    const conflict = versionConflict(`alert rule ${name}`, String(current ?? ABSENT), ifVersion);
    if (conflict !== null) throw CallboardError.from(conflict);
    const json = rule && JSON.stringify(storedForm(rule));
    await this.#broker.writeDocuments(RULES, [{ key: name, json, ...(ifVersion && { ifVersion: current ?? 0 }) }]);
  }

  async state(): Promise<AlertState> {
    return (await this.#read('state', NO_ALERTS)).value;
  }

  async run(signal: AbortSignal): Promise<void> {
    if (!this.#broker.host.isController()) {
      this.#evaluator = new AlertEvaluator();
      return;
    }
    const snapshot = await this.#sampler.snapshot(this.#broker.settings['alerts.intervalMs'] / 2);
    const { nodes: members, node } = snapshot.cluster;
    if (members.length === 0 && snapshot.nodes.get(node)?.status.storage.stallMs) this.#unsaved ??= new Map();
    else await this.#save();
    const { value: before, version } = await this.#read('state', NO_ALERTS);
    const rules = await this.rules();
    const after = this.#evaluator.evaluate(before, rules, (measure) => MEASURES[measure].read(snapshot), snapshot.at);
    if (after !== before) await this.#write('state', after, version);
    const deliveries = notifiersOf(this.#broker, signal).map((notifier) =>
      this.#deliver(notifier, after.events, rules, snapshot.cluster.cluster).catch((error: Error) => {
        if (!signal.aborted)
          this.#broker.host.logger.warn(
            { target: notifier.name, error: error.message },
            'failed to send an alert; will retry',
          );
      }),
    );
    await Promise.all(deliveries);
  }

  async #deliver(
    { name, send }: Notifier,
    events: readonly AlertEvent[],
    rules: readonly AlertRule[],
    cluster: string,
  ): Promise<void> {
    let { value: delivered, version } = await this.#read(name, 0);
    for (const event of events.filter(({ id }) => id > delivered)) {
      const manual = sectionOfAlert(rules.find((rule) => rule.name === event.rule)?.measure);
      await send(JSON.stringify({ cluster, ...event, manual }));
      version = await this.#write(name, event.id, version);
    }
  }

  async #read<T>(key: string, initial: T): Promise<{ value: T; version: number }> {
    const unsaved = this.#unsaved?.get(key);
    if (unsaved !== undefined) return { value: JSON.parse(unsaved), version: 0 };
    const document = (await this.#broker.readDocuments(ALERTS)).find((document) => document.key === key);
    return document ? { value: JSON.parse(document.json), version: document.version } : { value: initial, version: 0 };
  }

  async #save(): Promise<void> {
    const writes = [...(this.#unsaved ?? [])].map(([key, json]) => ({ key, json }));
    if (writes.length > 0) await this.#broker.writeDocuments(ALERTS, writes);
    this.#unsaved = null;
  }

  async #write(key: string, value: unknown, ifVersion: number): Promise<number> {
    if (this.#unsaved?.set(key, JSON.stringify(value))) return ifVersion;
    return this.#broker.writeDocuments(ALERTS, [{ key, json: JSON.stringify(value), ifVersion }]);
  }
}
