/** The checks that follow the last fault of a chaos run. */
import { type Run, STALL_MS_MAX, STRAGGLER_MS } from '../parts.ts';
import { readDeadLetters } from '../plugin/backlog.ts';
import { waitForIdlePlugins } from '../plugin/waits.ts';
import { waitForConsumer, waitForRedeliveries } from '../program/waits.ts';
import { MessageStories } from './message-stories.ts';
import { explainExit } from './program-stories.ts';
import { countStored } from './records.ts';

/** The program still runs, because the results command may ask it. */
export async function checkConsumer(run: Run): Promise<void> {
  const { history, options, results } = run;
  const isComplete = await waitForConsumer(run, await run.load.finish());
  const seesRepeats = options.isApplication && (options.exactlyOnce || options.check !== undefined);
  if (isComplete && seesRepeats) await (options.testsPlugin ? waitForIdlePlugins(run) : waitForRedeliveries(run));
  if (isComplete) await results?.conclude();
  const missing = history.consumer.missing(history.produced);
  const vanished = missing.find((id) => history.processings.has(id));
  if (isComplete && results?.problem) history.unfinished.add(results.problem);
  else if (vanished !== undefined && options.results !== undefined)
    history.unfinished.add(
      `the results command no longer prints ids that it has printed before, such as ${vanished}; either it does not print all rows, or the application has lost them`,
    );
  else history.complete.consumer = isComplete;
  const early =
    options.isApplication && history.hasConsumer
      ? history.consumer.missing(history.acknowledged).length - missing.length
      : 0;
  if (early > 0)
    history.notes.add(`${early} messages from the program's start have no result, and do not count as lost`);
}

export async function checkBroker(run: Run): Promise<void> {
  const { history, options, load } = run;
  await load.readLog();
  history.complete.log = true;
  if (options.producer && history.sent.size === 0) history.unfinished.add('the program printed no "sent ID" line');
  if (options.isApplication && history.sent.size > 0) {
    const [first = ''] = history.sent.keys();
    const stored = await countStored(
      run.client,
      new Set(history.sent.keys()),
      (record) => load.ownIdOf(record) !== undefined,
      options,
    );
    if (stored.size > 0) history.stored = stored;
    else
      history.unfinished.add(
        `no message in the broker has an id of the "sent" lines, such as ${JSON.stringify(first.slice(0, 100))}; print the key, a header, the value or one of its fields`,
      );
  }
  if (options.testsPlugin && history.lost.length > 0) {
    history.deadLetters = await readDeadLetters(run);
    history.deadLettered = history.deadLetters.size;
  }
  await checkPlugins(run);
}

export async function explain(run: Run): Promise<void> {
  const { history, options } = run;
  const stories = new MessageStories(run);
  const unreported = options.readsLines ? await stories.findUnreported() : [];
  for (const id of unreported) history.unreported.add(id);
  if (unreported.length > 0)
    history.unfinished.add(
      `${unreported.length} messages have no line, but their process may have ended between the work and the line`,
    );
  if (history.fatalExit !== undefined) history.explanations.push(explainExit(history.fatalExit, history.faults));
  history.explanations.push(...(await stories.tell()));
}

/** Every plugin must have recovered from the faults, and stay so for a moment. */
async function checkPlugins({ client, options, history, sleep, waiting }: Run): Promise<void> {
  const deadline = performance.now() + Math.min(STALL_MS_MAX, options.waitMsMax);
  for (let healthySince = performance.now(); ; await sleep(250)) {
    const plugins = await client.admin().listPlugins();
    const failing = plugins.filter(
      ({ state, stalled }) => (state !== 'running' && state !== 'disabled') || stalled?.length,
    );
    const now = performance.now();
    if (failing.length > 0) healthySince = now;
    waiting(failing.length > 0 ? 'for the plugins to recover' : '');
    if (plugins.length === 0 || now - healthySince >= STRAGGLER_MS) break;
    if (failing.length === 0 || now < deadline) continue;
    for (const { name, node, stalled, lastError } of failing)
      history.errors.add(`plugin ${name} keeps failing on node ${node}: ${stalled?.[0] ?? lastError}`);
    break;
  }
  waiting('');
}
