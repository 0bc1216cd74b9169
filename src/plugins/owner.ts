/** The requests that concern the app to which a plugin's keyed actors belong. */
import type { ActorAccess, OwnerChange, UseCount } from '../../actors/plugins/contract.ts';
import { CallboardError } from '../client/errors.ts';
import { AUTH_NAMESPACE } from '../model/access/access.ts';
import type { UseRole } from '../model/activity/use.ts';
import { ownerKey, pluginOfName } from '../model/components/actor-owners.ts';
import type { Fault } from '../model/faults.ts';
import { type MessageContent, valueBytes } from '../model/message.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { Broker } from './broker.ts';

/** The refusal for each of the topics that the app's rights do not cover. The actors' own topics need no right. */
export async function denialsOf(broker: Broker, access: ActorAccess): Promise<Map<string, Fault>> {
  const topics = [...new Set(access.topics)].filter((topic) => pluginOfName(topic) !== access.actors);
  if (access.actors === undefined || topics.length === 0) return new Map();
  return new Map(await broker.gateway<[string, Fault][]>({ type: 'denyActors', ...access, topics }));
}

/** @throws CallboardError TOPIC_DENIED */
export async function requireAccess(broker: Broker, access: ActorAccess): Promise<void> {
  const [denied] = (await denialsOf(broker, access)).values();
  if (denied !== undefined) throw CallboardError.from(denied);
}

/** Counts the messages that actors have read from or written to topics other than their own. It does not wait. */
export function countUse(
  broker: Broker,
  actors: string,
  role: UseRole,
  all: readonly [Topic, readonly MessageContent[]][],
): void {
  const counts = all
    .filter(([{ name }]) => pluginOfName(name) !== actors)
    .map(([{ id }, messages]): UseCount => [id, messages.length, valueBytes(messages)]);
  if (counts.length > 0) void Promise.allSettled([broker.gateway({ type: 'countUse', actors, role, counts })]);
}

export async function storeOwner(broker: Broker, plugin: string, { before, after }: OwnerChange): Promise<void> {
  const json = after === undefined ? null : JSON.stringify(after);
  if (before !== after) await broker.writeDocuments(AUTH_NAMESPACE, [{ key: ownerKey(plugin), json }]);
}
