/** Starts and warms up the servers of one workload, each on an imitated disk, and measures them at each delay. */
import { setTimeout as sleep } from 'node:timers/promises';
import { SlowDisk } from '../../support/slow-disk/disk.ts';
import { run } from '../kafka/tools.ts';
import { machineCpu } from '../machine.ts';
import type { Run } from '../small/loads.ts';
import type { Server, Site, StartServer } from '../small/servers.ts';
import { cpuSecondsOf, endedChildrenCpuSeconds } from '../usage.ts';
import { INTERVAL, type Side, type Workload } from './workloads.ts';

export interface Plan {
  readonly clients: readonly number[];
  /** The first is 0, the machine's own disk. */
  readonly delaysMs: readonly number[];
  readonly overlaps: boolean;
  readonly runs: number;
  readonly intervalRuns: number;
  readonly seconds: number;
  readonly warmSeconds: number;
}

export interface Sample {
  readonly delayMs: number;
  readonly rate: number;
  readonly operationsPerMessage: number;
  /** Cores used by other programs, the kernel and the hypervisor. */
  readonly othersCpu: number;
}

export interface Row {
  readonly side: Side;
  readonly clients: number;
  /** In the order of the rounds. */
  readonly samples: Sample[];
}

const QUIET_MS = 30;
const DRAIN_MS_MAX = 3_000;

/** Lets the server finish the requests of closed connections, which would otherwise delay the next run. */
async function drain(disk: SlowDisk): Promise<void> {
  for (let ms = 0, seen = -1; ms < DRAIN_MS_MAX && seen !== disk.operations; ms += QUIET_MS) {
    seen = disk.operations;
    await sleep(QUIET_MS);
  }
}

function othersSeconds(serverPids: readonly number[]): number {
  const { busySeconds, stolenSeconds } = machineCpu();
  const own = [process.pid, ...serverPids].reduce((sum, pid) => sum + cpuSecondsOf(pid), endedChildrenCpuSeconds());
  return busySeconds + stolenSeconds - own;
}

async function sample(load: Run, disk: SlowDisk, delayMs: number, plan: Plan, pids: number[]): Promise<Sample> {
  const [startedAt, othersBefore] = [performance.now(), othersSeconds(pids)];
  const counts: Record<'messages' | 'operations' | 'ms', number>[] = [];
  disk.setDelay(delayMs, plan.overlaps);
  await load(plan.seconds, (messages) => {
    counts.push({ messages, ms: performance.now(), operations: disk.operations });
    // The load's clean-up is not measured.
    if (counts.length === 2) disk.setDelay(0);
  });
  await drain(disk);
  const [first, last] = counts;
  if (!first || !last) throw new Error('the load did not report its counts');
  const messages = last.messages - first.messages;
  return {
    delayMs,
    rate: (1e3 * messages) / (last.ms - first.ms),
    operationsPerMessage: (last.operations - first.operations) / messages,
    othersCpu: (1e3 * (othersSeconds(pids) - othersBefore)) / (performance.now() - startedAt),
  };
}

export async function measure(workload: Workload, sides: readonly Side[], site: Site, plan: Plan): Promise<Row[]> {
  await using cleanup = new AsyncDisposableStack();
  const hosts = new Map<StartServer, { server: Server; disk: SlowDisk }>();
  const startHost = async (start: StartServer) => {
    const disk = new SlowDisk(site.below);
    const server = cleanup.adopt(await start({ ...site, env: disk.env }), async ({ stop }) => void (await stop()));
    hosts.set(start, { server, disk });
    return { server, disk };
  };
  const rows: (Row & { load: Run; disk: SlowDisk })[] = [];
  for (const side of sides) {
    console.error(`warming up ${side.label}`);
    const { server, disk } = hosts.get(side.start) ?? (await startHost(side.start));
    // Many clients warm a compiler up sooner, so they go first.
    for (const clients of plan.clients.toSorted((a, b) => b - a)) {
      const load = await (side.load ?? workload.load)(clients)(server, site);
      await load((plan.warmSeconds * side.warmUpFactor) / plan.clients.length, () => {});
      rows.push({ side, clients, samples: [], load, disk });
    }
  }
  rows.sort((a, b) => a.clients - b.clients);
  const pids = [...hosts.values()].flatMap(({ server }) => server.pids);
  for (let round = 0; round < Math.max(plan.runs, plan.intervalRuns); round++)
    for (const { side, clients, samples, load, disk } of rows) {
      if (round >= (side === INTERVAL ? plan.intervalRuns : plan.runs)) continue;
      console.error(`round ${round + 1}: ${side.label}, clients: ${clients}`);
      // Writing back another server's page cache would slow this one.
      run('sync', ['--file-system', site.below]);
      // The order alternates, so that a server that is still getting faster favours no disk.
      for (const delayMs of round % 2 === 0 ? plan.delaysMs.toReversed() : plan.delaysMs)
        samples.push(await sample(load, disk, delayMs, plan, pids));
    }
  return rows;
}
