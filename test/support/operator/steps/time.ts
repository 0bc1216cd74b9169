/** Steps in which time passes: with short retentions while the nodes run, or with the default ones while they are down. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../until.ts';
import type { Application } from '../application.ts';
import { advanceClock, DAY_MS } from '../clock.ts';
import {
  ALL_TOPICS,
  CONSUMERS,
  type Consumer,
  isComponent,
  isJavaScriptGroup,
  keepsUnconsumed,
  readersOf,
  retentionWaitsFor,
} from '../consumers.ts';
import { idIn, isUntouched } from '../ledger.ts';
import { statusOf, whileProgressing } from '../observe.ts';
import type { Operator } from '../operator.ts';
import { OFFSET_RETENTION_MS } from '../site.ts';
import type { Action, Draw } from './action.ts';
import { mayRepeatUnsaved, setStopped, untilInSync } from './events.ts';
import { alterTopic, retentionApplied } from './topics.ts';

/** Stands for the default retention of offsets and of records. */
const SHORT_RETENTION_MS = 1_000;
/** Enough for the next scan for expired offsets, their retention, and the deletion of records that they have held. */
const WEEK_MS = OFFSET_RETENTION_MS / 10 + 3.5 * SHORT_RETENTION_MS;
const DELETION_MS_MAX = 15_000;
/** A partition asks the consumers' coordinators before it deletes, and pauses for 500 ms between such rounds. */
const RETENTION_ROUND_MS = 700;
/** Patience counts only the pauses between polls, and a poll that hurries retention takes a round. */
const HURRIED_PATIENCE_MS = 2_000;
/** More than the default retention. */
const CLOCK_LAG_MS = 8 * DAY_MS;

/** The end offsets of each topic's partitions. */
type Ends = ReadonlyMap<string, readonly number[]>;

async function endsOf({ client }: Application, topics: readonly string[]): Promise<Ends> {
  const endOf = async (topic: string) => (await client.admin().offsets(topic, 'end')).map(({ offset }) => offset);
  return new Map(await Promise.all(topics.map(async (topic) => [topic, await endOf(topic)] as const)));
}

/** Retention must free each topic, unless it waits for a consumer that is behind. */
async function checkRetention(app: Application, ends: Ends, hurry?: () => Promise<void>): Promise<void> {
  const mayHold = (reader: Consumer, topic: string): boolean => {
    const { sources, holds, mayRefuseToRun } = app.conditionOf(reader);
    const mayBeBehind = holds.has('removed') || (sources.includes(topic) && (!app.isWorking(reader) || mayRefuseToRun));
    return mayBeBehind && retentionWaitsFor(reader, topic);
  };
  const held = new Set([...ends.keys()].filter((topic) => !readersOf(topic).some((one) => mayHold(one, topic))));
  const isFreed = async (topic: string) =>
    (await app.client.admin().offsets(topic, 'begin')).every(
      ({ offset }, index) => offset >= (ends.get(topic)?.[index] ?? 0),
    );
  await app.pauseLoad();
  await whileProgressing(app, hurry ? HURRIED_PATIENCE_MS : DELETION_MS_MAX, async () => {
    await hurry?.();
    for (const topic of held) if (await isFreed(topic)) held.delete(topic);
    return held.size === 0;
  });
  for (const topic of held)
    app.report('retention held', topic, 'it keeps records that are a week old, although no consumer needs them');
}

async function passWeek(operator: Operator): Promise<void> {
  const { app } = operator;
  const topics = ALL_TOPICS.filter((topic) => keepsUnconsumed(topic) && app.topics.has(topic));
  const ends = await endsOf(app, topics);
  const waiting = CONSUMERS.filter((one) => {
    const { holds, sources } = app.conditionOf(one);
    const owed = app.ledger.entries(one, isUntouched);
    return holds.size === 1 && holds.has('unreachable') && owed.some(({ message }) => sources.includes(message.topic));
  });
  await operator.run({ cli: `config set groups.offsetRetentionMs ${SHORT_RETENTION_MS}` });
  for (const topic of topics) await alterTopic(operator, topic, { retentionMs: SHORT_RETENTION_MS });
  operator.note(`wait ${WEEK_MS / 1_000} s, which stand for more than a week`);
  await sleep(WEEK_MS);
  await checkRetention(app, ends);
  for (const connector of waiting) {
    const isHonest = async () => (await statusOf(app, connector)).state !== 'running';
    await until(isHonest, { retryErrors: true }).catch(() =>
      app.report(
        'silent stall',
        connector.name,
        'it calls itself running, although its target has been down for a week',
      ),
    );
  }
  await operator.run({ cli: 'config unset groups.offsetRetentionMs' });
  for (const topic of topics) await alterTopic(operator, topic, { retentionMs: '7d' });
  for (const consumer of CONSUMERS) operator.noteAbsence(consumer, true);
  for (const topic of topics) retentionApplied(operator, topic);
}

