/** Waits for a plugin that is the application to start, to recover from a fault and to finish, and reports one that does not. */
import { readsTopic } from '../../../model/components/components.ts';
import type { Destination } from '../messages/destination.ts';
import { type Run, STRAGGLER_MS, type Stage } from '../parts.ts';
import { endWarmUp, LEFTOVER_MS, seconds } from '../program/waits.ts';
import { pluginHolders, readDeadLetters } from './backlog.ts';

const POLL_MS = 250;

/** Resolves with the run's topic once the plugins that read it are running. */
export async function waitForPlugin(stage: Stage): Promise<Destination | undefined> {
  const { client, history, options } = stage;
  stage.waiting('for the plugin to start');
  for (; !history.isCutShort; await stage.sleep(POLL_MS)) {
    const plugins = await client.admin().listPlugins();
    const readers = plugins.filter(({ consumes }) =>
      readsTopic({ reads: consumes, deadLetterTopic: '' }, options.topic),
    );
    const down = readers.find(({ state }) => state !== 'running');
    const topic = (await client.admin().listTopics()).find(({ name }) => name === options.topic);
    if (readers.length === 0) {
      const read = [...new Set(plugins.flatMap(({ consumes }) => consumes))];
      const advice = read.length > 0 ? `; pass --topic with one of ${read.join(', ')}` : ', or any other topic';
      history.unfinished.add(`no plugin reads the topic ${options.topic}${advice}`);
    } else if (down === undefined && topic !== undefined) return { topic };
    else if (history.elapsedMs > options.waitMsMax)
      history.unfinished.add(
        down === undefined
          ? `the plugin has not created the topic ${options.topic}`
          : `plugin ${down.name} is ${down.state} on node ${down.node}: ${down.stalled?.[0] ?? down.lastError}`,
      );
  }
  return undefined;
}

/** Ends the warm-up. A plugin that has failed gets less time than one that may only be slow to start. */
export async function waitForPluginResult(run: Run): Promise<void> {
  const { history, options, results } = run;
  const startedAtMs = history.elapsedMs;
  run.waiting("for the plugin's first result");
  for (; history.workedAtMs < 0 && !history.isCutShort; await run.sleep(POLL_MS)) {
    const waitedMs = history.elapsedMs - startedAtMs;
    if (waitedMs <= options.firstResultMsMax) continue;
    const failure = await failureOf(run);
    if (failure !== undefined || waitedMs > options.waitMsMax)
      history.unfinished.add(`the plugin gave no result for ${seconds(waitedMs)}: ${failure ?? results?.problem}`);
  }
  await endWarmUp(run);
}

async function failureOf(run: Run): Promise<string | undefined> {
  const [error] = (await readDeadLetters(run)).values();
  if (error !== undefined) return `its messages become dead letters, after the error: ${error}`;
  const failed = (await run.client.admin().listPlugins()).find(({ lastError }) => lastError !== '');
  return failed && `plugin ${failed.name} has failed on node ${failed.node}: ${failed.lastError}`;
}

/** The plugin works again once it has a result for a message from after the fault, or goes on with a long backlog. */
export async function waitForPluginRecovery(run: Run): Promise<void> {
  const { history, options, results } = run;
  const [endedAtMs, earlier] = [history.elapsedMs, history.acknowledged.length];
  const kind = history.faults.at(-1)?.kind;
  const hasRecovered = (): boolean =>
    history.workedAtMs >= endedAtMs + LEFTOVER_MS ||
    history.acknowledged.slice(earlier).some((id) => history.consumer.values.has(id));
  run.waiting(`for the plugin to work again after ${kind}`);
  for (; !hasRecovered() && !history.isCutShort; await run.sleep(POLL_MS)) {
    const waitedMs = history.elapsedMs - endedAtMs;
    if (waitedMs > options.waitMsMax)
      history.unfinished.add(results?.problem || `the plugin gave no result for ${seconds(waitedMs)} after ${kind}`);
  }
  run.waiting('');
}

/** A plugin may still repeat a batch, or handle the messages that its actors have sent to each other. */
export async function waitForIdlePlugins(run: Run): Promise<void> {
  const { client, history, options } = run;
  const startedAtMs = history.elapsedMs;
  for (
    let busyAtMs = startedAtMs;
    !history.isCutShort && history.elapsedMs < busyAtMs + STRAGGLER_MS;
    await run.sleep(POLL_MS)
  ) {
    const [holder] = await pluginHolders(client, options);
    if (holder === undefined) continue;
    busyAtMs = history.elapsedMs;
    run.waiting(`because ${holder}`);
    if (busyAtMs - startedAtMs <= options.waitMsMax) continue;
    history.notes.add(`the final checks began although ${holder}`);
    break;
  }
  run.waiting('');
}
