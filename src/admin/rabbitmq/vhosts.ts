/** Lists, creates and deletes virtual hosts. */

import { PLAIN_VHOST, type VhostListing, type VhostRecord } from '../../model/amqp/management.ts';
import { protectedAmqpQueue, protectedTopic } from '../../model/operations/protection.ts';
import { badRequest, missing } from './errors.ts';
import type { Management } from './management.ts';
import { Users } from './users.ts';

export interface Vhost extends VhostRecord {
  readonly name: string;
}

const keyOf = (name: string): string => `vhost/${name}`;

function allOf({ topics, documents }: VhostListing): Vhost[] {
  return Object.keys(topics)
    .sort()
    .map((name) => ({ ...PLAIN_VHOST, ...(documents[keyOf(name)] as object), name }));
}

export const listVhosts = async (management: Management): Promise<Vhost[]> =>
  allOf(await management.listing()).filter(({ deleting }) => !deleting);

export async function findVhost(management: Management, name: string): Promise<Vhost> {
  const found = (await listVhosts(management)).find((vhost) => vhost.name === name);
  if (found === undefined) throw missing(`vhost '${name}'`);
  return found;
}

/** Returns whether it existed. */
export async function putVhost(management: Management, name: string, given: Partial<VhostRecord>): Promise<boolean> {
  const before = allOf(await management.listing()).find((vhost) => vhost.name === name);
  if (before?.deleting) throw badRequest(`the deletion of vhost '${name}' has not finished; delete it again first`);
  const { description, tags, defaultQueueType } = { ...PLAIN_VHOST, ...before, ...given };
  await management.write(keyOf(name), { description, tags, defaultQueueType, deleting: false });
  await management.start(name);
  return before !== undefined;
}

/** Comes before a deletion's first step, so that a refusal changes nothing. */
export async function checkVhostUnprotected(management: Management, name: string, topic: string): Promise<void> {
  const consequence = 'its vhost cannot be deleted';
  const { topics } = await management.client.call({ call: 'topics' });
  if (topics.some((one) => one.name === topic && one.settings.protected))
    throw badRequest(protectedTopic(topic, consequence).message);
  const queue = (await management.rows(name, 'queues')).find((row) => row.protected);
  if (queue !== undefined)
    throw badRequest(protectedAmqpQueue(`queue '${queue.name}' in vhost '${name}'`, consequence));
}

/**
 * Also deletes its messages and the rules for its names. Repeating it finishes a deletion that was interrupted.
 * @param disconnect ends the connections to the virtual host.
 * @param deleteTopic needs no right on the topic.
 */
export async function deleteVhost(
  management: Management,
  name: string,
  { disconnect, deleteTopic }: { disconnect(): Promise<void>; deleteTopic(topic: string): Promise<void> },
): Promise<void> {
  const listing = await management.listing();
  const found = allOf(listing).find((vhost) => vhost.name === name);
  if (found === undefined) throw missing(`vhost '${name}'`);
  if (listing.configured.includes(name))
    throw badRequest(`vhost '${name}' is in the setting amqp.vhosts; remove it there first`);
  if (!found.deleting) await checkVhostUnprotected(management, name, listing.topics[name] as string);
  const { description, tags, defaultQueueType } = found;
  await management.write(keyOf(name), { description, tags, defaultQueueType, deleting: true });
  await disconnect();
  await management.clear(name);
  await deleteTopic(listing.topics[name] as string);
  await (await Users.load(management)).forgetVhost(name);
  await management.write(keyOf(name), null);
}
