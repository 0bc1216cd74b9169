/** Runs one sequence of steps on new nodes, then resumes and drains everything, and compares the result with the ledger. */
import { Application, IDLE_KEY, KEYS } from './application.ts';
import { awaitArchive, checkArchive, checkNoDuplicates } from './archive.ts';
import { withOwnClock } from './clock.ts';
import {
  ALL_TOPICS,
  CONSUMERS,
  type Consumer,
  consumerNamed,
  hasQueue,
  isComponent,
  isConnector,
} from './consumers.ts';
import { previewDeletions } from './impact.ts';
import { describeLayout, type Layout } from './layout.ts';
import { type Entry, idIn, idsOf, isOwed, isUntouched } from './ledger.ts';
import { compareActor, hasNoBacklog, settle, statusOf, whileProgressing } from './observe.ts';
import { Operator, PLAIN } from './operator.ts';
import { drawOf, type Step } from './plan.ts';
import { beginShortage } from './shortage.ts';
import { createMirror } from './standby.ts';
import { setRemoved, setSources } from './steps/components.ts';
import { setStopped, setUnreachable } from './steps/events.ts';
import { redrive, setQueuePaused } from './steps/queues.ts';
import { createTopic } from './steps/topics.ts';
import type { Targets } from './targets.ts';
import { KNOWN_FAULTS, type KnownFault, type Violation } from './violations.ts';

export interface Result {
  /** Those that no known fault explains. */
  readonly violations: readonly Violation[];
  readonly known: readonly KnownFault[];
  /** The commands and events, as a person would type or cause them. */
  readonly transcript: readonly string[];
  /** How much the run has checked. */
  readonly summary: string;
  /** What the nodes have logged since their last start. */
  readonly log: string;
}

/** How long the test waits without any delivery: for a verdict, between two steps, and for the last stragglers. */
const PATIENCE_MS = { verdict: 30_000, step: 4_000, grace: 2_000 };

const idsIn = (entries: readonly Entry[]): string => idsOf(entries.map(({ message }) => message));

/** Gives every consumer committed offsets, and some dead letters and delayed messages. */
async function warmUp(app: Application): Promise<void> {
  const keys = [undefined, IDLE_KEY, ...KEYS];
  await Promise.all(ALL_TOPICS.flatMap((topic) => keys.map((key) => app.send(topic, key))));
  const late = await settle(app, 4 * PATIENCE_MS.verdict);
  if (late.length > 0) throw new Error(`before the first step, ${late.map(({ name }) => name)} did not catch up`);
  await app.refreshTopics();
}

/** A component that calls itself `running` must work off its backlog. */
async function checkProgress(app: Application, component: Consumer): Promise<void> {
  const { sources } = app.conditionOf(component);
  const isWaiting = (entry: Entry) => isUntouched(entry) && sources.includes(entry.message.topic);
  const isHonest = async () =>
    app.ledger.entries(component, isWaiting).length === 0 ||
    (await statusOf(app, component)).state !== 'running' ||
    hasNoBacklog(app, component);
  if (!(await whileProgressing(app, PATIENCE_MS.verdict, isHonest)))
    app.report('silent stall', component.name, 'it calls itself running, but leaves its backlog alone');
}

