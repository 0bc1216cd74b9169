/** Deletes what an app has stored. Every step can be repeated. */

import { chunks } from '../../base/collections.ts';
import type { Client } from '../../client/client.ts';
import { CallboardError } from '../../client/errors.ts';
import { type AclRule, patternOf } from '../../model/access/access.ts';
import type { VhostRecord } from '../../model/amqp/management.ts';
import { protectedQueue, protectedTopic } from '../../model/operations/protection.ts';
import { PREVIEWED_TOPICS_MAX } from '../../requests/calls/dependents.ts';
import type { Api } from '../api.ts';
import { mapConcurrently } from '../broker.ts';
import { Management } from '../rabbitmq/management.ts';
import { removeVhost } from '../rabbitmq/routes/vhosts.ts';
import { checkVhostUnprotected } from '../rabbitmq/vhosts.ts';
import { deleteSubjectsOf } from '../schemas/app-subjects.ts';
import type { Session } from '../session.ts';
import { isWithin } from './affected.ts';
import { archivesOf } from './archives.ts';
import { readOwners } from './storage.ts';

const PER_REQUEST = 200;

export async function removeRules(session: Session, rules: readonly AclRule[]): Promise<void> {
  for (const remove of chunks(rules, PER_REQUEST)) await session.call({ call: 'alterAcls', add: [], remove });
}

/** A group that still has members expires by itself, once they have timed out and its topics are gone. */
function ignoreGone(error: unknown): void {
  if (!(error instanceof CallboardError && /^(UNKNOWN_(TOPIC|GROUP|QUEUE|UNDO)|GROUP_NOT_EMPTY)$/.test(error.code)))
    throw error;
}

async function deleteMqttState(client: Client, app: string): Promise<void> {
  for (let after = '', more = true; more; ) {
    const query = { call: 'mqttSessions', state: 'all', search: app, after, limit: PER_REQUEST } as const;
    const { items } = await client.call(query);
    const own = items.filter(({ clientId, user }) => user === app || clientId.startsWith(`${app}.`));
    await mapConcurrently(own, ({ clientId }) => client.call({ call: 'deleteMqttSession', clientId }));
    after = items.at(-1)?.clientId ?? '';
    more = items.length > 0;
  }
  for (let more = true; more; ) ({ more } = await client.call({ call: 'deleteMqttRetained', filter: `${app}/#` }));
}

/** Comes before a deletion's first step, so that a refusal changes nothing. */
export async function checkDataUnprotected({ broker }: Api, app: string): Promise<void> {
  await using client = await broker.host.connect();
  const ownerOf = await readOwners(broker);
  const isGuarded = ({ name, settings }: { name: string; settings: { protected?: boolean } }) =>
    settings.protected && ownerOf(name) === app;
  const consequence = `the data of app ${app} cannot be deleted`;
  const own = (await client.call({ call: 'topics' })).topics.filter(({ name }) => ownerOf(name) === app);
  const topic = own.find(isGuarded);
  if (topic !== undefined) throw CallboardError.from(protectedTopic(topic.name, consequence));
  const queue = (await client.call({ call: 'queueDefinitions' })).definitions.find(isGuarded);
  if (queue !== undefined) throw CallboardError.from(protectedQueue(queue.name, consequence));
  // Another owner's protected queue may need the app's messages.
  for (const some of chunks(own, PREVIEWED_TOPICS_MAX))
    await client.call({ call: 'previewDeleteTopics', names: some.map(({ name }) => name), unchecked: true });
  // During an upgrade, an archive cannot be deleted. An earlier deletion that is still kept is no obstacle.
  for (const name of await archivesOf(broker, app))
    await client.call({ call: 'deleteArchive', name, validateOnly: true }).catch((error) => {
      if (error.code !== 'VERSION_CONFLICT') ignoreGone(error);
    });
  const management = new Management(client);
  const { topics, documents } = await management.listing();
  const isDeleting = (documents[`vhost/${app}`] as Partial<VhostRecord> | undefined)?.deleting;
  if (Object.hasOwn(topics, app) && !isDeleting) await checkVhostUnprotected(management, app, topics[app] as string);
}

export async function deleteData({ broker, schemas }: Api, session: Session, app: string): Promise<void> {
  await using client = await broker.host.connect();
  const ownerOf = await readOwners(broker);
  const each = (names: readonly string[], remove: (name: string) => Promise<unknown>): Promise<unknown> =>
    mapConcurrently(
      names.filter((name) => ownerOf(name) === app),
      (name) => remove(name).catch(ignoreGone),
    );
  // A later app of this name must not inherit the readers and writers of this one.
  const isOnActors = (rule: AclRule): boolean =>
    ['topic', 'group'].includes(rule.type) && ownerOf(patternOf(rule)) === app;
  const { rules } = await client.call({ call: 'acls' });
  await removeRules(
    session,
    rules.filter((rule) => rule.effect === 'allow' && (isWithin(rule, app) || isOnActors(rule))),
  );
  await client.call({ call: 'delegations', type: 'delayed', endUser: app });
  const management = new Management(client);
  const { configured, topics: vhosts } = await management.listing();
  if (configured.includes(app)) await management.clear(app);
  else if (Object.hasOwn(vhosts, app)) await removeVhost(broker, session, management, app);
  const { definitions } = await client.call({ call: 'queueDefinitions' });
  await each(
    definitions.map(({ name }) => name),
    (name) => client.call({ call: 'dropQueue', name, final: true }),
  );
  const { groups } = await client.call({ call: 'groups' });
  await each(
    groups.map(({ group }) => group),
    (group) => client.call({ call: 'deleteGroup', group, final: true }),
  );
  const topics = await broker.monitor({ kind: 'topicNames' });
  if (topics.includes(broker.settings['mqtt.topic'])) await deleteMqttState(client, app);
  await each(topics, (name) => client.call({ call: 'deleteTopic', name, final: true }));
  // A later app of this name must not get these messages back.
  await forgetDeletions(client, (subject) => ownerOf(subject) === app);
  const archives = await archivesOf(broker, app);
  await mapConcurrently(archives, (name) => client.call({ call: 'deleteArchive', name }).catch(ignoreGone));
  await forgetDeletions(client, (subject) => archives.includes(subject));
  await deleteSubjectsOf(schemas, session.principal, app);
}

async function forgetDeletions(client: Client, isOwn: (subject: string) => boolean): Promise<void> {
  const { entries } = await client.call({ call: 'undo', action: 'list' });
  await mapConcurrently(
    entries.filter(({ action, subject }) => /^(topic|queue|group|archive) delete$/.test(action) && isOwn(subject)),
    ({ id }) => client.call({ call: 'undo', action: 'forget', id }).catch(ignoreGone),
  );
}
