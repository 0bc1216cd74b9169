/** Waits for the program to start, to recover from a fault and to finish, and reports a program that does not. */
import { LINK_SCENARIOS } from '../../../model/operations/chaos.ts';
import type { ProcessEnd } from '../history.ts';
import { type Destination, findDestination } from '../messages/destination.ts';
import { type Run, STALL_MS_MAX, STRAGGLER_MS, type Stage } from '../parts.ts';
import { pluginHolders } from '../plugin/backlog.ts';
import { type Backlog, readBacklog } from '../verdict/backlog.ts';
import { explainStall } from '../verdict/program-stories.ts';
import { isOwed, spread } from '../verdict/traces.ts';

const POLL_MS = 50;
/** Work that goes on for this long after a fault is more than the rest of what the program had received. */
export const LEFTOVER_MS = 5_000;
/** Time for the subscriptions and partitions that have not given a result yet. */
export const SUBSCRIBE_MS = 1_000;
/** An application may write its results in batches. */
const FLUSH_MS = 6_000;
const TRACED_MAX = 3;
const LINK_FAULTS: readonly string[] = LINK_SCENARIOS;

export const seconds = (ms: number): string => `${Math.round(ms / 1_000)} s`;

export function reportExit({ history, options }: Pick<Stage, 'history' | 'options'>, end: ProcessEnd): void {
  const text = `the program exited with ${end.outcome}`;
  if (history.isCutShort) return;
  if (history.isWarmingUp) history.unfinished.add(`${text} before the first fault; it must keep running`);
  else if (
    end.outcome !== 0 ||
    options.isApplication ||
    history.faults.some(({ kind }) => LINK_FAULTS.includes(kind))
  ) {
    history.errors.add(text);
    history.fatalExit = end;
  }
}

export async function waitForDestination(stage: Stage, mqttTopic: string): Promise<Destination | undefined> {
  const { client, options, history, traffic, program } = stage;
  let connectedAtMs: number | undefined;
  for (; !history.isCutShort; await stage.sleep(250)) {
    if (traffic.latest.responseMs >= 0) connectedAtMs ??= history.elapsedMs;
    // The first request to a node's admin API can take long, which must not count against the program.
    const askedAtMs = history.elapsedMs;
    const isUnready = options.waitsForReady && program?.running && !program.isReady;
    const found = isUnready
      ? 'the program printed no "ready" line'
      : await findDestination(client, stage.adminApis[0], options, mqttTopic).catch((error: Error) => error.message);
    stage.waiting(typeof found === 'string' ? `because ${found}` : '');
    if (typeof found !== 'string') return found;
    const limitMs =
      isUnready || connectedAtMs === undefined ? patienceOf(stage) : connectedAtMs + options.firstResultMsMax;
    if (askedAtMs <= limitMs) continue;
    history.unfinished.add(
      isUnready
        ? `${found} for ${seconds(history.elapsedMs)}`
        : `after ${seconds(history.elapsedMs)}, ${connectedAtMs === undefined ? NOT_CONNECTED : found}`,
    );
  }
  return undefined;
}

const NOT_CONNECTED =
  'the program has not connected to the nodes; give it their addresses with --env, or use --default-ports';

const patienceOf = ({ options }: Stage): number =>
  Math.max(options.isApplication ? 0 : STALL_MS_MAX, options.waitMsMax);

/** Ends the warm-up, or reports a program that handles nothing. */
export async function waitForFirstResult(run: Run): Promise<void> {
  const { history, traffic, options, results, program } = run;
  let deadlineMs = history.elapsedMs + patienceOf(run);
  run.waiting(
    options.isApplication
      ? "for the program's first result"
      : 'for the program to print "processed VALUE" or "sent VALUE"',
  );
  for (; program?.running && history.workedAtMs < 0 && !history.isCutShort; await run.sleep(POLL_MS)) {
    const { deliveryMs, responseMs } = traffic.latest;
    if (deliveryMs >= 0 && options.isApplication)
      deadlineMs = Math.min(deadlineMs, deliveryMs + options.firstResultMsMax);
    if (history.elapsedMs <= deadlineMs) continue;
    const got =
      deliveryMs >= 0
        ? `it has received ${traffic.deliveries.size} messages`
        : responseMs >= 0
          ? 'it is connected, but has received no message; check the name of its topic or queue'
          : NOT_CONNECTED;
    const took = seconds(history.elapsedMs);
    history.unfinished.add(
      results === undefined
        ? `the program printed no "processed VALUE" or "sent VALUE" line for ${took}: ${got}`
        : `the program gave no result for ${took}: ${got}${deliveryMs >= 0 ? `, but ${results.problem}` : ''}`,
    );
  }
  await endWarmUp(run);
}

