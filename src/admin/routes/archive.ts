/** Finds, downloads, restores and deletes archived messages. */

import { setTimeout } from 'node:timers/promises';
import { type Static, type TObject, Type } from '@sinclair/typebox';
import { CLUSTER } from '../../model/access/access.ts';
import { HTTP_CLIENT_ID } from '../../model/activity/use.ts';
import { APP_DOCUMENTS, appKey } from '../../model/budgets/app.ts';
import { USER_MARK } from '../../model/budgets/quota.ts';
import { contentBytes, valueBytes } from '../../model/message.ts';
import { handlesMessages, impactUnknown } from '../../model/operations/dependents.ts';
import { type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { lengthOfLog, ownedFrom } from '../../model/topics/archive.ts';
import type { RemoteHead } from '../../model/topics/remote.ts';
import { type Api, natural, oneOf } from '../api.ts';
import { liveTopicsOf, readArchives } from '../archives.ts';
import { mapConcurrently, nullIfRefused } from '../broker.ts';
import { DRY_RUN } from '../dry-run.ts';
import { ApiError, invalid, notFound } from '../errors.ts';
import { PAGE, page } from '../lists.ts';
import { type MessageJson, messageJson } from '../messages/json.ts';
import type { Session } from '../session.ts';

const FILTER = {
  key: Type.Optional(Type.String({ description: 'The record key, or a word of the keys header.' })),
  keyEncoding: Type.Optional(oneOf(['utf8', 'base64'])),
  messageId: Type.Optional(Type.String({ description: 'The message-id header.' })),
  from: Type.Optional(natural('Earliest timestamp, in Unix ms.')),
  to: Type.Optional(natural('Latest timestamp, in Unix ms.')),
  partition: Type.Optional(natural('By default all.')),
  offset: Type.Optional(natural('Only this offset.')),
  cursor: Type.Optional(
    Type.String({ pattern: '^-?\\d{1,15}:\\d{1,16}$', description: 'From the previous response.' }),
  ),
  limit: PAGE.limit,
};

export interface ArchiveJson {
  topic: string;
  partitions: number;
  bytes: number;
  newest: number;
}

export interface ArchivedJson extends MessageJson {
  /** The groups whose committed offset is beyond the message. */
  readonly consumedBy: readonly string[];
}

/** The logs without the records of former owners. An empty one counts only while its topic exists. */
async function headsOf({ broker }: Api, session: Session, topic?: string): Promise<RemoteHead[]> {
  const heads = (await readArchives(broker)).filter(({ topicName }) => topicName === (topic ?? topicName));
  const live = await liveTopicsOf(broker, heads);
  const { user } = session.principal;
  const isAdministrator = session.may('alter', CLUSTER);
  const isApp =
    session.teams.length > 0 || (await broker.readDocuments(APP_DOCUMENTS)).some(({ key }) => key === appKey(user));
  return heads.flatMap((head) => {
    const topic = live.get(head.topicName);
    const begin = Math.max(head.begin, isAdministrator ? 0 : ownedFrom(head, topic, { user, isApp }));
    if (lengthOfLog({ ...head, begin }) > 0) return { ...head, begin };
    return head.topic === topic?.id ? { ...head, begin, bytes: 0, maxTimestamp: -1 } : [];
  });
}

async function search(api: Api, session: Session, topic: string, filter: Static<TObject<typeof FILTER>>) {
  // Without authentication, the admin server loads the topic modes only when it is asked for them.
  if (!api.broker.host.security.enabled) await session.call({ call: 'topicAccess', name: topic });
  session.require('read', { type: 'topic', name: topic });
  const { searchArchive } = api.broker.host;
  const { key, keyEncoding, messageId, from = 0, to = from } = filter;
  if (searchArchive === undefined)
    throw new ApiError(404, 'NOT_FOUND', 'this node has no remote.url, and so no archive');
  if (from > to) throw invalid('from', `is ${from}, later than to, ${to}`);
  const attempt = async () => {
    const heads = await headsOf(api, session, topic);
    if (heads.length === 0) throw notFound(`an archive of topic ${topic}`);
    return searchArchive(heads, {
      ...filter,
      key: key === undefined ? undefined : Buffer.from(key, keyEncoding),
      messageId: messageId === undefined ? undefined : Buffer.from(messageId),
    });
  };
  // The second attempt covers objects that were replaced during the first.
  const found = await attempt().catch(attempt);
  // These messages pass through no connection that would charge them.
  const { throttleMs } = await api.broker.ask<{ throttleMs: number }>('catalog', {
    type: 'charge',
    client: HTTP_CLIENT_ID + USER_MARK + session.principal.user,
    kind: 'fetch',
    amount: found.items.reduce((sum, { message }) => sum + contentBytes(message), 0),
  });
  await setTimeout(throttleMs);
  // A search can take long enough for the right to be revoked.
  session.require('read', { type: 'topic', name: topic });
  const messages = found.items.map(({ message }) => message);
  const read = { user: session.principal.user, messages: messages.length, bytes: valueBytes(messages) };
  await api.broker.monitor({ kind: 'httpRead', ...read }).catch(nullIfRefused);
  return found;
}

/** Covers the groups that the caller may see. */
async function committedOffsets(session: Session) {
  const { groups } = await session.call({ call: 'groups' });
  return mapConcurrently(groups, async ({ group }) => ({
    group,
    parts: (await session.call({ call: 'committed', group }).catch(nullIfRefused))?.parts ?? [],
  }));
}

/** A consumer of both topics gets the copies in addition to the originals. */
async function repeatsOf(session: Session, from: string, into: string, repeated: number): Promise<Impact> {
  if (repeated === 0) return NO_IMPACT;
  const readersOf = (name: string) => session.call({ call: 'dependents', of: 'topic', name, mayBeAbsent: true });
  const { dependents, notes } = await readersOf(into);
  const former = from === into ? dependents : (await readersOf(from)).dependents;
  const effects = dependents
    .filter((one) => handlesMessages(one) && former.some(({ kind, name }) => kind === one.kind && name === one.name))
    .map(({ unconsumed: _, ...one }) => ({ ...one, dropped: 0, repeated: repeated * (one.consumers ?? 1) }));
  return { deleted: 0, effects, notes };
}

export function archiveRoutes(api: Api): void {
  const access = 'delegated';

  api.get(
    '/archives',
    { summary: 'List archives, including those of deleted topics', access, query: PAGE },
    async ({ session, query }) => {
      const archives = new Map<string, ArchiveJson>();
      for (const { topicName: topic, index, bytes, maxTimestamp } of await headsOf(api, session)) {
        const sum = archives.get(topic) ?? { partitions: 0, bytes: 0, newest: -1 };
        archives.set(topic, {
          topic,
          partitions: Math.max(sum.partitions, index + 1),
          bytes: sum.bytes + bytes,
          newest: Math.max(sum.newest, maxTimestamp),
        });
      }
      const visible = [...archives.values()].filter(({ topic }) =>
        session.may('describe', { type: 'topic', name: topic }),
      );
      return page(
        visible.sort((a, b) => a.topic.localeCompare(b.topic)),
        query,
        ({ topic }) => topic,
      );
    },
  );

  api.delete(
    '/archives/:topic',
    { summary: 'Delete an archive', access, query: DRY_RUN, respondsToDryRun: true },
    async ({ session, params, run }) =>
      run.report(await (await session.admin()).deleteArchive(params.topic, run.options)),
  );

  api.get(
    '/archives/:topic/messages',
    { summary: 'Search an archive; repeat until the cursor is null', access, query: FILTER, downloadable: true },
    async ({ session, params, query }) => {
      const found = await search(api, session, params.topic, query);
      const groups = found.items.length === 0 ? [] : await committedOffsets(session);
      const items = found.items.map(({ topicId, message }): ArchivedJson => {
        const consumers = groups.filter(({ parts }) =>
          parts.some(
            ({ topic, partition, offset }) =>
              topic === topicId && partition === message.partition && offset > message.offset,
          ),
        );
        return { ...messageJson(message), consumedBy: consumers.map(({ group }) => group) };
      });
      return { items, cursor: found.cursor };
    },
  );

  api.post(
    '/archives/:topic/restore',
    {
      summary: 'Publish archived messages again; repeat until the cursor is null',
      access,
      body: {
        ...FILTER,
        into: Type.String({ description: 'The destination topic.' }),
        ...DRY_RUN,
      },
    },
    async ({ session, params, body: { dryRun, ...body } }) => {
      const { items, cursor } = await search(api, session, params.topic, body);
      const impact = await repeatsOf(session, params.topic, body.into, items.length).catch(impactUnknown);
      if (dryRun) {
        session.require('write', { type: 'topic', name: body.into });
        return { restored: items.length, cursor, impact };
      }
      const producer = await session.producer();
      // The copies get new timestamps, or retention would delete them at once.
      await producer.sendBatch(
        items.map(({ message: { topic, partition, offset, timestamp, key, value, headers } }) => ({
          topic: body.into,
          key,
          value,
          headers: [
            ...headers.map(({ key, value }) => [key, value] as const),
            ['restored-from', `${topic}/${partition}/${offset}@${timestamp}`] as const,
          ],
        })),
      );
      session.audit('restoreArchive', 'topic', params.topic, { into: body.into, messages: items.length });
      return { restored: items.length, cursor, impact };
    },
  );
}
