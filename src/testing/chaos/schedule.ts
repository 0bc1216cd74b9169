/** Injects the faults of a chaos run in turn. The seed decides their targets, their lengths and the pauses between them. */
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import {
  type ChaosScenario,
  type FaultScenario,
  LINK_SCENARIOS,
  PROGRAM_SCENARIOS,
} from '../../model/operations/chaos.ts';
import { CHECKS, ON_ALL_NODES, SCENARIOS } from './node-faults.ts';
import { type Run, STALL_MS_MAX, STRAGGLER_MS } from './parts.ts';
import { killPlugins } from './plugin/faults.ts';
import { waitForPluginRecovery } from './plugin/waits.ts';
import { injectLinkFault, injectProgramFault } from './program/faults.ts';
import { waitForProgramRecovery } from './program/waits.ts';
import { leadershipsReturned, restartInTurn } from './rolling-restart.ts';

/** A rough time for one fault, with the pause before it and the recovery. */
const ROUND_MS = 8_000;

const isIn = <Kind extends ChaosScenario>(kinds: readonly Kind[], kind: ChaosScenario): kind is Kind =>
  kinds.includes(kind as Kind);

const waitForRecovery = (run: Run): Promise<void> =>
  run.options.testsPlugin ? waitForPluginRecovery(run) : waitForProgramRecovery(run);

export async function injectFaults(run: Run): Promise<void> {
  const { history } = run;
  const { scenarios, durationMs, seed, isApplication } = run.options;
  const random = new SeededRandom(seed);
  const estimateMs = scenarios.length * ROUND_MS;
  const endMs = durationMs + (isApplication ? history.elapsedMs : 0);
  if (estimateMs > durationMs)
    run.show(
      `each scenario runs at least once, which takes about ${estimateMs / 1_000} s, or longer on a busy machine`,
    );
  for (let round = 0; (round < scenarios.length || history.elapsedMs < endMs) && !history.isCutShort; round++) {
    const pauseMs = random.between(500, 2_500);
    await run.sleep(pauseMs);
    if (history.isCutShort) return;
    history.timesDeliveries = true;
    const kind = scenarios[round % scenarios.length] as ChaosScenario;
    const progress = round < scenarios.length ? ` (${round + 1} of ${scenarios.length})` : '';
    if (isIn(LINK_SCENARIOS, kind)) {
      run.show(`${kind} on the program's connections${progress}`);
      await injectLinkFault(run, kind, random.between(1_500, 3_500));
    } else if (isIn(PROGRAM_SCENARIOS, kind)) {
      run.show(`${kind}${progress}`);
      await injectProgramFault(run, kind, Math.round(pauseMs));
    } else if (kind === 'kill-plugin') {
      run.show(`${kind} on all nodes${progress}`);
      await killPlugins(run);
    } else {
      if (run.program?.running) {
        run.show('kill-program, as before each fault of a node');
        await injectProgramFault(run, 'kill-program', Math.round(pauseMs));
        // An application should meet the fault at work, and not while it starts.
        if (isApplication) await waitForRecovery(run);
      }
      if (!history.isCutShort) await injectNodeFault(run, kind as FaultScenario, random, round, progress);
    }
    await waitForRecovery(run);
  }
}

async function injectNodeFault(
  run: Run,
  kind: FaultScenario,
  random: SeededRandom,
  round: number,
  progress: string,
): Promise<void> {
  const { history, cluster } = run;
  const node = ON_ALL_NODES.includes(kind)
    ? null
    : await leaderOf(run, random.below(run.load.destination.topic.partitions.length));
  const fromMs = history.elapsedMs;
  run.show(`${kind} on ${node === null ? 'all nodes' : `node ${node}`}${progress}`);
  const inject = (): void | Promise<void> => SCENARIOS[kind](cluster, node ?? 0);
  const heal = async (): Promise<void> => {
    run.waiting('for the nodes to be ready');
    await cluster.heal();
    run.waiting('');
  };
  try {
    const check = CHECKS[kind];
    if (check === undefined) {
      await inject();
      await run.sleep(random.between(1_500, 3_500));
      await heal();
    } else {
      const failure = await check(run.client, `chaos-check-${round}`, inject, heal);
      if (failure !== null) history.errors.add(failure);
    }
  } finally {
    history.faults.push({ kind, node, fromMs, toMs: history.elapsedMs });
  }
}

export async function restartNodes(run: Run): Promise<void> {
  const { history, cluster } = run;
  const { durationMs, keptNode, seed, signal } = run.options;
  const random = new SeededRandom(seed);
  do {
    for (const { id: node } of cluster.nodes.filter(({ id }) => id !== keptNode)) {
      if (history.isCutShort) return;
      await run.sleep(random.between(1_500, 3_500));
      const fromMs = history.elapsedMs;
      history.timesDeliveries = true;
      run.show(`restarting node ${node}`);
      await restartInTurn(cluster, node).finally(() =>
        history.faults.push({ kind: 'rolling-restart', node, fromMs, toMs: history.elapsedMs }),
      );
      await waitForRecovery(run);
    }
    run.waiting('for the leaderships to move back');
    await leadershipsReturned(run.client, signal);
    run.waiting('');
    await run.sleep(STRAGGLER_MS);
  } while (history.elapsedMs < durationMs);
}

async function leaderOf({ client, load, sleep }: Run, partition: number): Promise<number> {
  for (const deadline = performance.now() + STALL_MS_MAX; performance.now() < deadline; await sleep(100)) {
    const leader =
      (await client.admin().describeTopic(load.destination.topic.name)).placement?.[partition]?.leader ?? -1;
    if (leader > 0) return leader;
  }
  throw new Error(`partition ${partition} has had no leader for ${STALL_MS_MAX / 1_000} s`);
}