export async function endWarmUp(run: Run): Promise<void> {
  const { history, options, results } = run;
  run.waiting('');
  if (history.isWarmingUp && !history.isCutShort) await run.sleep(SUBSCRIBE_MS);
  const { values, repeated } = history.consumer;
  if (options.exactlyOnce && results !== undefined && repeated.size > 0 && repeated.size === values.size)
    history.unfinished.add(
      'every id has several results before the first fault; for --exactly-once, each must be on one line or in one output message',
    );
  history.isWarmingUp &&= history.isCutShort;
}

/** A fault tests nothing unless the program is at work, and a restart would hide that it has not recovered from the last one. */
export async function waitForProgramRecovery(run: Run): Promise<void> {
  const { history, traffic, options, program } = run;
  const fault = history.faults.at(-1);
  if (program === undefined || fault === undefined) return;
  // A program that was written for the faults of nodes may rely on its next restart.
  const mustRecover = options.isApplication || fault.process !== undefined || LINK_FAULTS.includes(fault.kind);
  const endedAtMs = history.elapsedMs;
  let resumedAtMs = Number.POSITIVE_INFINITY;
  const hasRecovered = (): boolean => {
    if (!mustRecover) return [...program.processes].some(({ reports }) => reports > 0);
    const trafficMs = history.hasConsumer ? traffic.latest.deliveryMs : traffic.latest.responseMs;
    if (trafficMs > endedAtMs) resumedAtMs = Math.min(resumedAtMs, trafficMs);
    return history.workedAtMs >= Math.min(resumedAtMs, endedAtMs + LEFTOVER_MS);
  };
  let leaseMs: number | undefined;
  run.waiting(`for the program to work again after ${fault.kind}`);
  for (; program.running && !hasRecovered() && !history.isCutShort; await run.sleep(POLL_MS)) {
    const waitedMs = history.elapsedMs - endedAtMs;
    if (waitedMs <= patienceOf(run) + (leaseMs ?? 0)) continue;
    // The messages of a killed worker may all be leased.
    if (leaseMs === undefined) leaseMs = (await backlogOf(run, history.produced)).leaseMs;
    else if (run.results?.problem) history.unfinished.add(run.results.problem);
    else {
      const hasOutput = options.outputTopic !== undefined || history.sent.size > 0;
      const explanation = explainStall(fault, endedAtMs, history, traffic, hasOutput);
      history.explanations.push(explanation);
      const isFailure = mustRecover && (explanation.party === 'application' || explanation.cause === 'program-stopped');
      const what = options.isApplication ? 'gave no result' : 'printed no "processed VALUE" or "sent VALUE" line';
      (isFailure ? history.errors : history.unfinished).add(
        `the program ${what} for ${seconds(waitedMs)} after ${fault.kind}`,
      );
    }
  }
  run.waiting('');
}

/**
 * Waits while the cluster holds messages for the consumer. Without any, stragglers get only a short time once the
 * last messages are processed.
 * @returns whether the messages that are still missing are lost.
 */
