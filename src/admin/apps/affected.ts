/** Finds whom the creation of an app, a grant or a deletion would affect. */

import { type AclRule, patternOf } from '../../model/access/access.ts';
import { vhostPrefix } from '../../model/amqp/mapping.ts';
import { appNameOf, mqttTopicOf } from '../../model/budgets/app.ts';
import { parseFilter } from '../../model/mqtt/topics.ts';
import type { Api } from '../api.ts';
import { mapConcurrently, nullIfRefused } from '../broker.ts';
import { collectUses } from '../monitoring/uses.ts';
import { readMessages } from '../routes/messages.ts';
import type { Session } from '../session.ts';

/** Of the sessions or recent messages that mention a name, this many are examined. */
const EXAMINED_MAX = 200;

const unique = (items: readonly string[]): string[] => [...new Set(items)];

/** Whether the rule names something of the app. A rule for all names does not. */
export function isWithin({ type, name }: AclRule, app: string): boolean {
  if (type === 'mqtt') return name.split('/', 1)[0] === app;
  return type === 'queue' || type === 'exchange' ? name.startsWith(vhostPrefix(app)) : appNameOf(name) === app;
}

/** The rules that give other users a part of the app's names. */
export const rulesOfOthers = (rules: readonly AclRule[], app: string): string[] =>
  unique(
    rules
      .filter((rule) => rule.effect === 'allow' && rule.user !== app && isWithin(rule, app))
      .map((rule) => `the rule of ${rule.user} on ${rule.type} ${patternOf(rule)}`),
  );

/** What has the name or its prefix. The dead letters of a group `shop` have the prefix too. */
export async function presentUses(
  api: Api,
  session: Session,
  app: string,
  topics: readonly string[],
): Promise<string[]> {
  const [{ groups }, { definitions }, registry] = await Promise.all([
    session.call({ call: 'groups' }),
    api.broker.call({ call: 'queueDefinitions' }),
    api.schemas.read(),
  ]);
  const under = (kind: string, names: readonly string[]): string[] =>
    unique(names).flatMap((name) => (name === app || appNameOf(name) === app ? `${kind} ${name}` : []));
  return [
    ...under('topic', topics),
    ...under('group', [...groups.map(({ group }) => group), ...definitions.map(({ name }) => name)]),
    ...under(
      'subject',
      registry.allVersions().map(({ subject }) => subject),
    ),
    ...(topics.includes(api.broker.settings['mqtt.topic']) ? await mqttUses(api, session, app) : []),
  ];
}

/** These clients may use the names through a rule for all of them, and would then also need a right on the app's topic. */
async function mqttUses(api: Api, session: Session, app: string): Promise<string[]> {
  const isOwn = (name: unknown): boolean => String(name).split('/', 1)[0] === app;
  const sessionsWith = async (search: string): Promise<string[]> =>
    (await session.call({ call: 'mqttSessions', state: 'all', search, after: '', limit: EXAMINED_MAX })).items.map(
      ({ clientId }) => clientId,
    );
  const subscribers = await mapConcurrently(await sessionsWith(`${app}/`), async (clientId) => {
    const found = await session.call({ call: 'mqttSession', clientId }).catch(nullIfRefused);
    return found?.session?.filters.some(({ filter }) => isOwn(parseFilter(filter)?.filter)) ? [clientId] : [];
  });
  const named = (await sessionsWith(`${app}.`)).filter((clientId) => clientId.startsWith(`${app}.`));
  const retained = await session.call({ call: 'mqttRetained', filter: `${app}/#`, after: '', limit: 1 });
  const query = {
    order: 'newest',
    partition: 0,
    search: `${app}/`,
    filter: '',
    peek: true,
    limit: EXAMINED_MAX,
    waitMs: 0,
  } as const;
  const recent = await readMessages(api, session, api.broker.settings['mqtt.topic'], query).catch(nullIfRefused);
  return [
    ...(retained.total > 0 ? [`retained messages of ${app}/#`] : []),
    ...(recent?.items.some(({ key }) => isOwn(key)) ? [`recent MQTT messages of ${app}/#`] : []),
    ...unique([...subscribers.flat(), ...named]).map((clientId) => `MQTT session ${clientId}`),
  ];
}

/** @param pattern the name of a topic, or a prefix and `*`. */
export function affectedByGrant(pattern: string, topics: readonly string[], apps: readonly string[]): string[] {
  const covered = topics.filter((name) =>
    pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
  );
  if (covered.length === 0) return [`no topic matches ${pattern} yet; the grant applies once one does`];
  return covered.sort().map((name) => {
    const owner = apps.find((app) => app === appNameOf(name));
    if (owner === undefined) return `topic ${name}`;
    const note = name === mqttTopicOf(owner) ? `; MQTT clients also need a rule on ${owner}/#` : '';
    return `topic ${name} of app ${owner}${note}`;
  });
}

/** The other users who have rules on the app's names, or have lately used its topics. */
export async function affectedByDeletion(
  api: Api,
  rules: readonly AclRule[],
  app: string,
  topics: readonly string[],
): Promise<string[]> {
  const own = new Set(topics);
  const { uses } = await collectUses(api.broker);
  const others = uses.filter(({ user, topic }) => user !== app && own.has(topic));
  return [
    ...unique(
      others.map(
        ({ user, role, topic }) => `${user}, which ${role === 'produce' ? 'produces to' : 'consumes'} ${topic}`,
      ),
    ),
    ...rulesOfOthers(rules, app),
  ];
}
