/**
 * Runs one seed of a workload on three nodes or a standalone one: set-up, a calm start, faults, recovery and checks.
 *
 * This driver adds faults of its own: it resets connections, and crashes actors at random and just before they write
 * chosen records to a state log. At the end, the driver stops the actors, and checks that they have released the memory
 * that they charged to the heap account.
 *
 * Every third seed of a workload runs on a standalone node instead of a cluster, except in `partitions` and
 * `rolling-restart`. A standalone node has the only copy of its data, so the simulation does not damage its files.
 */

import { hash } from 'node:crypto';
import type { NodeInit } from '../../../actors/node.ts';
import { HEAP_KINDS, HeapBudget, type HeapKind } from '../../../src/model/budgets/heap-account.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { CLOCK_FAULTS } from '../../../src/testing/simulation/clock-faults.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import {
  chooseFaults,
  injectFaults,
  SIMULATED_FAULTS,
  type SimulatedFault,
} from '../../../src/testing/simulation/faults.ts';
import type { UserShares } from '../../../src/testing/simulation/no-security.ts';
import type { SimulatedListener } from '../../../src/testing/simulation/node.ts';
import { usesPacks, withPacks } from '../../../src/testing/simulation/packs.ts';
import { seededShards } from '../../../src/testing/simulation/shards.ts';
import type { SimulationResult } from '../simulation.ts';
import { CLIENT_HOST, RECOVERY_MS_MAX, Run } from './run.ts';
import { auditOfSkips } from './skipped-records.ts';

/** The faults that need no second node, and leave the only copy of the data intact. */
const STANDALONE_FAULTS: readonly SimulatedFault[] = [
  'process crash',
  'power cut',
  'shard crash',
  'actor crash',
  'hung disk',
  'failing disk',
  'full disk',
  'all-disks-full',
  'slow disk',
  'write error',
  'clean restart',
  'clock-step',
  'forced flushes',
];

export interface ClusterWorkload {
  readonly name: string;
  readonly settings?: Partial<Settings>;
  readonly listeners?: readonly SimulatedListener[];
  /** Gives the nodes users: each client's host is one, and those listed have this share of the budgets. */
  readonly shares?: UserShares;
  /** The names of the actors that get crashes of their own. */
  readonly actors: RegExp;
  /**
   * Random faults rarely fall between the two writes of one operation. This is the chance that an actor crashes just
   * before it writes a state record of the given type, or of the second type right after the first.
   */
  readonly crashPoints: Readonly<Record<string, number>>;
  /** Every seed has the clock faults, and the broker follows a step after this long. The checks allow for late timers. */
  readonly stepWaitMs?: number;
  /** Every seed has little index memory, instead of every fourth. */
  readonly spills?: boolean;
  /** The cases that the clients count with {@link Run.mark}. A few seeds must reach them all. */
  readonly marks: readonly string[];
  /** Further cases, which a standalone node does not have. */
  readonly clusterMarks?: readonly string[];
  /** Planned changes of a cluster, which take the place of the faults. */
  readonly maintenance?: { readonly nodes: number; perform(run: Run): Task };
  /** Prepares the cluster and returns the clients by name. Each runs until {@link Run.stopping}, then checks its history. */
  start(run: Run): Task<Record<string, Task>>;
}

export const MODES = ['standalone', 'cluster'] as const;
export type Mode = (typeof MODES)[number];

export interface WorkloadOptions {
  readonly seed: number;
  /** Default: standalone for every third seed. */
  readonly mode?: Mode | undefined;
  /** Whether the nodes flush into packs. Default: for even seeds. */
  readonly packs?: boolean | undefined;
  /** The number of shards of every node. Default: 1 to 8, drawn at each start of a node. */
  readonly shards?: number | undefined;
  readonly trace?: (line: string) => void;
}

/** After a restart during a step, the broker's time lags, which only the checks of a workload with `stepWaitMs` allow for. */
export const faultsOf = (mode: Mode, { stepWaitMs }: ClusterWorkload) =>
  (mode === 'standalone' ? STANDALONE_FAULTS : SIMULATED_FAULTS).filter(
    (kind) => kind !== 'clock-step' || stepWaitMs !== undefined,
  );

export const modesOf = ({ maintenance }: ClusterWorkload): readonly Mode[] => (maintenance ? ['cluster'] : MODES);

export const marksOf = ({ marks, clusterMarks = [] }: ClusterWorkload, mode: Mode): readonly string[] =>
  mode === 'standalone' ? marks : [...marks, ...clusterMarks];

/** The mark of a record that a queue coordinator has passed without matching it. */
export const SKIPPED = 'skipped record';

export const OWN_FAULTS = ['crash of a workload actor', 'crash point', 'reset client connections'] as const;

/** From less than one block, so that every waiting message spills, to several pages. */
const SMALL_INDEX_BYTES = [256, 1_024, 2_048, 512, 8_192];
const CALM_MS = 3_000;
const FAULTS_MS = 20_000;

type Count = (fault: (typeof OWN_FAULTS)[number], where: string) => void;

