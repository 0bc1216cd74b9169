/**
 * What each plugin, connector and kind of keyed actors reads and owns. These three are called components. A component
 * is declared in the metadata for as long as any node has it, also while it is paused, disabled or failing. All code
 * that needs to know whom a group or a topic belongs to asks here, and does not guess from the name.
 */
import type { Documents } from './metadata/documents.ts';
import { matchesTopic, PLUGIN_CONSUMERS } from './plugins.ts';

/** One {@link Declaration} for each component that consumes, under the name of its plugin. */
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
  /** Holds its positions. */
  readonly group: string;
  /** Includes the topics of its own that it reads, such as the retry topic. */
  readonly reads: readonly string[];
  /** The topics that only the component writes. They are the result of the records before its positions. */
  readonly state: readonly string[];
  /** The topics in which clients leave messages for this component alone. */
  readonly inputs: readonly string[];
  readonly deadLetterTopic: string;
}

export interface Component extends Declaration {
  /** False while the plugin is disabled or the connector is paused. */
  readonly isEnabled: boolean;
}

/** A wildcard leaves out the topics of components, which would feed a consumer its own output. */
const COMPONENT_TOPIC = /^plugin\.[\w-]+\.(dlq|repartition|(retry|state|inbox)(\..+)?)$/;

export const readsTopic = (
  { reads, deadLetterTopic }: Pick<Declaration, 'reads' | 'deadLetterTopic'>,
  topic: string,
): boolean =>
  topic !== deadLetterTopic && (COMPONENT_TOPIC.test(topic) ? reads.includes(topic) : matchesTopic(reads, topic));

/** Such as `connector crm`. */
export const titleOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `${kind === 'connector' ? 'connector' : 'plugin'} ${name}`;

export const stopCommandOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `callboard ${kind === 'connector' ? 'connector pause' : 'plugin disable'} ${name}`;

export const startCommandOf = ({ kind, name }: Pick<Declaration, 'kind' | 'name'>): string =>
  `callboard ${kind === 'connector' ? 'connector resume' : 'plugin enable'} ${name}`;

export class Components {
  readonly all: readonly Component[];
  readonly #byGroup: ReadonlyMap<string, Component>;

  constructor(all: readonly Component[]) {
    this.all = all;
    this.#byGroup = new Map(all.map((component) => [component.group, component]));
  }

  ownerOfGroup(group: string): Component | undefined {
    return this.#byGroup.get(group);
  }

  /** The component that has the topic as its state or as one of its own inputs. */
  ownerOfTopic(topic: string): Component | undefined {
    return this.all.find(({ state, inputs }) => matchesTopic(state, topic) || matchesTopic(inputs, topic));
  }

  ownerOfState(topic: string): Component | undefined {
    return this.all.find(({ state }) => matchesTopic(state, topic));
  }

  readersOf(topic: string): Component[] {
    return this.all.filter((component) => readsTopic(component, topic));
  }
}

const parsed = new WeakMap<Documents, { readonly version: number; readonly components: Components }>();

/** Parses the declarations again only when they have changed. */
export function componentsOf(documents: Documents): Components {
  const version =
    documents.version(DECLARATIONS) + documents.version(DISABLED_PLUGINS) + documents.version(PLUGIN_CONSUMERS);
  const known = parsed.get(documents);
  if (known?.version === version) return known.components;
  const all = documents.list(DECLARATIONS).map(
    ({ key, json }): Component => ({
      ...(JSON.parse(json) as Declaration),
      isEnabled: documents.get(DISABLED_PLUGINS, key) === undefined,
    }),
  );
  const components = new Components(all);
  parsed.set(documents, { version, components });
  return components;
}
