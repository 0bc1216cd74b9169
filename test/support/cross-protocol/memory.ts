/** Follows the memory of a node through the lines that memory-probe.ts logs, and judges whether it is flat. */
import { MIB } from '../../../src/model/limits.ts';
import type { Probe } from './memory-probe.ts';

/** `data` is the heap without its code. It is judged too, so that code which V8 discards cannot hide a leak. */
type Sample = Probe & { readonly data: number };

/**
 * Allowed growth of the median, from the middle third of the run to the last. The first third is the warm-up.
 *
 * The heap, the buffers and the arenas are sums over the node's threads. The heap's compiled code and its data each have a
 * bound too, so that code which V8 discards cannot hide a leak.
 */
const GROWTH_MIB_MAX = { heap: 2, code: 2, data: 2, buffers: 2, arena: 8, resident: 16 };
const KINDS = Object.keys(GROWTH_MIB_MAX) as (keyof typeof GROWTH_MIB_MAX)[];
/** A shorter run is still warming up. */
export const JUDGED_MS_MIN = 600_000;

/** Node.js options for the processes to watch in a run of this length. */
export function probeOptions(durationMs: number): string {
  const warmUp = durationMs >= JUDGED_MS_MIN ? `?warmUpMs=${durationMs / 3}` : '';
  return `--expose-gc --import=${import.meta.resolve('./memory-probe.ts')}${warmUp}`;
}

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN;

/** Combines each probe of the main thread with the latest probe that every other thread has logged since the last. */
function samplesOf(lines: readonly string[]): Sample[] {
  const samples: Sample[] = [];
  const threads = new Map<number, Probe>();
  for (const line of lines.filter((text) => text.startsWith('{"probedThread"'))) {
    const probe: Probe = JSON.parse(line);
    threads.set(probe.probedThread, probe);
    if (probe.probedThread !== 0) continue;
    const total = (kind: keyof Probe): number => [...threads.values()].reduce((sum, thread) => sum + thread[kind], 0);
    if (threads.size > 1)
      samples.push({
        ...probe,
        heap: total('heap'),
        code: total('code'),
        data: total('heap') - total('code'),
        buffers: total('buffers'),
        arena: total('arena'),
      });
    threads.clear();
  }
  return samples;
}

/** The table has the median of each third of the run and the peak, in MiB. */
export function judgeMemory(
  lines: readonly string[],
  durationMs: number,
  limitBytes: number,
): { table: object; failures: string[] } {
  const samples = samplesOf(lines);
  if (samples.length === 0) return { table: {}, failures: ['the node logged no memory samples'] };
  const failures: string[] = [];
  const isJudged = durationMs >= JUDGED_MS_MIN;
  const rows = KINDS.map((kind) => {
    const values = samples.map((sample) => Number((sample[kind] / MIB).toFixed(1)));
    const third = (index: number): number =>
      median(values.slice((index * values.length) / 3, ((index + 1) * values.length) / 3));
    const [first, middle, last, peak] = [third(0), third(1), third(2), Math.max(...values)];
    if (isJudged && !(last - middle <= GROWTH_MIB_MAX[kind]))
      failures.push(`${kind} memory grew from ${middle} to ${last} MiB`);
    if (peak * MIB > limitBytes)
      failures.push(`${kind} memory reached ${peak} MiB; the limit is ${limitBytes / MIB} MiB`);
    return [kind, { first, middle, last, peak }];
  });
  return { table: Object.fromEntries(rows), failures };
}
