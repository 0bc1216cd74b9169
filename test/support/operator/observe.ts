/** Waits for the application's consumers, and reads what the broker says about them. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Application } from './application.ts';
import { CONSUMERS, type Consumer, hasQueue, isConnector } from './consumers.ts';
import { type Entry, isOwed } from './ledger.ts';

const POLL_MS = 100;

/**
 * Polls until `isDone`, and returns false once nothing was delivered for `patienceMs`. It counts polls instead of time,
 * so a busy machine makes it wait longer.
 */
export async function whileProgressing(app: Application, patienceMs: number, isDone: () => unknown): Promise<boolean> {
  for (let idlePolls = 0, { progress } = app.ledger; idlePolls * POLL_MS < patienceMs; await sleep(POLL_MS)) {
    await app.readTables();
    if (await Promise.try(isDone).catch(() => false)) return true;
    idlePolls = app.ledger.progress === progress ? idlePolls + 1 : 0;
    progress = app.ledger.progress;
  }
  return false;
}

async function hasCommittedAll(app: Application, group: string, topics: readonly string[]): Promise<boolean> {
  const admin = app.client.admin();
  const { partitions } = await admin.describeGroup(group).catch((error) => {
    if (error.code === 'UNKNOWN_GROUP') return { partitions: [] };
    throw error;
  });
  for (const topic of topics.filter((one) => app.topics.has(one))) {
    const known = partitions.filter((one) => one.topic === topic && one.committed >= 0);
    if (known.some(({ committed, begin, end }) => Math.max(committed, begin) < end)) return false;
    if (known.length === app.topics.get(topic)) continue;
    const [begins, ends] = await Promise.all([admin.offsets(topic, 'begin'), admin.offsets(topic, 'end')]);
    const isUnread = (index: number) => !known.some(({ partition }) => partition === index);
    if (ends.some(({ offset }, index) => isUnread(index) && offset !== begins[index]?.offset)) return false;
  }
  return true;
}

/** Whether the broker has no unfinished message for the consumer. */
export async function hasNoBacklog(app: Application, consumer: Consumer): Promise<boolean> {
  const { name, kind, group } = consumer;
  if (group !== undefined) return hasCommittedAll(app, group, app.conditionOf(consumer).sources);
  if (hasQueue(consumer)) {
    const { ready, leased, delayed } = await app.client.admin().queues.describe(name);
    return ready + leased + delayed === 0;
  }
  const { json } = await app.site.api('GET', kind === 'mqtt' ? `/mqtt/sessions/${name}` : `/amqp/queue?name=${name}`);
  const counts = json as { queued: number; inflight: number; ready: number; unacked: number };
  return (kind === 'mqtt' ? counts.queued + counts.inflight : counts.ready + counts.unacked) === 0;
}

/** Returns whether the consumer has handled and committed its messages, and if so marks them as committed. */
async function checkpoint(app: Application, consumer: Consumer): Promise<boolean> {
  const { sources } = app.conditionOf(consumer);
  const entries = app.ledger.entries(consumer, (one) => !one.needsOperator && sources.includes(one.message.topic));
  if (entries.some((entry) => entry.handled === 0 && isOwed(entry))) return false;
  const counts = new Map<Entry, number>(entries.map((entry) => [entry, entry.handled]));
  if (!(await hasNoBacklog(app, consumer).catch(() => false))) return false;
  for (const [entry, handled] of counts) if (handled > 0 && entry.handled === handled) entry.isCommitted = true;
  return true;
}

/** Waits for the working consumers to finish their messages, and returns those that have not. */
export async function settle(app: Application, patienceMs: number, among = CONSUMERS): Promise<Consumer[]> {
  const busy = new Set(among.filter((one) => app.isWorking(one)));
  await whileProgressing(app, patienceMs, async () => {
    await Promise.all([...busy].map(async (one) => (await checkpoint(app, one)) && busy.delete(one)));
    return busy.size === 0;
  });
  return [...busy];
}

export interface Status {
  readonly state: string;
  readonly problems: readonly string[];
}

/** The state is `running` only if it is on every node. */
export async function statusOf(app: Application, consumer: Consumer): Promise<Status> {
  const admin = app.client.admin();
  if (isConnector(consumer)) return admin.describeConnector(consumer.name);
  const nodes = (await admin.listPlugins()).filter(({ name }) => name === consumer.name);
  const unwell = nodes.filter(({ state }) => state !== 'running');
  return {
    state: unwell[0]?.state ?? (nodes.length > 0 ? 'running' : 'missing'),
    problems: [...nodes.flatMap(({ stalled = [] }) => stalled), ...unwell.map(({ lastError }) => lastError)],
  };
}

/** Reports if `actor state` shows another count than the actor answers. Needs actors that have settled. */
export async function compareActor(app: Application, key: string): Promise<void> {
  const shown = await app.site.cli(['actor', 'state', 'accounts', key, '--json']);
  const answer = await app.client
    .actors('accounts')
    .ask(key, {}, { timeoutMs: 10_000 })
    .catch(() => undefined);
  if (answer === undefined || shown.status === 'unknown') return;
  const count = (shown.json as { state?: { count: number } } | undefined)?.state?.count ?? 0;
  if (count !== answer.json())
    app.report(
      'wrong state',
      'accounts',
      `"actor state" shows ${count} for ${key}, and the actor says ${answer.text()}`,
    );
}

/** The facts that only a command can change, by name. The ledger notices a change of messages or offsets. */
export async function configurationOf(app: Application): Promise<Map<string, string>> {
  const admin = app.client.admin();
  const [topics, queues] = await Promise.all([admin.listTopics(), admin.queues.list()]);
  return new Map([
    ...topics.map(
      (topic) => [`topic ${topic.name}`, JSON.stringify([topic.id, topic.partitions, topic.settings])] as const,
    ),
    ...queues.map(({ name, settings }) => [`queue ${name}`, JSON.stringify(settings)] as const),
  ]);
}
