/** Reads process and machine CPU and memory use from /proc. Linux only. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';

/** USER_HZ, the unit of CPU times in /proc. */
const TICKS_PER_SECOND = 100;

/** Fields of /proc/PID/stat after the name, which may contain spaces. Index 0 is field 3 in proc(5). */
function statFields(pid: number | string): string[] {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ');
}

/** User plus system CPU time of all threads. */
export function cpuSecondsOf(pid: number | `${number}/task/${string}`): number {
  const fields = statFields(pid);
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
}

/** The CPU time of these processes and their descendants, running or ended. It is exact until a thread or a child ends. */
export function treeCpuSeconds(roots: readonly number[]): number {
  const children = Map.groupBy(
    readdirSync('/proc').filter((name) => /^\d+$/.test(name)),
    (pid) => unlessEnded(() => Number(statFields(pid)[1])),
  );
  const below = (pid: number): number =>
    unlessEnded(() => ownCpuSeconds(pid)) + sum((children.get(pid) ?? []).map((child) => below(Number(child))));
  return sum(roots.map(below));
}

/** The scheduler counts nanoseconds, but only for running threads. The ticks also include those that have ended. */
function ownCpuSeconds(pid: number): number {
  const nanoseconds = readdirSync(`/proc/${pid}/task`).map((thread) =>
    unlessEnded(() => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10)),
  );
  const endedChildren = sum(statFields(pid).slice(13, 15).map(Number)) / TICKS_PER_SECOND;
  return Math.max(sum(nanoseconds) / 1e9, cpuSecondsOf(pid)) + endedChildren;
}

const sum = (values: readonly number[]): number => values.reduce((total, each) => total + each, 0);

/** Returns 0 if the process or thread has ended since it was listed. */
function unlessEnded(read: () => number): number {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return 0;
    throw error;
  }
}

/** The CPU time of each shard's thread, by thread id. Empty if the version of Node.js does not name its threads. */
export function shardCpuSeconds(pid: number): Map<string, number> {
  const threads = readdirSync(`/proc/${pid}/task`).map((thread) => `${pid}/task/${thread}` as const);
  const shards = threads.filter((thread) => readFileSync(`/proc/${thread}/comm`, 'utf8').startsWith('shard '));
  return new Map(shards.map((thread) => [thread, cpuSecondsOf(thread)]));
}

/** User plus system CPU time of this process's exited children. */
export function endedChildrenCpuSeconds(): number {
  const fields = statFields('self');
  return (Number(fields[13]) + Number(fields[14])) / TICKS_PER_SECOND;
}

/** Total CPU time and steal time since boot. */
export function machineSeconds(): { readonly all: number; readonly stolen: number } {
  const [line = ''] = readFileSync('/proc/stat', 'utf8').split('\n', 1);
  // user, nice, system, idle, iowait, irq, softirq, steal. The later guest fields are included in user and nice.
  const ticks = line.split(/\s+/).slice(1, 9).map(Number);
  const all = ticks.reduce((sum, each) => sum + each, 0);
  return { all: all / TICKS_PER_SECOND, stolen: (ticks[7] ?? 0) / TICKS_PER_SECOND };
}

export function memoryMib(pid: number, field: 'VmRSS' | 'VmHWM'): number {
  const line = readFileSync(`/proc/${pid}/status`, 'utf8').match(new RegExp(`^${field}:\\s+(\\d+) kB`, 'm'));
  return Number(line?.[1] ?? Number.NaN) / 1024;
}

/** Resets the peak RSS (VmHWM). */
export function resetPeak(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
}