async function runSteps(app: Application, steps: readonly Step[], transcript: string[]): Promise<void> {
  const loaded = [...ALL_TOPICS, ...new Set(steps.flatMap(({ consumer }) => consumer.sources))];
  const accounts = consumerNamed('accounts');
  /** A consumer that has not settled is not waited for until it has, since only the end of the run can judge it. */
  let responsive = CONSUMERS;
  const quieten = async (): Promise<boolean> => {
    await app.pauseLoad();
    const formerlyLate = CONSUMERS.filter((one) => !responsive.includes(one));
    const late = await settle(app, PATIENCE_MS.step, responsive);
    const stillLate = await settle(app, 1, formerlyLate);
    for (const { name } of late) transcript.push(`# ${name} has not caught up`);
    responsive = CONSUMERS.filter((one) => !late.includes(one) && !stillLate.includes(one));
    await Promise.all(late.filter(isComponent).map((one) => checkProgress(app, one)));
    return responsive.length === CONSUMERS.length;
  };
  await setStopped(new Operator(app, PLAIN, transcript), consumerNamed('meter'), true);
  for (const step of steps) {
    app.startLoad(loaded);
    await Promise.all(step.consumer.sources.flatMap((topic) => [app.send(topic), app.send(topic)]));
    const isSettled = step.manner.mode !== 'busy' && (await quieten());
    // The step may excuse the messages that are not archived yet, and no others.
    await Promise.all(step.consumer.sources.map((topic) => checkArchive(app, topic)));
    app.ledger.beginStep();
    const heading = transcript.push(`# step ${step.number}: ${step.action.name}`) - 1;
    const startedAt = performance.now();
    await step.action.run(new Operator(app, step.manner, transcript, isSettled), drawOf(step));
    await app.refreshTopics();
    new Operator(app, PLAIN, transcript).noteLongStops(startedAt);
    await app.reconnect();
    transcript[heading] += ` (${((performance.now() - startedAt) / 1_000).toFixed(1)} s)`;
    if (step.consumer === accounts && app.isWorking(accounts) && responsive.includes(accounts)) {
      await quieten();
      if (responsive.includes(accounts)) await compareActor(app, IDLE_KEY);
    }
  }
  if (await quieten()) await previewDeletions(app);
}

async function resumeEverything(operator: Operator): Promise<void> {
  const { app } = operator;
  operator.note('everything is resumed');
  app.ledger.beginStep();
  for (const topic of ALL_TOPICS) if (!app.topics.has(topic)) await createTopic(operator, topic);
  for (const consumer of CONSUMERS) {
    const condition = app.conditionOf(consumer);
    const { holds, sources } = condition;
    condition.failsFrom = Number.POSITIVE_INFINITY;
    if (holds.has('unreachable')) setUnreachable(operator, consumer, null);
    if (sources.length < consumer.sources.length) await setSources(operator, consumer, consumer.sources);
    if (holds.has('removed')) await setRemoved(operator, consumer, false);
    if (holds.has('stopped')) await setStopped(operator, consumer, false);
    if (holds.has('paused'))
      await (hasQueue(consumer) ? setQueuePaused(operator, consumer, false) : operator.setPaused(consumer, false));
  }
  await app.refreshTopics();
  await app.reconnect();
  const { scheduled } = app.client.admin();
  // It may have been delivered since it was listed.
  for (const { handle } of await scheduled.list({ topic: 'shop.reminders', limit: 1_000 }))
    await Promise.allSettled([scheduled.reschedule(handle, { delayMs: 1 })]);
}

/** A producer may fail once on a topic that was created again. */
async function sendFresh(app: Application): Promise<void> {
  const sends = ALL_TOPICS.map(async (topic) => {
    for (const key of KEYS)
      if (!((await app.send(topic, key)) ?? (await app.send(topic, key))))
        return app.report('failed', topic, 'it accepts no fresh message');
  });
  await Promise.all(sends);
}

/** A keyed connector does not deliver a dead letter whose original is gone, but it must still have that dead letter. */
async function excuseUndeliverable(app: Application, consumer: Consumer): Promise<void> {
  if (!isConnector(consumer) || consumer.deadLetters === undefined) return;
  const letters = await app.client
    .admin()
    .deadLetters.list(consumer.deadLetters, { limit: 1_000 })
    .catch(() => []);
  const ids = new Set(letters.map(({ message }) => idIn(message.value)));
  app.ledger.excuse(consumer, ({ message }) => !message.isStored && ids.has(message.id));
}

