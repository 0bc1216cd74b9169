/**
 * What each plugin, connector and kind of keyed actors reads and owns. These three are called components. A component
 * is declared in the metadata for as long as a node has it, also while it is paused, disabled or failing. After its
 * removal, the declaration stays for as long as its offsets or topics do. All code that needs to know whom a group or a
 * topic belongs to asks here.
 */

import type { Documents } from '../metadata/documents.ts';
import { deadLetterTopicOf, retryTopicOf } from '../queues/named-queue.ts';
import { namesOfConnector } from './connectors.ts';
import { actorTopicsOf } from './keyed-actors.ts';
import { matchesTopic, PLUGIN_CONSUMERS, pluginOfGroup } from './plugins.ts';

/** One {@link StoredDeclaration} for each component, under the name of its plugin. */
export const DECLARATIONS = 'plugin-start/declarations';
/** A disabled plugin or paused connector has a document under the name of its plugin. */
export const DISABLED_PLUGINS = 'disabled-plugins';

export const COMPONENT_KINDS = ['plugin', 'connector', 'actors'] as const;
export type ComponentKind = (typeof COMPONENT_KINDS)[number];

/** Part of the data format. Each list has topic patterns. */
export interface Declaration {
  readonly kind: ComponentKind;
  /** The name that its commands take. For a connector, that is not the name of its plugin. */
  readonly name: string;
  /** Holds its offsets. */
  readonly group: string;
  /** Empty for a plugin that does not consume, which then owns no group either. */
  readonly reads: readonly string[];
  /** The topics that only the component writes. They are the result of the records before its offsets. */
  readonly state: readonly string[];
  /** The topics in which clients leave messages for this component alone. It reads them too. */
  readonly inputs: readonly string[];
  /** The topics that it creates only when it starts, and needs for its replies. */
  readonly outputs: readonly string[];
  readonly deadLetterTopic: string;
}

export interface StoredDeclaration extends Declaration {
  /** When the declaration last changed, or the component was removed, in Unix ms. */
  readonly changedAt: number;
  readonly isRemoved?: true;
  /** No live node has it, but a node that is down may. */
  readonly isAbsent?: true;
}

export interface Component extends StoredDeclaration {
  /** False while the plugin is disabled or the connector is paused, and while no live node has it. */
  readonly isEnabled: boolean;
}

/** What a plugin's code says that it consumes. */
export interface Consumed {
  /** With the topics of its own that it reads. */
  readonly patterns: readonly string[];
  readonly deadLetterTopic?: string;
  readonly hasStore?: boolean;
}

const CONNECTOR_PREFIX = namesOfConnector('').plugin;
const TOPIC_PREFIX = 'plugin.';
/** A wildcard leaves out the topics of components, which would feed a consumer its own output. */
const COMPONENT_TOPIC = /^plugin\.[\w-]+\.(dlq|log|repartition|control|(retry|state|inbox)(\..+)?)$/;

export const groupOfPlugin = (plugin: string): string => TOPIC_PREFIX + plugin;

/** @param consumed undefined for a plugin that does not consume. */
export function declare(kind: ComponentKind, plugin: string, consumed?: Consumed): Declaration {
  const group = groupOfPlugin(plugin);
  const name = kind === 'connector' ? plugin.slice(CONNECTOR_PREFIX.length) : plugin;
  const common = { kind, name, group, deadLetterTopic: consumed?.deadLetterTopic ?? deadLetterTopicOf(group) };
  if (consumed === undefined) return { ...common, reads: [], state: [], inputs: [], outputs: [] };
  const retry = retryTopicOf(group);
  const { inbox, reply, repartition, state, control } = actorTopicsOf(plugin);
  const reads = [...new Set(consumed.patterns)];
  if (kind === 'actors')
    return { ...common, reads, state: [state, repartition], inputs: [inbox, retry, control], outputs: [reply] };
  const stores = consumed.hasStore || kind === 'connector' ? [state, `${state}.*`] : [];
  return { ...common, reads, state: stores, inputs: [retry, `${retry}.*`], outputs: [] };
}

