/**
 * Decides which consumers keep a topic's records beyond its retention. Unless `keepUnconsumed` is set, the age limit waits
 * for work: for queues, for plugins, connectors and keyed actors, and for unresolved dead letters. Consumer groups, share
 * groups and RocketMQ's groups follow retention.
 */
import { componentsOf, groupOfPlugin, stopCommandOf } from './components.ts';
import { namesOfConnector } from './connectors.ts';
import type { ConsumerKind } from './impact.ts';
import { consumerText } from './impact-text.ts';
import type { Documents } from './metadata/documents.ts';
import { deadLetterTopicOf, definitionOf, QUEUE_DOCUMENTS } from './named-queue.ts';
import { printable } from './printable.ts';

/** A consumer that needs a partition's records. For dead letters, the name is that of their queue or group. */
export interface Holder {
  readonly kind: ConsumerKind;
  readonly name: string;
}

/** A partition remembers this many of its holders, in order to name them. */
export const HOLDERS_MAX = 10;

const SUFFIX = deadLetterTopicOf('');

const known = new WeakMap<Documents, { readonly version: string; readonly owners: ReadonlyMap<string, string> }>();

/** By topic: a queue, or the group of a component, whose dead letters it holds. */
export function deadLetterOwners(documents: Documents): ReadonlyMap<string, string> {
  const components = componentsOf(documents).all.map(({ deadLetterTopic, group }) => [deadLetterTopic, group] as const);
  const version = `${documents.version(QUEUE_DOCUMENTS)} ${components}`;
  const cached = known.get(documents);
  if (cached?.version === version) return cached.owners;
  const queues = documents.list(QUEUE_DOCUMENTS).map(({ key }) => definitionOf(documents, key));
  const owners = new Map([
    ...components,
    ...queues.map(({ settings, name }) => [settings.deadLetterTopic ?? '', name] as const),
  ]);
  known.set(documents, { version, owners });
  return owners;
}

/** Undefined if the topic holds no dead letters. Those of a group or of a deleted queue are known by the topic's name. */
export function deadLettersIn(documents: Documents, topic: string): Holder | undefined {
  const name = deadLetterOwners(documents).get(topic) ?? (topic.endsWith(SUFFIX) ? topic.slice(0, -SUFFIX.length) : '');
  return name === '' ? undefined : { kind: 'dead letters', name };
}

export const isShareGroup = (documents: Documents, name: string): boolean =>
  definitionOf(documents, name).share.defaultIsolation !== undefined;

function remedyFor({ kind, name }: Holder, topic: string): string {
  const shown = printable(name);
  const reset = (group: string): string => `"callboard group reset ${group} --topic ${topic} --to end"`;
  switch (kind) {
    case 'queue':
      return `Run its workers, or give its messages up with "callboard queue purge ${shown}" or "callboard queue delete ${shown}".`;
    case 'dead letters':
      return `Resolve them with "callboard dlq redrive ${shown} --all" or "callboard dlq delete ${shown} --all".`;
    case 'group':
      return `Let it catch up, or give its messages up with ${reset(shown)}.`;
    case 'plugin':
    case 'actors':
    case 'connector': {
      const group = groupOfPlugin(kind === 'connector' ? namesOfConnector(name).plugin : name);
      return `Let it catch up, or give its messages up with "${stopCommandOf({ kind, name })}" and ${reset(group)}.`;
    }
    default:
      return 'Consume or purge the messages.';
  }
}

/** Names a holder, and the command that frees what it holds. */
export const holderText = (holder: Holder, topic: string): string =>
  `Retention of ${topic} waits for ${consumerText(holder)}. ${remedyFor(holder, topic)}`;
