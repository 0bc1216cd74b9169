/** Consumer groups: their members and lag, offset commits and resets. */

import { Type } from '@sinclair/typebox';
import { CallboardError } from '../../client/errors.ts';
import type { Position } from '../../client/position.ts';
import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { lagByTopic } from '../../requests/group-lag.ts';
import { type Api, natural, oneOf } from '../api.ts';
import { nullIfRefused } from '../broker.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid, toApiError } from '../errors.ts';
import { describedPage, PAGE } from '../lists.ts';
import { CURSOR, parseCursor } from '../messages/cursor.ts';
import { totalLag } from '../monitoring/collect.ts';

export const RESET = {
  topic: Type.String(),
  to: oneOf(['begin', 'end', 'offset', 'timestamp']),
  value: Type.Optional(natural('The offset, or the timestamp in Unix ms.')),
  partitions: Type.Optional(
    Type.Array(natural('By default all.'), { minItems: 1, maxItems: 10_000, uniqueItems: true }),
  ),
  ...DRY_RUN,
};

export function positionOf(to: 'begin' | 'end' | 'offset' | 'timestamp', value: number | undefined): Position {
  if (to === 'begin' || to === 'end') return to;
  if (value === undefined) throw invalid('value', `is required when to is ${to}`);
  return to === 'offset' ? { offset: value } : { timestamp: value };
}

export function groupRoutes(api: Api): void {
  const access = 'delegated';
  const { sampler } = api.core;

  api.get(
    '/groups',
    { summary: 'List consumer groups with their lag', access, query: PAGE },
    async ({ session, query }) => {
      const { groups } = await session.call({ call: 'groups' });
      return describedPage(
        groups.toSorted((a, b) => a.group.localeCompare(b.group)),
        query,
        ({ group }) => group,
        async (summary) => {
          const described = await session.call({ call: 'describeGroup', group: summary.group }).catch(nullIfRefused);
          const topics = described && lagByTopic(described);
          return {
            ...summary,
            ...(described?.owner && { owner: described.owner }),
            ...(described?.isOwnerRemoved && { isOwnerRemoved: true }),
            topics: topics?.map(({ topic }) => topic) ?? [],
            lag: topics?.length ? totalLag(topics) : null,
          };
        },
      );
    },
  );

  api.get(
    '/groups/:group',
    { summary: "Describe a group's members, offsets and recent lag", access },
    async ({ session, params: { group } }) => {
      const description = await (await session.admin()).describeGroup(group);
      await sampler.snapshot();
      return { ...description, lagHistory: sampler.history.get(`group/${group}`) };
    },
  );

  api.delete(
    '/groups/:group',
    { summary: 'Delete an empty group and its offsets', access, query: DRY_RUN, respondsToDryRun: true },
    async ({ session, params, run }) =>
      run.report(await (await session.admin()).deleteGroup(params.group, run.options)),
  );

  api.post(
    '/groups/:group/reset',
    { summary: 'Reset the offsets of an empty group', access, body: RESET },
    async ({ session, params, body: { topic, to, value, partitions }, run }) => {
      const admin = await session.admin();
      const parts = await admin.resetGroup(params.group, topic, positionOf(to, value), { partitions, ...run.options });
      if (parts.every(({ error }) => error !== undefined)) throw parts[0]?.error;
      return {
        partitions: parts.map(({ error, ...part }) => ({ ...part, error: error && toApiError(error) })),
        ...run.report(),
      };
    },
  );

  api.post(
    '/groups/:group/commit',
    {
      summary: 'Commit the cursor of a read for a group without members',
      access,
      body: { topic: Type.String(), cursor: CURSOR },
    },
    async ({ session, params: { group }, body }) => {
      const topic = await session.topic(body.topic);
      const offsets = [...parseCursor(body.cursor, topic.partitions.length)].map(([partition, offset]) => ({
        topic: topic.id,
        partition: id<PartitionIndex>(partition),
        offset: id<Offset>(offset),
      }));
      const { parts } = await session.call({ call: 'commit', group, member: '', epoch: -1, offsets });
      for (const { fault } of parts) if (fault !== undefined) throw CallboardError.from(fault);
    },
  );
}