export async function waitForConsumer(run: Run, lastIds: readonly string[]): Promise<boolean> {
  const { history, options } = run;
  let missing = history.hasConsumer ? history.consumer.missing(history.produced) : [];
  let progressAt = performance.now();
  let heldAt = progressAt;
  let leaseMs = 0;
  while (missing.length > 0) {
    if (history.isCutShort) return false;
    await run.sleep(1_000);
    const backlog = await backlogOf(run, missing);
    const owing = await owingRecipients(run, missing);
    const now = performance.now();
    const before = missing.length;
    missing = history.consumer.missing(missing);
    if (missing.length < before) progressAt = now;
    history.deadLettered = backlog.deadLettered;
    leaseMs = Math.max(leaseMs, backlog.leaseMs);
    const holders = (backlog.holders.length > 0 ? backlog.holders : (owing ?? [])).slice(0, 3).join(', ');
    const hasExited = run.program?.running === false;
    run.waiting(`for ${missing.length} messages${holders && `: ${holders}`}`);
    if (holders === '') {
      const isAtEnd = hasExited || history.consumer.missing(lastIds).length === 0;
      const graceMs = !isAtEnd ? STALL_MS_MAX : options.isApplication ? FLUSH_MS : STRAGGLER_MS;
      if (now - Math.max(progressAt, heldAt) > graceMs) break;
      continue;
    }
    heldAt = now;
    if (missing.length === 0 || !(hasExited || now - progressAt > options.waitMsMax + leaseMs)) continue;
    // The backlog may belong to a queue that has nothing to do with these messages, such as the one for the program's output.
    if (options.isApplication && owing?.length === 0 && backlog.holders.every((holder) => holder.startsWith('queue ')))
      break;
    if (options.isApplication && (await isAbandoned(run, missing, lastIds))) break;
    history.unfinished.add(`${missing.length} messages were neither processed nor lost in time: ${holders}`);
  }
  run.waiting('');
  return true;
}

/** A killed worker's processed messages come again when their leases end, which is when a duplicate would show. */
export async function waitForRedeliveries(run: Run): Promise<void> {
  const { history } = run;
  const endedAtMs = history.faults.at(-1)?.toMs ?? 0;
  run.waiting('for the leases of earlier processes to end');
  for (; !history.isCutShort; await run.sleep(1_000)) {
    const { leaseMs } = await backlogOf(run, history.produced);
    if (leaseMs === 0 || history.elapsedMs > endedAtMs + leaseMs + STRAGGLER_MS) break;
  }
  await run.sleep(STRAGGLER_MS);
  run.waiting('');
}

/** Whether the messages wait only in subscriptions that the program does not read, while it has finished the last ones in another. */
async function isAbandoned(
  { trace, history }: Run,
  missing: readonly string[],
  lastIds: readonly string[],
): Promise<boolean> {
  if (history.consumer.missing(lastIds).length > 0) return false;
  const [last, ...traces] = await Promise.all([...lastIds.slice(-1), ...spread(missing, TRACED_MAX)].map(trace));
  const read = last?.recipients.filter((one) => !isOwed(one)).map(({ name }) => name) ?? [];
  const owing = traces.map((one) => one?.recipients.filter(isOwed) ?? []);
  return read.length > 0 && owing.every((all) => all.length > 0 && all.every(({ name }) => !read.includes(name)));
}

/** Undefined if a trace has failed. */
async function owingRecipients({ trace, options }: Run, missing: readonly string[]): Promise<string[] | undefined> {
  if (!options.isApplication) return undefined;
  const traces = await Promise.all(spread(missing, TRACED_MAX).map(trace));
  if (traces.includes(undefined)) return undefined;
  const owing = traces.flatMap((one) => one?.recipients ?? []).filter(isOwed);
  return [...new Set(owing.map(({ kind, name }) => `${kind} ${name} has unfinished messages`))];
}

async function backlogOf({ load, adminApis, client, options }: Run, ids: readonly string[]): Promise<Backlog> {
  const { topic } = load.destination;
  const highest = topic.partitions.map(() => -1);
  for (const id of ids) {
    const { partition = 0, offset = -1 } = load.placeOf(id) ?? {};
    highest[partition] = Math.max(highest[partition] ?? -1, offset);
  }
  const backlog = await readBacklog(client, adminApis, topic, highest, AbortSignal.timeout(STALL_MS_MAX));
  const isHeld = backlog.holders.length > 0;
  return options.testsPlugin && !isHeld ? { ...backlog, holders: await pluginHolders(client, options) } : backlog;
}