/**
 * A partition checks its retention only every five minutes, but also when one of its settings changes. No topic of the
 * application overrides this setting, and it has no effect without compaction.
 */
async function hurryRetention({ site, client, topics }: Application): Promise<void> {
  // A partition that nothing has used since the start may not be running.
  await Promise.allSettled([...topics.keys()].map((topic) => client.admin().offsets(topic, 'begin')));
  await site.cli(['config', 'set', 'topics.compactionLagMsMax', String(365 * DAY_MS)]);
  await site.cli(['config', 'unset', 'topics.compactionLagMsMax']);
  await sleep(RETENTION_ROUND_MS);
}

const listDelayed = ({ client }: Application) =>
  client.admin().scheduled.list({ topic: 'shop.reminders', limit: 1_000 });

/** The broker counts a jump of the clock as elapsed time only if all nodes are down meanwhile. */
async function stayDown(operator: Operator, days: number): Promise<void> {
  const { site } = operator.app;
  operator.note(`all nodes are stopped, and start again ${days} days later`);
  await Promise.all(site.nodes.map((node) => node.stop()));
  const environment = advanceClock(days * DAY_MS);
  for (const node of site.nodes) node.environment = environment;
  await site.startAgain();
  await Promise.all(site.nodes.map(untilInSync));
  // The last node to stop has no majority.
  if (site.layout.isCluster) mayRepeatUnsaved(operator);
}

/**
 * All clients are off and have a backlog while the weeks pass, and so is the step's consumer if it is a component. They
 * return only after retention has run twice: on the old records, and on those that have arrived since.
 */
async function passWeeks(operator: Operator, { consumer, pick }: Draw): Promise<void> {
  const { app } = operator;
  const topics = ALL_TOPICS.filter((topic) => app.topics.has(topic));
  const sendToAll = () => Promise.all(topics.flatMap((topic) => [1, 2, 3].map(() => app.send(topic))));
  const clients = CONSUMERS.filter((one) => !isComponent(one) && !app.conditionOf(one).holds.has('stopped'));
  const pauses = isComponent(consumer) && app.isWorking(consumer);
  await app.pauseLoad();
  await Promise.all(clients.map((client) => setStopped(operator, client, true)));
  if (pauses) await operator.setPaused(consumer, true);
  await sendToAll();

  // A delayed message ages from its delivery, and keeps the older records of its segment.
  const delayed = await listDelayed(app).catch(() => []);
  const undelivered = new Set(
    delayed.filter(({ deliverAt }) => deliverAt > Date.now() + DAY_MS / 2).map(({ value }) => idIn(value)),
  );
  const ends = await endsOf(
    app,
    topics.filter((topic) => topic !== 'shop.reminders'),
  );
  // A daily message gets one tick for the last day, and one for all earlier ones.
  app.ledger.strangers += 2 * (await app.client.admin().repeats.list()).length;
  await stayDown(operator, pick(8, 15, 30));
  for (const one of CONSUMERS) operator.noteAbsence(one, true);
  for (const topic of topics) retentionApplied(operator, topic, ({ id }) => !undelivered.has(id));
  // A JavaScript group may lose its offsets only now that its unread messages are gone.
  for (const one of CONSUMERS.filter(isJavaScriptGroup)) operator.noteAbsence(one, true);

  await checkRetention(app, ends, () => hurryRetention(app));
  await sendToAll();
  await whileProgressing(app, DELETION_MS_MAX, async () => {
    const waiting = topics.includes('shop.reminders') ? await listDelayed(app) : [];
    return waiting.every(({ deliverAt }) => deliverAt > Date.now() + DAY_MS / 2);
  });
  await hurryRetention(app);
  if (pauses) await operator.setPaused(consumer, false);
  for (const client of clients) await setStopped(operator, client, false);
}

export const WEEK: Action = { name: 'a week passes', covers: [], run: (operator) => passWeek(operator.plainly) };

export const WEEKS_DOWN: Action = {
  name: 'weeks pass while the nodes are down',
  covers: [],
  weight: 2,
  run: (operator, draw) => passWeeks(operator.plainly, draw),
};

export const TIME_ACTIONS: readonly Action[] = [
  WEEK,
  WEEKS_DOWN,
  {
    name: "the producer's clock falls behind or is corrected",
    isLasting: true,
    covers: [],
    weight: 1.5,
    fits: () => true,
    async run(operator) {
      const { app } = operator;
      app.producerLagMs = app.producerLagMs > 0 ? 0 : CLOCK_LAG_MS;
      operator.note(`the producer's clock is ${app.producerLagMs / DAY_MS} days behind`);
    },
  },
];