export function simulateWorkload(
  workload: ClusterWorkload,
  { seed, mode = seed % 3 === 0 ? 'standalone' : 'cluster', packs, shards, trace }: WorkloadOptions,
): SimulationResult {
  const { settings = {}, listeners = [], maintenance, stepWaitMs } = workload;
  const faults: Record<string, number> = {};
  const count: Count = (fault, where) => {
    cluster.trace(`fault: ${fault} at ${where}`);
    faults[fault] = (faults[fault] ?? 0) + 1;
  };
  const reachPoint = (point: string): void => {
    const probability = workload.crashPoints[point];
    if (probability === undefined || run.phase !== 'faults' || !run.random.chance(probability)) return;
    count('crash point', point);
    throw new Error(`injected crash before ${point}`);
  };
  const indexBytes = workload.spills || seed % 4 === 3 ? SMALL_INDEX_BYTES[seed % SMALL_INDEX_BYTES.length] : undefined;
  const withAudit = auditOfSkips(
    (text) => cluster.violate(text),
    () => run.mark(SKIPPED),
  );
  const adjustInit = (init: NodeInit): NodeInit => ({
    ...withCrashPoints(withAudit(usesPacks(seed, packs) ? withPacks(init, seed) : init), reachPoint),
    ...(indexBytes && { indexBudget: new HeapBudget(indexBytes) }),
    ...(stepWaitMs && { stepWaitMs }),
  });
  const standalone = mode === 'standalone' && maintenance === undefined;
  const nodes = maintenance?.nodes ?? 3;
  const cluster: SimulatedCluster = new SimulatedCluster({
    checksInvariants: true,
    seed,
    standalone,
    nodes,
    shards: seededShards(shards),
    trace,
    settings,
    listeners,
    adjustInit,
    shares: workload.shares,
  });
  const run: Run = new Run(cluster);
  const possible = faultsOf(mode, workload);
  const always = possible.filter((kind) => kind === 'process crash' || (stepWaitMs && kind in CLOCK_FAULTS));
  const chosen = maintenance ? [] : [...new Set([...always, ...chooseFaults(run.random, possible)])];
  const clients = new Map<string, () => boolean>();

  function* phases(): Task {
    for (const [name, task] of Object.entries(yield* workload.start(run))) clients.set(name, cluster.spawn(task));
    yield* cluster.sleep(CALM_MS);
    run.phase = 'faults';
    if (maintenance === undefined) cluster.spawn(disturb(run, workload.actors, count));
    yield* maintenance?.perform(run) ?? injectFaults(cluster, chosen, FAULTS_MS, faults);
    run.phase = 'stopping';
  }
  cluster.runUntil(() => cluster.problems.length === 0, RECOVERY_MS_MAX, 'the cluster to form');
  cluster.runUntil(cluster.spawn(phases()), 2 * RECOVERY_MS_MAX, 'the set-up and the faults to end');
  for (const [name, isDone] of clients) cluster.runUntil(isDone, 3 * RECOVERY_MS_MAX, `the ${name} to finish`);
  if (cluster.violations.length === 0) checkReleases(run);

  const { marks, random, now } = run;
  return {
    seed,
    violations: cluster.violations,
    chosen,
    digest: hash('sha1', JSON.stringify([marks, now, random.next(), cluster.world.random.next()])).slice(0, 16),
    simulatedMs: cluster.world.clock.monotonic(),
    acked: Object.values(marks).reduce((sum, each) => sum + each, 0),
    recordsRead: 0,
    faults,
    marks,
  };
}

/** These belong to the shard, and outlive its actors. */
const LASTING: readonly HeapKind[] = ['partitions', 'metadata', 'records'];

/** Ends the actors of every shard. A charge that remains after all the run's crashes would fill the account in time. */
function checkReleases(run: Run): void {
  for (const { name, shards, inits } of run.cluster.nodes)
    for (const { shard, router } of shards) {
      for (const cell of [...router.cells.values()])
        if (cell.context !== null && !cell.name.startsWith('journal/'))
          cell.crashed(new Error('injected crash'), 'injected');
      for (const kind of HEAP_KINDS.filter((one) => !LASTING.includes(one))) {
        const { bytes, users = [] } = inits[shard]?.heap.budgets[kind] ?? {};
        run.check(users.length === 0, `shard ${shard} of ${name} still counts ${kind} against ${users.join(' ')}`);
        run.check(
          bytes === 0,
          `shard ${shard} of ${name} has ${bytes} bytes charged for ${kind} after its actors ended`,
        );
      }
    }
}

/** Crashes the workload's actors, and resets the connections of its clients. */
function* disturb(run: Run, actors: RegExp, count: Count): Task {
  const { cluster } = run;
  for (yield* cluster.sleep(0, 4_000); !run.stopping; yield* cluster.sleep(0, 4_000)) {
    const node = cluster.pick(cluster.nodes);
    const cells = node.shards
      .flatMap((shard) => [...shard.router.cells.values()])
      .filter(({ name, context }) => context !== null && actors.test(name));
    if (cells.length === 0 || run.random.chance(0.2)) {
      count('reset client connections', node.name);
      cluster.world.internet.reset(CLIENT_HOST, node.name);
    } else {
      const cell = cluster.pick(cells);
      count('crash of a workload actor', `${cell.name} on ${node.name}`);
      cell.crashed(new Error('injected crash'), 'injected');
    }
  }
}

interface StateRecord {
  readonly type?: string;
  /** In a record of a queue coordinator's extension. */
  readonly name?: string;
  readonly record?: StateRecord;
}

/** An extension's record is named like `mqtt.will`, or like `rocketmq` if it has no type. */
function withCrashPoints(init: NodeInit, reach: (point: string) => void): NodeInit {
  let previous = '';
  const encode = (value: unknown): Uint8Array => {
    const { type = '', name, record } = (value as (StateRecord | null)[])[2] ?? {};
    const point = type === 'extension' ? [name, record?.type].filter(Boolean).join('.') : type;
    const pair = `${previous} ${point}`;
    previous = point;
    reach(point);
    reach(pair);
    return init.codec.encode(value);
  };
  return { ...init, codec: { ...init.codec, encode } };
}
