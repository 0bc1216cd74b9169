/** Runs the cases of a workload in turns, and formats their CPU time per operation and their ratios. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Spread, short, showSpread, spread, table } from '../stats.ts';
import { treeCpuSeconds } from '../usage.ts';
import { type Site, startServer } from './servers.ts';
import type { Case, Load, Ratio, Server } from './workload.ts';

/** A round includes the work that the server does just after its last response. */
const SETTLE_MS = 50;

export interface Plan {
  readonly rounds: number;
  readonly seconds: number;
  readonly warmSeconds: number;
}

interface Series {
  readonly name: string;
  readonly server: Server;
  readonly load: Load;
  /** CPU µs per operation in each round. */
  readonly costs: number[];
  calls: number;
}

/** Returns the server's CPU µs per operation, by case. */
export async function measure(site: Site, cases: readonly [string, Case][], plan: Plan): Promise<Map<string, Spread>> {
  const servers = new Map<Case['server'], Server>();
  const all: Series[] = [];
  for (const [name, one] of cases) {
    const server = servers.get(one.server) ?? (await startServer(site, one.server));
    servers.set(one.server, server);
    console.error(`starting "${name}" on process ${server.pids.join(', ')}`);
    all.push({ name, server, load: await one.start(server), costs: [], calls: 0 });
  }
  for (const series of all) await runRound(series, plan.warmSeconds);
  for (let round = 0; round < plan.rounds; round++)
    for (const series of round % 2 === 0 ? all : all.toReversed())
      series.costs.push(await runRound(series, plan.seconds));
  return new Map(all.map(({ name, costs }) => [name, spread(costs)]));
}

async function runRound(series: Series, seconds: number): Promise<number> {
  const { server, load, calls: firstCall } = series;
  const { loops = 1, operationsPerCall = 1, callsPerRoundMax = Number.POSITIVE_INFINITY } = load;
  await load.beforeRound?.();
  await sleep(SETTLE_MS);
  const cpuBefore = treeCpuSeconds(server.pids);
  const endsAt = performance.now() + 1_000 * seconds;
  const repeat = async (_: unknown, loop: number): Promise<void> => {
    while (performance.now() < endsAt && series.calls - firstCall < callsPerRoundMax)
      await load.run(series.calls++, loop);
  };
  await Promise.all(Array.from({ length: loops }, repeat));
  await sleep(SETTLE_MS);
  return (1e6 * (treeCpuSeconds(server.pids) - cpuBefore)) / ((series.calls - firstCall) * operationsPerCall);
}

/** Leaves out the ratios of cases that did not run. */
export function report(costs: ReadonlyMap<string, Spread>, ratios: readonly Ratio[]): string {
  const costLines = [...costs].map(([name, cost]) => [name, showSpread(cost)]);
  const ratioLines = ratios.flatMap(({ of, against, target }) => {
    const [cost, baseline] = [costs.get(of), costs.get(against)];
    if (cost === undefined || baseline === undefined) return [];
    const ratio = cost.median / baseline.median;
    const verdict = target === undefined ? '–' : `${target}, ${ratio <= target ? 'met' : 'missed'}`;
    return [[of, against, short(ratio), verdict]];
  });
  const tables = [table(['Case', 'CPU µs per operation'], costLines)];
  if (ratioLines.length > 0) tables.push(table(['Case', 'Against', 'Ratio', 'Target'], ratioLines));
  return tables.join('\n\n');
}
