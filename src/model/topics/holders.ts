/**
 * Decides which consumers keep a topic's records beyond its retention. Unless `keepUnconsumed` is set, the age limit waits
 * for work: for queues, for plugins, connectors and keyed actors, and for unresolved dead letters. Consumer groups, share
 * groups and RocketMQ's groups follow retention.
 */

import { printable } from '../../base/printable.ts';
import { qualifiedName } from '../amqp/mapping.ts';
import { componentsOf, groupOfPlugin, stopCommandOf } from '../components/components.ts';
import { namesOfConnector } from '../components/connectors.ts';
import type { Documents } from '../metadata/documents.ts';
import type { ConsumerKind } from '../operations/impact.ts';
import { consumerText } from '../operations/impact-text.ts';
import { deadLetterTopicOf, definitionOf, isPopQueue, QUEUE_DOCUMENTS } from '../queues/named-queue.ts';
import type { QueueRef, QueueSettings } from '../queues/queue.ts';

/** A consumer that needs a partition's records. For dead letters, the name is that of their queue or group. */
export interface Holder {
  readonly kind: ConsumerKind;
  readonly name: string;
}

/** A partition remembers this many of its holders, in order to name them. */
export const HOLDERS_MAX = 10;

const SUFFIX = deadLetterTopicOf('');

const known = new WeakMap<Documents, { readonly version: string; readonly owners: ReadonlyMap<string, string> }>();

/** By topic: the name under which its dead letters are listed, which is that of a queue, a component's group or the topic. */
export function deadLetterOwners(documents: Documents): ReadonlyMap<string, string> {
  const components = componentsOf(documents).all.map(
    ({ deadLetterTopic: topic, group }) => [topic, hasOwnName(topic) ? topic : group] as const,
  );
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

/** Whether a dead-letter topic is known as such only through the definition of its queue or component. */
export const hasOwnName = (topic: string): boolean => topic !== '' && !topic.endsWith(SUFFIX);

/** Undefined if the topic holds no dead letters. Those of a group or of a deleted queue are known by the topic's name. */
export function deadLettersIn(documents: Documents, topic: string): Holder | undefined {
  const name = deadLetterOwners(documents).get(topic) ?? (topic.endsWith(SUFFIX) ? topic.slice(0, -SUFFIX.length) : '');
  return name === '' ? undefined : { kind: 'dead letters', name };
}

/** Whether it is the built-in queue that records which dead letters of a topic are resolved. It is named like that topic. */
export const tracksDeadLetters = (
  documents: Documents,
  { ref, settings }: { readonly ref: QueueRef; readonly settings: QueueSettings },
  topic: string | undefined,
): boolean =>
  'topic' in ref &&
  ref.name === topic &&
  !isPopQueue(ref, settings) &&
  definitionOf(documents, topic).kind === 'unused';

export const isShareGroup = (documents: Documents, name: string): boolean =>
  definitionOf(documents, name).share.defaultIsolation !== undefined;

/** A mapping holds the retained messages that wait for a right. The prefix of MQTT's default topic is empty. */
export const mqttMapping = (prefix: string): Holder => ({
  kind: 'mapping',
  name: prefix === '' ? 'MQTT default topic' : `MQTT prefix ${prefix}`,
});

const DELAYED_EXCHANGE = ' (delayed exchange)';

/** An internal queue of withheld or held messages goes by the queue or exchange whose removal discards them. */
export function amqpHolder(vhost: string, queue: string): Holder {
  const key = /^(?:\/[^/]*\/)?amq\.(?:with)?held\.(\[.*)$/s.exec(queue)?.[1];
  const [purpose, name] = JSON.parse(key ?? '[]') as string[];
  const suffix = purpose === 'exchange' || purpose === 'delay' ? DELAYED_EXCHANGE : '';
  return { kind: 'amqp queue', name: name === undefined ? queue : qualifiedName(vhost, name) + suffix };
}

function amqpRemedyFor(qualified: string): string {
  const [, vhost, name = ''] = /^(?:\/([^/]*)\/)?(.*)$/s.exec(qualified) ?? [];
  const query = `?${vhost ? `vhost=${vhost}&` : ''}name=${encodeURIComponent(name.replace(DELAYED_EXCHANGE, ''))}`;
  return name.endsWith(DELAYED_EXCHANGE)
    ? `See "callboard acl delegations" for a missing right, or delete the exchange in the portal or with "DELETE /api/v1/amqp/exchange${query}" of the admin API.`
    : `Consume its messages, or purge or delete it in the portal. The admin API purges it with "POST /api/v1/amqp/queue/purge${query}". If its messages are withheld, "callboard acl delegations" says why.`;
}

function remedyFor({ kind, name }: Holder, topic: string): string {
  const shown = printable(name);
  const reset = (group: string): string => `"callboard group reset ${group} --topic ${topic} --to end"`;
  switch (kind) {
    case 'queue':
      return `Run its workers, or give its messages up with "callboard queue purge ${shown}" or "callboard queue delete ${shown}".`;
    case 'dead letters':
      return `Resolve them with "callboard dlq redrive ${shown} --all${name === topic ? ' --to TOPIC' : ''}" or "callboard dlq delete ${shown} --all".`;
    case 'group':
      return `Let it catch up, or give its messages up with ${reset(shown)}.`;
    case 'plugin':
    case 'actors':
    case 'connector': {
      const group = groupOfPlugin(kind === 'connector' ? namesOfConnector(name).plugin : name);
      const ofRoutes = kind === 'plugin' ? ' If it routes this topic, remove the plugin instead.' : '';
      return `Let it catch up, or give its messages up with "${stopCommandOf({ kind, name })}" and ${reset(group)}.${ofRoutes}`;
    }
    case 'amqp queue':
      return amqpRemedyFor(name);
    case 'mqtt session':
      return 'Find them with "callboard mqtt session list --most-queued". Let their clients connect, or give their messages up with "callboard mqtt session delete CLIENT-ID".';
    case 'mapping':
      return `Its retained messages are withheld. Restore the right that "callboard acl delegations" names, or make MQTT's retained topic writable.${name === mqttMapping('').name ? '' : ` To give them up, run "callboard topic alter ${topic} --set mqttPrefix=".`}`;
    default:
      return 'Consume or purge the messages.';
  }
}

/** Names a holder, and the command that frees what it holds. */
export const holderText = (holder: Holder, topic: string): string =>
  `Retention of ${topic} waits for ${consumerText(holder)}. ${remedyFor(holder, topic)}`;

/** For a user who may not describe the holder, such as the owner of a topic that another app has read. */
export const unnamedHolderText = (topic: string): string =>
  `Retention of ${topic} waits for a consumer that is not named here. An administrator can see and delete it. To give up the expired messages of all consumers, run "callboard topic alter ${topic} --set keepUnconsumed=false".`;
