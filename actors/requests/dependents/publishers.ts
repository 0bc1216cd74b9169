/** Finds the keyed actors that publish to topics. Their code does not declare that, so it is known from the recorded uses. */
import { savedUses } from '../../../src/model/activity/saved-uses.ts';
import { USE_DOCUMENTS } from '../../../src/model/activity/use.ts';
import { componentsOf } from '../../../src/model/components/components.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { RequestContext } from '../request-context.ts';

/** @param consequence ends each sentence. */
export function publisherNotes(context: RequestContext, topics: readonly TopicId[], consequence = ''): string[] {
  const { metadata, security, activity } = context;
  const caller = context.principal?.();
  const saved = savedUses(topics.flatMap((id) => metadata.documents.get(USE_DOCUMENTS, String(id)) ?? []));
  const notes = [...saved, ...(activity?.uses ?? [])].flatMap(({ user, topic }) => {
    const actors = componentsOf(metadata.documents).ownerOfGroup(user);
    if (actors === undefined || !topics.includes(topic)) return [];
    const mayName = !caller || security.authorize(caller, 'describe', { type: 'group', name: user }) === null;
    const subject = mayName ? `The actors ${actors.name}` : 'The actors of another user';
    return `${subject} publish to topic ${metadata.topic(topic)?.name}${consequence}.`;
  });
  return [...new Set(notes)];
}
