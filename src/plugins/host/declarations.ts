/**
 * Keeps the declarations in the metadata in line with the plugins and connectors that the nodes have. Each node
 * declares its own, so while their settings differ, the declaration changes back and forth. That is the safe case,
 * because offsets outlive each change by their whole retention.
 */

import { setTimeout } from 'node:timers/promises';
import type { OwnerChange } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import type { Logger } from '../../../runtime/ports.ts';
import {
  DECLARATIONS,
  type Declaration,
  groupOfPlugin,
  ownsTopic,
  presumeDeclaration,
  type StoredDeclaration,
} from '../../model/components/components.ts';
import { ADDED_PLUGINS, PLUGIN_CONSUMERS, pluginOfGroup } from '../../model/components/plugins.ts';
import type { NodeId } from '../../model/ids.ts';
import { storeOwner } from '../owner.ts';
import { warnOfStores } from '../unused-stores.ts';
import { askNodes } from './changes.ts';
import type { PluginList } from './plugin-list.ts';

const CHECK_MS = 30_000;
const RETRY_MS = 1_000;
const SETTLE_MS_MAX = 5_000;
/** The state or dead letters that a component has left behind. */
const LEFT_TOPIC = /^plugin\.(?:([\w-]+)\.state(?:$|\.)|(connector-[\w-]+)\.dlq$)/;

interface Entry {
  readonly declaration: StoredDeclaration;
  /** Of its document, or 0 if it has none yet. */
  readonly version: number;
}

const isSame = ({ changedAt: _, ...stored }: StoredDeclaration, wanted: Declaration): boolean =>
  JSON.stringify(stored) === JSON.stringify(wanted);

export class Declarations {
  readonly #pluginList: PluginList;
  readonly #logger: Logger;
  /** This node's declarations at the last update. */
  #checked = '';
  #checkAt = 0;
  #updating: Promise<void> = Promise.resolve();
  #pending = 0;
  #isStarted = false;

  constructor(pluginList: PluginList, logger: Logger) {
    this.#pluginList = pluginList;
    this.#logger = logger;
  }

  /** Call once the shards are running. */
  start(): void {
    this.#isStarted = true;
    this.check();
  }

  /** Called every second, and when a plugin has changed. */
  check(): void {
    if (this.#isStarted && this.#pending === 0 && (performance.now() >= this.#checkAt || this.#own !== this.#checked))
      void this.#updateInTurn();
  }

  /** Call after a change of the plugins or connectors. If the update fails or is slow, a later check repeats it. */
  async settle(): Promise<void> {
    await Promise.race([this.#updateInTurn(), setTimeout(SETTLE_MS_MAX, undefined, { ref: false })]);
  }

  #updateInTurn(): Promise<void> {
    this.#pending++;
    this.#updating = this.#updating.then(async () => {
      this.#checked = this.#own;
      try {
        await this.#update();
        this.#checkAt = performance.now() + CHECK_MS;
      } catch (error) {
        this.#logger.debug({ error: String(error) }, 'cannot update the declarations of the plugins');
        this.#checkAt = performance.now() + RETRY_MS;
      }
      this.#pending--;
      if (this.#own !== this.#checked) this.check();
    });
    return this.#updating;
  }

  get #own(): string {
    return JSON.stringify([this.#pluginList.names, [...this.#pluginList.declarations]]);
  }

  async #update(): Promise<void> {
    const pluginList = this.#pluginList;
    const { broker } = pluginList;
    await pluginList.reach((await broker.readDocuments(ADDED_PLUGINS, pluginList.addedVersion)).version);
    const topics = (await broker.topics()).map(({ name }) => name);
    const entries = await this.#read(topics);
    if (pluginList.isStopped) return;
    for (const [plugin, declaration] of pluginList.declarations) {
      const entry = entries.get(plugin);
      if (entry === undefined || entry.version === 0 || !isSame(entry.declaration, declaration))
        await this.#write(plugin, { ...declaration, changedAt: brokerNow() }, entry?.version ?? 0);
    }
    const absent = [...entries].filter(([plugin]) => !pluginList.names.includes(plugin));
    const isAnyInDoubt = absent.some(([, { declaration }]) => !declaration.isRemoved);
    const { names, isComplete } = isAnyInDoubt ? await this.#askNodes() : { names: [], isComplete: true };
    for (const [plugin, entry] of absent.filter(([plugin]) => !names.some((name) => name === plugin))) {
      const { declaration, version } = entry;
      if (isComplete || declaration.isRemoved) await this.#retire(plugin, entry, topics);
      else if (!declaration.isAbsent) await this.#write(plugin, { ...declaration, isAbsent: true }, version);
    }
  }

  /** Adds the components that have last run on an earlier release, which wrote no declarations. */
  async #read(topics: readonly string[]): Promise<Map<string, Entry>> {
    const { broker } = this.#pluginList;
    const entries = new Map<string, Entry>();
    const presume = (plugin: string, reads: readonly string[]): void => {
      entries.set(plugin, { declaration: { ...presumeDeclaration(plugin, reads), changedAt: 0 }, version: 0 });
    };
    for (const topic of topics) {
      const [, withState, plugin = withState] = LEFT_TOPIC.exec(topic) ?? [];
      if (plugin !== undefined) presume(plugin, []);
    }
    for (const { key, json } of (await broker.readDocuments(PLUGIN_CONSUMERS)).documents)
      presume(pluginOfGroup(key), JSON.parse(json));
    for (const { key, json, version } of (await broker.readDocuments(DECLARATIONS)).documents)
      entries.set(key, { declaration: JSON.parse(json), version });
    return entries;
  }

  /** The plugins of the live nodes, and whether those are all nodes. */
  async #askNodes(): Promise<{ names: string[]; isComplete: boolean }> {
    const { broker } = this.#pluginList;
    const live = await broker.gateway<NodeId[]>({ type: 'liveNodes' });
    const all = await broker.gateway<NodeId[]>({ type: 'allNodes' });
    const names = await askNodes<string>(broker, live, { action: 'names', name: '' });
    return { names, isComplete: all.every((node) => live.includes(node)) };
  }

  /** Marks a component as removed, and forgets it once it has left nothing behind. */
  async #retire(plugin: string, { declaration, version }: Entry, topics: readonly string[]): Promise<void> {
    const { broker } = this.#pluginList;
    const group = groupOfPlugin(plugin);
    if (!declaration.isRemoved) {
      await this.#write(plugin, { ...declaration, changedAt: brokerNow(), isRemoved: true }, version);
      if ((await broker.readDocuments(PLUGIN_CONSUMERS)).documents.some(({ key }) => key === group))
        await broker.writeDocuments(PLUGIN_CONSUMERS, [{ key: group, json: null }]);
      if (declaration.kind !== 'connector') await warnOfStores(broker, group, (text) => this.#logger.warn({}, text));
      return;
    }
    // A store outlives the code that used it.
    const owner = presumeDeclaration(plugin, []);
    if (topics.some((topic) => topic === owner.deadLetterTopic || ownsTopic(owner, topic))) return;
    const { parts } = await broker.group({ call: 'committed', group } as const);
    if (parts.length > 0) return;
    await this.#write(plugin, null, version);
    await storeOwner(broker, plugin, await broker.gateway<OwnerChange>({ type: 'chooseOwner', plugin }));
  }

  #write(key: string, declaration: StoredDeclaration | null, ifVersion: number): Promise<unknown> {
    const json = declaration && JSON.stringify(declaration);
    return this.#pluginList.broker.writeDocuments(DECLARATIONS, [{ key, json, ifVersion }]);
  }
}
