/**
 * Apps. An app is a user, rules, a quota and a virtual host with one name. Only its limits on partitions and stored
 * bytes are state of its own, and they apply to the topics with its prefix and to those of its keyed actors, whichever
 * user writes to them.
 */

import { AUTH_NAMESPACE, ruleKey } from '../access/access.ts';
import { ownerOfActors, pluginOfName } from '../components/actor-owners.ts';
import { isInbox } from '../components/keyed-actors.ts';
import { type Fault, fault } from '../faults.ts';
import { type Documents, parsedDocument } from '../metadata/documents.ts';
import { RESULT_PARTITIONS, resultsTopicOf } from '../queues/job.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../queues/named-queue.ts';
import { showBytes } from '../units.ts';

export const APP_DOCUMENTS = 'apps';
export const appKey = (name: string): string => `app/${name}`;

/** Without a dot, no app's prefix contains another's. Every protocol accepts these characters without escapes. */
export const isAppName = (name: string): boolean => /^[a-z][a-z0-9-]{0,62}$/.test(name);
export const APP_NAME_RULE = 'must have 1 to 63 lower-case letters, digits and hyphens, and start with a letter';

/** Null is unlimited. Rates are in bytes per second. */
export interface AppLimits {
  readonly partitionsMax: number | null;
  readonly storedBytesMax: number | null;
  readonly produceRate: number | null;
  readonly fetchRate: number | null;
  readonly requestPercentage: number | null;
}

export const APP_DEFAULTS: AppLimits = {
  partitionsMax: null,
  storedBytesMax: null,
  produceRate: 10 * 2 ** 20,
  fetchRate: 50 * 2 ** 20,
  requestPercentage: null,
};
export const APP_LIMITS = Object.keys(APP_DEFAULTS) as readonly (keyof AppLimits)[];
export const countsBytes = (limit: keyof AppLimits): boolean => /Bytes|Rate/.test(limit);

export function showLimit(limit: keyof AppLimits, value: number | null): string | number {
  if (value === null) return 'none';
  return countsBytes(limit) && value % 1_024 === 0 ? showBytes(value) : value;
}

export const GRANTS = ['produce', 'consume'] as const;
export type Grant = (typeof GRANTS)[number];

/** Part of the storage format. */
export interface AppRecord extends Pick<AppLimits, 'partitionsMax' | 'storedBytesMax'> {
  readonly name: string;
  readonly state: 'ready' | 'incomplete' | 'deleting';
  readonly vhostTopic: string;
  /** Unix ms. Absent if an earlier release has created the app. */
  readonly createdAt?: number | undefined;
  /** While it is incomplete: no client has its secrets yet, so the next attempt replaces them. */
  readonly needsSecrets?: boolean;
  /** While it is incomplete: identifies the latest attempt to create it. */
  readonly attempt?: string;
}

export interface App {
  readonly name: string;
  readonly state: AppRecord['state'];
  readonly limits: AppLimits;
  /** Topics outside its prefix. A final `*` makes a prefix. */
  readonly grants: Readonly<Record<Grant, readonly string[]>>;
  /** Unless it is `complete`, the bytes are a lower bound. */
  readonly usage: Readonly<Record<'topics' | 'partitions' | 'storedBytes', number>> & { readonly complete: boolean };
  /** Whether new messages are refused. */
  readonly full: boolean;
  /** Whether its user is banned. */
  readonly banned: boolean;
  /** The group of the identity provider whose members have the app's rights, and may manage its grants and secrets. */
  readonly team: string | null;
  /** During a rotation: when the previous secrets stop working, in Unix ms. */
  readonly previousSecretsUntil?: number;
}

/** One of an app's topics, with the bytes that count against the app's limit. */
export interface AppContent {
  readonly topic: string;
  readonly partitions: number;
  readonly bytes: number;
  /** The part of the bytes in delayed and undecided transactional messages, which are not in the topic yet. */
  readonly scheduledBytes: number;
  /** The part in retained MQTT messages, and in the copies that queues have made of waiting messages. */
  readonly copiedBytes: number;
}

export interface AppDetails extends App {
  readonly topics: readonly string[];
  /** Largest first. */
  readonly contents: readonly AppContent[];
  readonly connections: readonly { readonly protocol: string; readonly settings: Readonly<Record<string, string>> }[];
}

export interface AppSecrets {
  readonly password?: string;
  readonly signingKey?: string;
}

const GROUP_TOPIC_PREFIXES = [ROCKETMQ_RETRY_PREFIX, ROCKETMQ_DEAD_LETTER_PREFIX];
const OUTCOME_SUFFIXES = [retryTopicOf(''), deadLetterTopicOf(''), resultsTopicOf('')];
const ACTOR_OUTCOME_TOPIC = /^plugin\.[\w-]+\.(inbox\.reply|control|log)$/;

