/** Measures the actor messages and heap allocation that a load costs a node. Neither depends on the machine's speed. */
import { type NodeOptions, TestNode } from './node.ts';
import { until } from './until.ts';

export interface Cost {
  /** Taken from mailboxes. */
  readonly messages: number;
  /** Handled inside their senders' calls. */
  readonly immediate: number;
  /** Allocated on the heaps of the worker threads. */
  readonly bytes: number;
}

const PROBE = new URL('cost-probe.ts', import.meta.url).href;

export const startMeasuredNode = (options: NodeOptions = {}): Promise<TestNode> =>
  TestNode.start({ shards: 1, ...options, preload: PROBE });

async function allocatedBytes(node: TestNode): Promise<number> {
  const reports = (): string[] => node.output.match(/(?<=^allocated )\d+$/gm) ?? [];
  const before = reports().length;
  process.kill(node.pid, 'SIGUSR2');
  await until(() => reports().length > before);
  return Number(reports().at(-1));
}

async function actorMessages(node: TestNode): Promise<Omit<Cost, 'bytes'>> {
  const metrics = await (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`)).text();
  const sum = (name: string): number =>
    (metrics.match(new RegExp(`(?<=^callboard_${name}_total\\S* )\\S+$`, 'gm')) ?? []).reduce(
      (all, one) => all + Number(one),
      0,
    );
  return { messages: sum('actor_messages'), immediate: sum('actor_immediate_messages') };
}

/**
 * Runs `load` several times and returns the lowest cost per operation, because compilation and background work only add.
 * @param load performs `operations` operations and waits for them.
 */
export async function costOf(
  node: TestNode,
  operations: number,
  load: () => Promise<unknown>,
  rounds = 4,
): Promise<Cost> {
  const least = {
    messages: Number.POSITIVE_INFINITY,
    immediate: Number.POSITIVE_INFINITY,
    bytes: Number.POSITIVE_INFINITY,
  };
  for (let round = 0; round < rounds; round++) {
    // Reading the metrics allocates much, so it stays outside the span that is measured for bytes.
    const before = { ...(await actorMessages(node)), bytes: await allocatedBytes(node) };
    await load();
    const after = { bytes: await allocatedBytes(node), ...(await actorMessages(node)) };
    for (const key of ['messages', 'immediate', 'bytes'] as const)
      least[key] = Math.min(least[key], (after[key] - before[key]) / operations);
  }
  return least;
}
