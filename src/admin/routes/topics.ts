/** Lists, creates, changes and deletes topics. */

import { Type } from '@sinclair/typebox';
import { fieldsOfSort } from '../../base/sort.ts';
import { mqttTopicOf } from '../../model/budgets/app.ts';
import { NO_NODE } from '../../model/metadata/replicas.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { checkName, checkTopicSettings, TOPIC_SETTINGS, type TopicSettings } from '../../model/topics/topic.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { type Api, flag } from '../api.ts';
import { readApps } from '../apps/storage.ts';
import { type Broker, mapConcurrently, nullIfRefused } from '../broker.ts';
import { IF_MATCH } from '../conditions.ts';
import { DRY_RUN } from '../dry-run.ts';
import { invalid } from '../errors.ts';
import { DESCRIBED_MAX, describedPage, PAGE, page } from '../lists.ts';
import { sum } from '../monitoring/collect.ts';
import { RecordCounts } from '../monitoring/record-counts.ts';
import { reused } from '../monitoring/reused.ts';
import { topicRatesOf } from '../monitoring/sampler.ts';

const CHANGE = {
  partitions: Type.Optional(Type.Integer({ minimum: 1, maximum: 10_000 })),
  settings: Type.Record(Type.String(), Type.Unknown(), { default: {}, description: 'See GET /topic-settings.' }),
};

/** The time for which a request may read topics to count their messages. */
const COUNTING_MS = 500;

/** A list that is too long to describe for each request is sorted by figures that are reused for this long. */
const FIGURES_MS_MIN = 5_000;
const FIGURES_MS_MAX = 300_000;
const FIGURES = ['partitions', 'messages', 'bytes', 'unavailable', 'underReplicated'] as const;

const LIST = {
  ...PAGE,
  hideBuiltIn: flag("Leave out the broker's own topics: those of MQTT, virtual hosts, plugins and alerts."),
};

export type TopicSummary = Awaited<ReturnType<typeof summarize>>;

const reportsOf = ({ partitions }: ReplyOf<'describeTopic'>) =>
  partitions.flatMap((part) => ('fault' in part ? [] : [part]));

/** Totals are null while a partition is unavailable. */
function figuresOf(reply: ReplyOf<'describeTopic'>) {
  const { partitions, placement = [] } = reply;
  const reports = reportsOf(reply);
  const isComplete = reports.length === partitions.length;
  return {
    partitions: partitions.length,
    messages: isComplete ? sum(reports.map(({ begin, end }) => end - begin)) : null,
    bytes: isComplete ? sum(reports.map(({ bytes }) => bytes)) : null,
    unavailable: partitions.filter((part) => 'fault' in part || placement[part.partition]?.leader === NO_NODE).length,
    underReplicated: placement.filter(({ replicas, adding, inSync }) =>
      replicas.some((node) => !inSync.includes(node) && !adding.includes(node)),
    ).length,
  } satisfies Record<(typeof FIGURES)[number], unknown>;
}

async function summarize(reply: ReplyOf<'describeTopic'>, counts: RecordCounts, deadline: number) {
  const { topic } = reply;
  const figures = figuresOf(reply);
  const counted = figures.messages === null ? null : await counts.of(topic.id, reportsOf(reply), deadline);
  return {
    name: topic.name,
    version: reply.version,
    createdAt: topic.createdAt,
    ...figures,
    messages: counted ?? figures.messages,
    /** If false, `messages` counts offsets, including those of transaction markers, aborted and compacted records. */
    messagesExact: counted !== null,
    settings: topic.settings,
    overridden: topic.own ?? [],
    /** The mirror that writes the topic, which makes it read-only. */
    mirror: isReadOnly(topic.mirror) ? topic.mirror.name : null,
  };
}

/** Has a connection of its own, so that it holds up neither the monitor nor the request that has started it. */
async function figuresOfAll(broker: Broker) {
  const names = await broker.monitor({ kind: 'topicNames' });
  const client = await broker.host.connect();
  const measure = async (name: string) =>
    [name, await client.call({ call: 'describeTopic', name }).then(figuresOf, nullIfRefused)] as const;
  return new Map(await mapConcurrently(names, measure).finally(() => client.close()));
}

async function namesWithoutBuiltIn(broker: Broker): Promise<string[]> {
  const [{ topics }, apps] = await Promise.all([broker.monitor({ kind: 'useScope' }), readApps(broker)]);
  const { 'mqtt.topic': mqtt, 'mqtt.eventsTopic': events, 'alerts.topic': alerts } = broker.settings;
  const builtIn = new Set([mqtt, `${mqtt}.retained`, events, alerts, ...[...apps.keys()].map(mqttTopicOf)]);
  return topics.flatMap(([, name, isOfVhost]) =>
    isOfVhost || builtIn.has(name) || name.startsWith('plugin.') ? [] : name,
  );
}

function settingsOf(given: Readonly<Record<string, unknown>>): Partial<TopicSettings> {
  for (const [name, value] of Object.entries(given)) {
    const checked = checkTopicSettings({ [name]: value });
    if (!checked.ok) throw invalid(`settings.${name}`, `is invalid: ${checked.fault.message}`);
  }
  return given;
}

