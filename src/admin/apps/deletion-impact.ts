/** Tells which messages go when an app is deleted with its data. */
import { chunks } from '../../base/collections.ts';
import type { Client } from '../../client/client.ts';
import { appNameOf } from '../../model/budgets/app.ts';
import { type Dependent, droppedFor, foldDependents, sumOfImpacts } from '../../model/operations/dependents.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { PREVIEWED_TOPICS_MAX } from '../../requests/calls/dependents.ts';
import { type Broker, mapConcurrently } from '../broker.ts';
import { archivesImpact } from './archives.ts';

/** @param topics those of the app, and that of its virtual host. */
export async function deletionImpact(broker: Broker, app: string, topics: readonly string[]): Promise<Impact> {
  await using client = await broker.host.connect();
  const impacts: Impact[] = [];
  for (const names of chunks(topics, PREVIEWED_TOPICS_MAX))
    impacts.push((await client.call({ call: 'previewDeleteTopics', names, unchecked: true })).impact);
  const effects = foldDependents(await backlogsElsewhere(client, app, new Set(topics))).map(droppedFor);
  const notes = ["The app's MQTT sessions and retained messages are deleted too."];
  return sumOfImpacts([...impacts, await archivesImpact(broker, app), { deleted: 0, effects, notes }]);
}

/** What the app's queues and groups have yet to consume in the topics of others. */
async function backlogsElsewhere(client: Client, app: string, own: ReadonlySet<string>): Promise<Dependent[]> {
  const admin = client.admin();
  const queues = (await admin.queues.list()).filter(
    ({ name, topics }) => appNameOf(name) === app && topics.some((topic) => !own.has(topic)),
  );
  const ofQueues = await mapConcurrently(queues, async ({ name, topics }): Promise<Dependent> => {
    const { partitions, ...whole } = await admin.queues.describe(name);
    const isAllForeign = topics.every((topic) => !own.has(topic));
    const parts = isAllForeign ? [whole] : partitions.filter(({ topic }) => !own.has(topic));
    const unconsumed = parts.reduce((sum, one) => sum + one.ready + one.leased + one.delayed + one.parked, 0);
    return { kind: 'queue', name, unconsumed };
  });
  const groups = (await admin.listGroups()).filter(({ group }) => appNameOf(group) === app);
  const ofGroups = await mapConcurrently(groups, async ({ group: name }): Promise<Dependent> => {
    const { partitions } = await admin.describeGroup(name);
    const lags = partitions.map(({ topic, lag }) => (own.has(topic) || lag === 'unknown' ? 0 : lag.messages));
    return { kind: 'group', name, unconsumed: lags.reduce((sum, lag) => sum + lag, 0) };
  });
  return [...ofQueues, ...ofGroups].filter(({ unconsumed }) => unconsumed > 0);
}
