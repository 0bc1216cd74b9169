/** Copies the source's ACL rules for mirrored topics, groups and transactional ids, and removes those that it has lost. */
import { AUTH_NAMESPACE, documentKeys } from '../../../src/access/policy.ts';
import { checkRule } from '../../../src/access/rules.ts';
import type { AclRule } from '../../../src/model/access.ts';
import { type Mirror, mirrorDocumentsUnder, mirrorKeys } from '../../../src/model/mirror/documents.ts';
import { matchesAny, selectsTopic } from '../../../src/model/mirror/spec.ts';
import { quoteShort } from '../../../src/model/text.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { sourceRules } from '../kafka/administration.ts';
import type { Source } from '../kafka/source.ts';

/** Rights on the cluster are never copied, so that no user of the source becomes an administrator here. */
function concerns(mirror: Mirror, topics: readonly string[], { type, name, prefix }: AclRule): boolean {
  if (type === 'group') return prefix || name === '*' || matchesAny(mirror.groups ?? ['*'], name);
  if (type !== 'topic') return type === 'transaction';
  return prefix ? topics.some((topic) => topic.startsWith(name)) : name === '*' || selectsTopic(mirror, name);
}

/** Returns notes on the rules that have no equivalent here. */
export function* syncAcls(host: MirrorHost, source: Source, mirror: Mirror): Task<string[]> {
  const found = yield* sourceRules(source);
  const topics = host.topicsOf(mirror).map(({ name }) => name);
  const notes: string[] = [];
  const wanted = new Map<string, AclRule>();
  for (const rule of found) {
    if (typeof rule === 'string') notes.push(`not copied: ${rule}`);
    else if (!concerns(mirror, topics, rule)) continue;
    else if (checkRule(rule) === null) wanted.set(documentKeys.rule(rule), rule);
    else notes.push(`not copied: the ACL of ${quoteShort(rule.user)}: ${checkRule(rule)}`);
  }
  for (const user of new Set([...wanted.values()].map(({ user }) => user).filter((user) => /(^|, ?)CN=/.test(user))))
    notes.push(
      `the ACL rules of ${quoteShort(user)} do not apply to its certificate, whose user here is the common name; add them for that name`,
    );
  const { documents } = host.metadata;
  const prefix = mirrorKeys.rule(mirror.id);
  const added = [...wanted].filter(([key]) => documents.get(AUTH_NAMESPACE, key) === undefined);
  const removed = mirrorDocumentsUnder(documents, prefix)
    .map(({ key }) => key.slice(prefix.length))
    .filter((key) => !wanted.has(key));
  // A rule is marked before it is added and after it is removed, so that a crash leaves none that the mirror has forgotten.
  yield* host.write(added.map(([key]) => ({ key: prefix + key, json: 'true' })));
  const denialsFirst = added.toSorted(([, one], [, other]) => other.effect.localeCompare(one.effect));
  const additions = denialsFirst.map(([key, rule]) => ({ key, json: JSON.stringify(rule) }));
  yield* host.write([...additions, ...removed.map((key) => ({ key, json: null }))], AUTH_NAMESPACE);
  yield* host.write(removed.map((key) => ({ key: prefix + key, json: null })));
  if (added.length + removed.length > 0)
    host.context.log.info({ mirror: mirror.name, added: added.length, removed: removed.length }, 'copied ACL rules');
  return notes;
}