export function topicRoutes(api: Api): void {
  const access = 'delegated';
  const counts = new RecordCounts(api.broker);
  const recentFigures = reused(() => figuresOfAll(api.broker), FIGURES_MS_MIN, FIGURES_MS_MAX);

  api.get('/topics', { summary: 'List topics by name', access, query: LIST }, async ({ session, query }) => {
    const [names, snapshot] = await Promise.all([
      query.hideBuiltIn ? namesWithoutBuiltIn(api.broker) : api.broker.monitor({ kind: 'topicNames' }),
      api.core.sampler.snapshot(),
    ]);
    const enqueued = topicRatesOf(snapshot);
    const visible = names.filter((name) => session.may('describe', { type: 'topic', name })).sort();
    const isByFigure = FIGURES.some((field) => field === fieldsOfSort(query.sort)[0]);
    const figures = isByFigure && visible.length > DESCRIBED_MAX ? await recentFigures() : undefined;
    const deadline = performance.now() + COUNTING_MS;
    return describedPage(
      visible.map((name) => ({ name, ...figures?.get(name), messagesPerSecond: enqueued.get(name) ?? 0 })),
      query,
      ({ name }) => name,
      async ({ name, messagesPerSecond }) => ({
        name,
        ...(await session
          .call({ call: 'describeTopic', name })
          .then((reply) => summarize(reply, counts, deadline), nullIfRefused)),
        messagesPerSecond,
      }),
    );
  });

  api.post(
    '/topics',
    { summary: 'Create a topic', access, status: 201, body: { name: Type.String(), ...CHANGE } },
    async ({ session, body }) => {
      if (!checkName('topic', body.name).ok)
        throw invalid('name', 'must have 1 to 249 letters, digits, dots, underscores or hyphens');
      const { topic } = await session.call({ call: 'createTopic', ...body, settings: settingsOf(body.settings) });
      return { name: topic.name, partitions: topic.partitions.length, settings: topic.settings };
    },
  );

  api.get('/topics/:name', { summary: 'Describe a topic', access }, async ({ session, params: { name } }) =>
    summarize(await session.call({ call: 'describeTopic', name }), counts, performance.now() + COUNTING_MS),
  );

  api.patch(
    '/topics/:name',
    { summary: 'Change settings or add partitions', access, body: { ...CHANGE, ...DRY_RUN }, headers: IF_MATCH },
    async ({ session, params: { name }, body, run, ifVersion }) => {
      const topic = await (await session.admin()).alterTopic(name, {
        ...body,
        settings: settingsOf(body.settings),
        ...run.options,
        ifVersion,
      });
      const changed = 'partitions' in topic ? { partitions: topic.partitions.length, settings: topic.settings } : {};
      return { name, ...changed, ...run.report() };
    },
  );

  api.delete(
    '/topics/:name',
    { summary: 'Delete a topic and its messages', access, query: DRY_RUN, respondsToDryRun: true, headers: IF_MATCH },
    async ({ session, params, run, ifVersion }) =>
      run.report(await (await session.admin()).deleteTopic(params.name, { ...run.options, ifVersion })),
  );

  api.post(
    '/topics/:name/empty',
    { summary: "Delete all of a topic's messages, and keep the topic", access, body: DRY_RUN },
    async ({ session, params, run }) => run.report(await (await session.admin()).emptyTopic(params.name, run.options)),
  );

  api.get(
    '/topics/:name/rates',
    { summary: 'Get the messages and bytes per second that a topic has recently received', access },
    async ({ session, params: { name } }) => {
      session.require('describe', { type: 'topic', name });
      await session.topic(name);
      const { sampler } = api.core;
      await sampler.snapshot();
      return {
        messages: sampler.topicSeries(name, 'topic_enqueued_messages'),
        bytes: sampler.topicSeries(name, 'topic_enqueued_bytes'),
      };
    },
  );

  api.get(
    '/topics/:name/partitions',
    { summary: "List a topic's partitions", access, query: PAGE },
    async ({ session, params: { name }, query }) => {
      const { partitions, placement } = await session.call({ call: 'describeTopic', name });
      return page(
        partitions.map((report) => ({ ...placement?.[report.partition], ...report })),
        query,
        ({ partition }) => String(partition),
      );
    },
  );

  api.get(
    '/topics/:name/groups',
    { summary: 'List the groups that consume a topic', access, query: PAGE },
    async ({ session, params: { name }, query }) => {
      await session.topic(name);
      const { groups } = await api.core.sampler.snapshot();
      const consumers = (groups ?? []).flatMap(({ topics, ...group }) => {
        const lag = topics?.find(({ topic }) => topic === name);
        return lag && session.may('describe', { type: 'group', name: group.group })
          ? [{ ...group, topics: [name], lag }]
          : [];
      });
      return page(consumers, query, ({ group }) => group);
    },
  );

  api.get(
    '/topics/:name/queues',
    { summary: 'List the queues and share groups that consume a topic', access, query: PAGE },
    async ({ session, params: { name }, query }) => {
      await session.topic(name);
      const queues = (await (await session.admin()).queues.list()).filter(({ topics }) => topics.includes(name));
      return page(queues, query, (queue) => queue.name);
    },
  );

  api.get('/topic-settings', { summary: 'Describe the values that each topic setting accepts', access }, async () =>
    Object.fromEntries(Object.entries(TOPIC_SETTINGS).map(([name, { allowed }]) => [name, allowed])),
  );
}
