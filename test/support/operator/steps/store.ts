/** Steps on the remote store, tiered topics and archives. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../until.ts';
import type { Application } from '../application.ts';
import { awaitArchive, PAGE_MESSAGES, readArchive } from '../archive.ts';
import { archiveDeletion } from '../commands.ts';
import { ALL_TOPICS, type Consumer } from '../consumers.ts';
import { TIERED } from '../layout.ts';
import { idIn, idsOf, isUntouched } from '../ledger.ts';
import { settle, whileProgressing } from '../observe.ts';
import type { Operator } from '../operator.ts';
import type { Action, Draw } from './action.ts';
import { restartNode } from './events.ts';
import { alterTopic } from './topics.ts';
import { leaveBacklog, makeAndUndo } from './undo.ts';

const REPLAY_TOPIC = 'shop.replay';
/** Long enough for a tiered topic's records to be uploaded, and to leave the local disk. */
const TIERING_MS = 2_500;
const OUTAGE_MS = 1_500;
const PATIENCE_MS = { settle: 4_000, outage: 15_000 };

/** The step's topic if it is archived, and otherwise another one that is. */
function archivedTopic({ site }: Application, { source, pick }: Draw): string {
  return site.layout.archived.includes(source) ? source : pick(...site.layout.archived);
}

async function idsInReplayTopic({ client }: Application): Promise<number[]> {
  const ids: number[] = [];
  for await (const { offset, value } of client.find({ topic: REPLAY_TOPIC, since: 0 })) ids[offset] = idIn(value);
  return ids;
}

/** The restore must publish each archived message of the key once. */
async function restoreArchive(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const [topic, key] = [archivedTopic(app, draw), draw.pick('k0', 'k1', 'k2')];
  await app.pauseLoad();
  if (app.topics.has(topic)) await awaitArchive(app, topic);
  if (!app.topics.has(REPLAY_TOPIC)) await operator.plainly.run({ cli: `topic create ${REPLAY_TOPIC} --partitions 1` });
  const before = await idsInReplayTopic(app);
  const isDone = await operator.run({
    cli: `archive restore ${topic} --key ${key} --into ${REPLAY_TOPIC}`,
    api: ['POST', `/archives/${topic}/restore`, { key, into: REPLAY_TOPIC, limit: PAGE_MESSAGES }],
    hasPreview: true,
  });
  // An app does not get what was archived before it was created.
  const visible = await readArchive(app.site, topic, operator.login);
  const archived = visible.filter((one) => one.key === key).map(({ id }) => id);
  const published = (await idsInReplayTopic(app)).slice(before.length);
  const [got, expected] = [published, isDone ? archived : []].map((ids) => ids.toSorted((a, b) => a - b).join());
  if (got !== expected)
    app.report('wrong state', `archive restore ${topic}`, `it published [${got}], not [${expected}]`);
}

/** The deletion hides what its user could read, and the undo returns that beside what was archived since. */
async function deleteArchive(operator: Operator, draw: Draw): Promise<void> {
  const { app } = operator;
  const topic = archivedTopic(app, draw);
  await app.pauseLoad();
  if (app.topics.has(topic)) await awaitArchive(app, topic);
  const archived = app.ledger.messagesOf(topic).filter(({ archiving }) => archiving === 'done');
  await makeAndUndo(operator, draw, {
    forms: archiveDeletion(topic),
    async meanwhile({ login }) {
      const isHidden = async () =>
        !(await readArchive(app.site, topic, login)).some(({ id }) => archived.some((one) => one.id === id));
      await until(isHidden).catch(() =>
        app.report('wrong state', `the archive of ${topic}`, 'it is still read after its deletion'),
      );
      await app.send(topic, 'k0');
    },
    final() {
      for (const message of archived) message.archiving = 'excused';
    },
  });
}

/** Every topic accepts messages while the store is down, and the consumer gets those that do not need the store. */
async function failStore(operator: Operator, { consumer, source, pick }: Draw): Promise<void> {
  const { app } = operator;
  const wasWell = app.isWorking(consumer) && (await settle(app, PATIENCE_MS.settle, [consumer])).length === 0;
  await leaveBacklog(operator, consumer, source);
  if (app.site.layout.tiered.includes(source)) await sleep(TIERING_MS);
  operator.note('the remote store goes down');
  app.site.setStoreDown(true);
  try {
    const topics = ALL_TOPICS.filter((topic) => app.topics.has(topic));
    const sendTwiceAtMost = async (topic: string) => (await app.send(topic, 'k0')) ?? app.send(topic, 'k0');
    for (const [index, sent] of (await Promise.all(topics.map(sendTwiceAtMost))).entries())
      if (sent === undefined)
        app.report('failed', topics[index] as string, 'it accepts nothing while the store is down');
    if (pick(true, false, false, false)) await restartNode(operator, pick(...app.site.nodes), pick(true, false));
    await app.reconnect();
    await Promise.all([sleep(OUTAGE_MS), wasWell && checkLocalTopics(app, consumer)]);
  } finally {
    operator.note('the remote store is back');
    app.site.setStoreDown(false);
  }
}

async function checkLocalTopics(app: Application, consumer: Consumer): Promise<void> {
  const topics = await app.client.admin().listTopics();
  const local = topics.filter(({ settings }) => !settings.tiered).map(({ name }) => name);
  const sources = app.conditionOf(consumer).sources.filter((topic) => local.includes(topic));
  const waiting = () =>
    app.ledger.entries(consumer, (entry) => isUntouched(entry) && sources.includes(entry.message.topic));
  if (!(await whileProgressing(app, PATIENCE_MS.outage, () => waiting().length === 0)))
    app.report(
      'stuck',
      consumer.name,
      `the store holds up ${idsOf(waiting().map(({ message }) => message))} of local topics`,
    );
}

export const STORE_ACTIONS: readonly Action[] = [
  {
    name: 'the store fails for a moment',
    covers: [],
    weight: 2,
    run: (operator, draw) => failStore(operator.plainly, draw),
  },
  {
    name: 'tier a topic that has a backlog',
    covers: [],
    async run(operator, { consumer, source, topic }) {
      await leaveBacklog(operator, consumer, source);
      if (await alterTopic(operator, topic, TIERED)) await sleep(TIERING_MS);
    },
  },
  {
    name: 'restore messages from an archive',
    covers: ['archive restore', 'POST /archives/{}/restore'],
    weight: 1.5,
    run: restoreArchive,
  },
  {
    name: 'delete an archive and undo that',
    covers: ['archive delete', 'DELETE /archives/{}'],
    weight: 2,
    run: deleteArchive,
  },
];