/** For a component that has last run on a release that recorded only the topics that it reads, or nothing. */
export function presumeDeclaration(plugin: string, reads: readonly string[]): Declaration {
  const hasActors = reads.includes(actorTopicsOf(plugin).repartition);
  const kind = plugin.startsWith(CONNECTOR_PREFIX) ? 'connector' : hasActors ? 'actors' : 'plugin';
  return declare(kind, plugin, { patterns: reads, hasStore: true });
}

export const readsTopic = (
  { reads, deadLetterTopic }: Pick<Declaration, 'reads' | 'deadLetterTopic'>,
  topic: string,
): boolean =>
  topic !== deadLetterTopic && (COMPONENT_TOPIC.test(topic) ? reads.includes(topic) : matchesTopic(reads, topic));

/** Whether the component gets the topic's messages, now or once it is resumed. */
export const consumesTopic = (component: StoredDeclaration, topic: string): boolean =>
  !component.isRemoved && (readsTopic(component, topic) || matchesTopic(component.inputs, topic));

export const ownsTopic = ({ state, inputs, outputs }: Declaration, topic: string): boolean =>
  [state, inputs, outputs].some((patterns) => matchesTopic(patterns, topic));

/** Such as `connector crm`. */
export const titleOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `${kind === 'connector' ? 'connector' : 'plugin'} ${name}`;

export const stopCommandOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `callboard ${kind === 'connector' ? 'connector pause' : 'plugin disable'} ${name}`;

export const startCommandOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `callboard ${kind === 'connector' ? 'connector resume' : 'plugin enable'} ${name}`;

export class Components {
  /** Without those that were removed. */
  readonly all: readonly Component[];
  readonly #byGroup: ReadonlyMap<string, Component>;

  constructor(declared: readonly Component[]) {
    this.all = declared.filter(({ isRemoved }) => !isRemoved);
    this.#byGroup = new Map(declared.map((component) => [component.group, component]));
  }

  /** The groups that may have offsets, also those of removed components. */
  get groups(): string[] {
    return [...this.#byGroup.values()].flatMap(({ group, reads }) => (reads.length > 0 ? group : []));
  }

  /** Also a component that was removed, or that does not consume. */
  declaredFor(group: string): Component | undefined {
    return this.#byGroup.get(group);
  }

  ownerOfGroup(group: string): Component | undefined {
    const component = this.#byGroup.get(group);
    return component === undefined || component.isRemoved || component.reads.length === 0 ? undefined : component;
  }

  ownerOfTopic(topic: string): Component | undefined {
    return this.all.find((component) => ownsTopic(component, topic));
  }

  ownerOfState(topic: string): Component | undefined {
    return this.all.find(({ state }) => matchesTopic(state, topic));
  }

  readersOf(topic: string): Component[] {
    return this.all.filter((component) => consumesTopic(component, topic));
  }
}

/** False for all topics that no component can own. It is cheap enough for every batch. */
export const mayBeOwned = (topic: string): boolean => topic.startsWith(TOPIC_PREFIX);

const parsed = new WeakMap<Documents, { readonly version: number; readonly components: Components }>();

/** Parses the declarations again only when they have changed. */
export function componentsOf(documents: Documents): Components {
  const version =
    documents.version(DECLARATIONS) + documents.version(DISABLED_PLUGINS) + documents.version(PLUGIN_CONSUMERS);
  const known = parsed.get(documents);
  if (known?.version === version) return known.components;
  const declarations = new Map<string, StoredDeclaration>();
  for (const { key, json } of documents.list(PLUGIN_CONSUMERS))
    declarations.set(pluginOfGroup(key), { ...presumeDeclaration(pluginOfGroup(key), JSON.parse(json)), changedAt: 0 });
  for (const { key, json } of documents.list(DECLARATIONS)) declarations.set(key, JSON.parse(json));
  const components = new Components(
    Array.from(declarations, ([plugin, declaration]) => ({
      ...declaration,
      isEnabled:
        !declaration.isRemoved && !declaration.isAbsent && documents.get(DISABLED_PLUGINS, plugin) === undefined,
    })),
  );
  parsed.set(documents, { version, components });
  return components;
}