export const topicPrefixesOf = (app: string): string[] => ['', ...GROUP_TOPIC_PREFIXES].map((one) => `${one}${app}.`);
export const mqttTopicOf = (app: string): string => `${app}.mqtt`;

/** Consumers write to such a topic in order to finish a message, so it has a reserve beyond the app's limits. */
export const isOutcomeTopic = (topic: string): boolean =>
  GROUP_TOPIC_PREFIXES.some((prefix) => topic.startsWith(prefix)) ||
  OUTCOME_SUFFIXES.some((suffix) => topic.endsWith(suffix)) ||
  ACTOR_OUTCOME_TOPIC.test(topic);

/** Follows a refusal for `partitionsMax`, and explains the partitions that the broker has added to the app's own. */
export const outcomesText = (partitions: number): string =>
  `. A job queue takes the partitions of its topic, and ${Object.keys(RESULT_PARTITIONS).length + 1} more for its results and dead letters` +
  (partitions > 0 ? `; such topics have ${partitions} now` : '');

/** Such as `shop.dlq`: a queue or group that is named like the app would keep its messages there. */
export const isNamedAfterApp = (topic: string): boolean =>
  OUTCOME_SUFFIXES.includes(topic.slice(appNameOf(topic).length));

export const takenByApp = (app: string): Fault => ({
  ...fault(
    'INVALID_NAME',
    `a queue or group cannot be named ${app}, because its retries, dead letters and results would belong to the app ${app}`,
  ),
  hint: 'Choose another name.',
});

export const readAppDocument = <T>(documents: Documents, key: string): T | undefined =>
  parsedDocument(documents.get(APP_DOCUMENTS, key));

export const findApp = (documents: Documents, name: string): AppRecord | undefined =>
  readAppDocument(documents, appKey(name));

/** The app that has the topic's prefix, if there is one of this name. */
export function appNameOf(topic: string): string {
  const start = GROUP_TOPIC_PREFIXES.find((prefix) => topic.startsWith(prefix))?.length ?? 0;
  return topic.slice(start, Math.max(start, topic.indexOf('.', start)));
}

/** Like {@link appNameOf}, but the group and the topics of keyed actors give the app to which those belong. */
export const ownerNameOf = (documents: Documents, name: string): string =>
  ownerOfActors(documents, pluginOfName(name)) ?? appNameOf(name);

/** Changes whenever {@link appOfTopic} may have another result. */
export const ownersVersion = (documents: Documents): number =>
  documents.version(APP_DOCUMENTS) + documents.version(AUTH_NAMESPACE);

const soleSenders = new WeakMap<Documents, { version: number; byInbox: Map<string, AppRecord | undefined> }>();

/** The only app that has a grant to produce to an inbox. A grant for the topics of several plugins does not count. */
function soleSenderOf(documents: Documents, inbox: string): AppRecord | undefined {
  const version = ownersVersion(documents);
  const known = soleSenders.get(documents);
  const byInbox = known?.version === version ? known.byInbox : new Map<string, AppRecord | undefined>();
  if (byInbox.has(inbox)) return byInbox.get(inbox);
  const rule = { effect: 'allow', address: '*', action: 'write', type: 'topic', name: inbox, prefix: true } as const;
  const grants = [rule, { ...rule, prefix: false }, { ...rule, name: inbox.slice(0, -'inbox'.length) }];
  const senders = documents
    .list(APP_DOCUMENTS)
    .flatMap((document) => (document.key.startsWith(appKey('')) ? (parsedDocument<AppRecord>(document) ?? []) : []))
    .filter(({ name: user }) => grants.some((grant) => documents.get(AUTH_NAMESPACE, ruleKey({ ...grant, user }))));
  soleSenders.set(documents, { version, byInbox: byInbox.set(inbox, senders.length === 1 ? senders[0] : undefined) });
  return byInbox.get(inbox);
}

/**
 * The app for whose limits a topic counts. The inbox of actors that belong to no app counts for the app that sends to them,
 * if there is only one, because that app could otherwise store any amount there.
 */
export function appOfTopic(documents: Documents, topic: string): AppRecord | undefined {
  if (documents.version(APP_DOCUMENTS) === 0) return undefined;
  const byVhost = findApp(documents, topic.slice(topic.lastIndexOf('.') + 1));
  if (byVhost?.vhostTopic === topic) return byVhost;
  const owner = findApp(documents, ownerNameOf(documents, topic));
  return owner ?? (isInbox(topic) ? soleSenderOf(documents, topic) : undefined);
}
