/** Copies the source's ACL rules for mirrored topics and what uses them, and removes those that it has lost. */

import { planRules } from '../../../src/core/access/mirrored-rules.ts';
import { AUTH_NAMESPACE } from '../../../src/core/access/policy.ts';
import type { AclRule } from '../../../src/model/access/access.ts';
import { vhostOf, vhostPrefix } from '../../../src/model/amqp/mapping.ts';
import { type Mirror, mirrorDocumentsUnder, mirrorKeys } from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { sourceRules } from '../kafka/administration.ts';
import { allRules } from '../kafka/callboard.ts';
import type { Source } from '../kafka/source.ts';

const BEYOND_KAFKA: readonly AclRule['type'][] = ['queue', 'exchange', 'mqtt', 'mqttClient'];

/** The topic of MQTT or of a virtual host. Once it is promoted, the rule no longer follows the source. */
function carrierOf({ init: { mqtt, amqp }, client }: MirrorHost, { type, name }: AclRule): string {
  if (type === 'mqtt' || type === 'mqttClient') return mqtt.topic;
  if (!name.startsWith('/')) return amqp.topicOf('/')[0];
  for (const { settings } of client.topics.all())
    if (settings.amqpExchange && name.startsWith(vhostPrefix(vhostOf(settings))))
      return amqp.topicOf(vhostOf(settings))[0];
  return '';
}

/** The rules to add, the keys of those to remove, and notes on the rules that have no equivalent here. */
function* changesOf(host: MirrorHost, source: Source, mirror: Mirror) {
  const bindings = yield* sourceRules(source);
  const all = yield* allRules(source);
  const found = bindings.filter((rule) => typeof rule !== 'string');
  const { documents } = host.metadata;
  const prefix = mirrorKeys.rule(mirror.id);
  const marked = mirrorDocumentsUnder(documents, prefix).map(({ key }) => key.slice(prefix.length));
  const stored = (key: string): AclRule | null => JSON.parse(documents.get(AUTH_NAMESPACE, key)?.json ?? 'null');
  const topics = (isPromoted: boolean): string[] =>
    host.topicsOf(mirror).flatMap((topic) => ((topic.mirror?.state === 'promoted') === isPromoted ? topic.name : []));
  const copied = marked.flatMap((key) => stored(key) ?? []);
  const hasMoved = (rule: AclRule): boolean =>
    all === null || host.metadata.topic(carrierOf(host, rule))?.mirror?.state === 'promoted';
  for (const rule of [...copied.filter(hasMoved), ...(all ?? []).filter((one) => !hasMoved(one))])
    if (BEYOND_KAFKA.includes(rule.type)) found.push(rule);
  const { wanted, notes } = planRules(found, { ...mirror, following: topics(false), promoted: topics(true), copied });
  const added = [...wanted].filter(([key]) => stored(key) === null);
  // Deny rules come first and go last, because a large change is not atomic.
  const isDenial = (key: string): number => Number(stored(key)?.effect === 'deny');
  const removed = marked.filter((key) => !wanted.has(key)).sort((one, other) => isDenial(one) - isDenial(other));
  const uncopied = bindings.flatMap((rule) => (typeof rule === 'string' ? `not copied: ${rule}` : []));
  return { added, removed, notes: [...uncopied, ...notes] };
}

/** Describes the rules that only one side has. */
export function* aclDifferences(host: MirrorHost, source: Source, mirror: Mirror): Task<string[]> {
  const { added, removed } = yield* changesOf(host, source, mirror);
  const textOf = ({ effect, user, action, type, name }: AclRule): string =>
    `the ACL rule "${effect} ${user} ${action} ${type} ${name}"`;
  const own = removed.flatMap((key) => host.metadata.documents.get(AUTH_NAMESPACE, key)?.json ?? []);
  return [
    ...added.map(([, rule]) => `only the source has ${textOf(rule)}`),
    ...own.map((json) => `the source no longer has ${textOf(JSON.parse(json))}`),
  ];
}

/** Returns notes on the rules that have no equivalent here. */
export function* syncAcls(host: MirrorHost, source: Source, mirror: Mirror): Task<{ notes: string[] }> {
  const { added, removed, notes } = yield* changesOf(host, source, mirror);
  const prefix = mirrorKeys.rule(mirror.id);
  // A rule is marked before it is added and after it is removed, so that a crash leaves none that the mirror has forgotten.
  yield* host.write(added.map(([key]) => ({ key: prefix + key, json: 'true' })));
  const denialsFirst = added.toSorted(([, one], [, other]) => other.effect.localeCompare(one.effect));
  const additions = denialsFirst.map(([key, rule]) => ({ key, json: JSON.stringify(rule) }));
  yield* host.write([...additions, ...removed.map((key) => ({ key, json: null }))], AUTH_NAMESPACE);
  yield* host.write(removed.map((key) => ({ key: prefix + key, json: null })));
  if (added.length + removed.length > 0)
    host.context.log.info({ mirror: mirror.name, added: added.length, removed: removed.length }, 'copied ACL rules');
  return { notes };
}

/**
 * Makes the local rules that the first mirror has copied to the promoted side those of its reversal, which then removes
 * the ones that the promoted side has removed.
 */
export function* claimRules(host: MirrorHost, mirror: Mirror, following: readonly string[]): Task {
  const documents = host.metadata.documents.list(AUTH_NAMESPACE).filter(({ key }) => key.startsWith('rule/'));
  const rules = documents.map(({ json }): AclRule => JSON.parse(json));
  const { wanted } = planRules(rules, { ...mirror, following, promoted: [], copied: [] });
  const claimed = documents.filter(({ key }) => wanted.has(key));
  yield* host.write(claimed.map(({ key }) => ({ key: mirrorKeys.rule(mirror.id, key), json: 'true' })));
}
