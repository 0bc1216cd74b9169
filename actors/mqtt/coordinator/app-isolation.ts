/**
 * Rights are checked at each delivery, so a session that subscribes to `#` also queues messages that it will skip. Between
 * apps, that would use up the storage of one and reveal its traffic to the other, so those are checked before they are queued.
 */
import { runAsOf } from '../../../src/core/access/indirect.ts';
import type { Principal } from '../../../src/model/access/access.ts';
import { APP_DOCUMENTS, appOfTopic, findApp } from '../../../src/model/budgets/app.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { authorizeName } from '../rights.ts';
import type { Environment } from './environment.ts';
import type { Session } from './session.ts';

/** Without apps, a session need not remember its login. */
export const readerOf = ({ metadata, security }: Environment, principal: Principal): Principal | undefined =>
  metadata.documents.version(APP_DOCUMENTS) === 0 ? undefined : runAsOf(security, principal);

export function isKeptOut(environment: Environment, { reader, link }: Session, topic: TopicId, name: string): boolean {
  if (reader === undefined) return false;
  const { metadata, security, options, services } = environment;
  const topicName = security.topic(topic)?.name;
  if (topicName === undefined) return false;
  if (appOfTopic(metadata.documents, topicName)?.name === findApp(metadata.documents, reader.user)?.name) return false;
  const holder = { topicName, isMapped: topicName !== options.topic };
  const denied = authorizeName(security, reader, 'read', name, holder);
  // The topic's usage must name an absent reader, whose backlog takes up room.
  if (denied === null && link === null) services.activity?.consumed(reader.user, 'mqtt', topic, '');
  // A ban or a topic mode may end before the client returns.
  return (
    denied !== null && denied.code !== 'BANNED' && authorizeName(security, undefined, 'read', name, holder) === null
  );
}
