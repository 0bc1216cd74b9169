/** Decides which consumers of an app's topic keep less of it from retention, because they belong to others. */
import { savedUses } from '../../model/activity/saved-uses.ts';
import { USE_DOCUMENTS, type Use } from '../../model/activity/use.ts';
import { appOfTopic, findApp, ownerNameOf } from '../../model/budgets/app.ts';
import type { Documents } from '../../model/metadata/documents.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { Policy } from './policy.ts';

/** Undefined is a user that was not recorded. */
export type Readers = Iterable<string | undefined>;

export interface Consumers {
  hasAll(users: Readers): boolean;
  /** For a group or native queue. Its creators stand for its users until a use is saved. */
  hasGroup(name: string, creators: readonly string[]): boolean;
}

type TopicName = Pick<Topic, 'id' | 'name'>;

/** Both are valid for one turn. Other users may have rights that only their logins show, so they belong to neither. */
export interface ForeignConsumers {
  /** Other apps without the right to read. Their groups and MQTT sessions keep nothing. */
  readonly revoked: Consumers;
  /** Other apps, and users who may only read. They must not fill the app. */
  readonly guests: Consumers;
}

/** Null if the topic has no app. */
export function foreignConsumers(
  documents: Documents,
  policy: Policy | null | undefined,
  topic: TopicName | undefined,
): ForeignConsumers | null {
  const owner = topic && appOfTopic(documents, topic.name);
  if (!policy || !topic || !owner) return null;
  const isApp = (user: string): boolean => findApp(documents, user)?.state === 'ready';
  const may = (user: string, action: 'read' | 'write'): boolean =>
    policy.allowsUser(user, action, { type: 'topic', name: topic.name });
  return {
    revoked: consumersOf(documents, topic, (user) => user !== owner.name && isApp(user) && !may(user, 'read')),
    guests: consumersOf(
      documents,
      topic,
      (user) => user !== owner.name && (isApp(user) || (may(user, 'read') && !may(user, 'write'))),
    ),
  };
}

function consumersOf(documents: Documents, topic: TopicName, decide: (user: string) => boolean): Consumers {
  const verdicts = new Map([['', false]]);
  const has = (user = ''): boolean => {
    if (!verdicts.has(user)) verdicts.set(user, decide(user));
    return verdicts.get(user) === true;
  };
  let uses: Use[] | undefined;
  return {
    hasAll(users) {
      for (const user of users) if (!has(user)) return false;
      return true;
    },
    hasGroup(name, creators) {
      const app = ownerNameOf(documents, name);
      if (findApp(documents, app) === undefined || !has(app)) return false;
      const document = documents.get(USE_DOCUMENTS, String(topic.id));
      uses ??= savedUses(document ? [document] : []);
      const users = uses.filter(({ via }) => via === name).map(({ user }) => user);
      return (users.length > 0 ? users : creators).every(has);
    },
  };
}