/** Waits for the consumer to finish, and reports what it has not done. */
async function drain(app: Application, consumer: Consumer, firstFreshId: number, transcript: string[]): Promise<void> {
  const { name } = consumer;
  const owed = () => app.ledger.entries(consumer, isOwed);
  const lacksFresh = () => owed().some(({ message }) => message.id >= firstFreshId);
  const status = () => statusOf(app, consumer).catch((error) => ({ state: 'unknown', problems: [String(error)] }));
  const refusesToRun = async () =>
    app.conditionOf(consumer).mayRefuseToRun && !['running', 'starting'].includes((await status()).state);
  const isDrained = async () => !lacksFresh() && (await hasNoBacklog(app, consumer));
  await whileProgressing(app, PATIENCE_MS.verdict, async () => (await isDrained()) || refusesToRun());
  if (lacksFresh()) {
    if (await refusesToRun()) return;
    const { state, problems } = isComponent(consumer) ? await status() : { state: 'running', problems: [] };
    const text = `fresh messages do not arrive, and it is ${state}: ${problems.join('; ') || 'no problem is shown'}`;
    return app.report(state === 'running' ? 'silent stall' : 'stuck', name, text);
  }
  await excuseUndeliverable(app, consumer);
  // A message can become a dead letter just after a redrive.
  for (let round = 0; round < 3 && consumer.deadLetters && owed().some((one) => one.needsOperator); round++) {
    await redrive(new Operator(app, PLAIN, transcript), consumer);
    await whileProgressing(app, PATIENCE_MS.step, () => owed().length === 0);
    await excuseUndeliverable(app, consumer);
  }
  const isReplayOnly = owed().every(({ handled }) => handled > 0);
  await whileProgressing(app, isReplayOnly ? PATIENCE_MS.grace : PATIENCE_MS.verdict / 2, () => owed().length === 0);
  if (await refusesToRun()) return;
  const [missing, unreplayed] = [owed().filter((one) => one.handled === 0), owed().filter((one) => one.handled > 0)];
  if (missing.length > 0) app.report('missing', name, `it never got ${idsIn(missing)}`);
  if (unreplayed.length > 0)
    app.report('not replayed', name, `a reset succeeded, but did not replay ${idsIn(unreplayed)}`);
  if (!isComponent(consumer)) return;
  const isWell = async () => status().then(({ state, problems }) => state === 'running' && problems.length === 0);
  if (!(await whileProgressing(app, PATIENCE_MS.verdict / 2, isWell)))
    await status().then(({ state, problems }) =>
      app.report('stale problem', name, `it has caught up, but is ${state}: ${problems.join('; ')}`),
    );
  if (consumer.kind === 'actors') for (const key of [IDLE_KEY, 'k0']) await compareActor(app, key);
}

async function finish(app: Application, transcript: string[]): Promise<void> {
  await resumeEverything(new Operator(app, PLAIN, transcript));
  const firstFreshId = app.ledger.size;
  await sendFresh(app);
  await Promise.all(CONSUMERS.map((consumer) => drain(app, consumer, firstFreshId, transcript)));
  await app.readTables();
  for (const consumer of CONSUMERS) {
    const repeated = app.ledger.entries(consumer, ({ forbiddenRepeats }) => forbiddenRepeats > 0);
    if (repeated.length > 0) app.report('repeated', consumer.name, `it handled ${idsIn(repeated)} again`);
  }
  for (const topic of app.site.layout.archived) {
    await awaitArchive(app, topic);
    if (app.standby) await checkNoDuplicates(app, app.standby, topic);
  }
}

export const runScenario = (targets: Targets, layout: Layout, steps: readonly Step[]): Promise<Result> =>
  withOwnClock(() => runOnNewNodes(targets, layout, steps));

async function runOnNewNodes(targets: Targets, layout: Layout, steps: readonly Step[]): Promise<Result> {
  const app = new Application(layout, targets);
  const transcript = [`# ${describeLayout(layout)}`];
  try {
    await app.start();
    await warmUp(app);
    if (layout.hasStandby) await createMirror(new Operator(app, PLAIN, transcript));
    await beginShortage(new Operator(app, PLAIN, transcript));
    await runSteps(app, steps, transcript);
    await finish(app, transcript);
  } catch (error) {
    app.report('failed', 'the test', (error as Error).stack ?? String(error));
  } finally {
    await app.stop();
  }
  const faultOf = (violation: Violation) => KNOWN_FAULTS.find((fault) => fault.matches(violation, transcript));
  return {
    violations: app.violations.filter((one) => faultOf(one) === undefined),
    known: [...new Set(app.violations.flatMap((one) => faultOf(one) ?? []))],
    transcript,
    summary: `${app.ledger.size} messages, ${app.comparisons} reported numbers${layout.isApp ? `, ${app.commandsOfApp} commands of the app` : ''}`,
    log: [...app.site.nodes, ...(app.standby?.nodes ?? [])].map(({ output }) => output).join('\n'),
  };
}

export const describeFailure = ({ violations, transcript }: Result): string =>
  [...transcript, ...violations.map(({ kind, subject, text }) => `=> ${kind}: ${subject}: ${text}`)].join('\n');
