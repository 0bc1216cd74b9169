/** Measures the actor messages and heap allocation that a load costs a node. Neither depends on the machine's speed. */
import { type NodeOptions, TestNode } from './node.ts';
import { until } from './until.ts';

export interface Cost {
  readonly messages: number;
  /** Allocated on the shard's heap. */
  readonly bytes: number;
}

const PROBE = new URL('cost-probe.ts', import.meta.url).href;

export const startMeasuredNode = (options: NodeOptions = {}): Promise<TestNode> =>
  TestNode.start({ ...options, shards: 1, preload: PROBE });

async function allocatedBytes(node: TestNode): Promise<number> {
  const reports = (): string[] => node.output.match(/(?<=^allocated )\d+$/gm) ?? [];
  const before = reports().length;
  process.kill(node.pid, 'SIGUSR2');
  await until(() => reports().length > before);
  return Number(reports().at(-1));
}

async function actorMessages(node: TestNode): Promise<number> {
  const metrics = await (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`)).text();
  const counts = metrics.match(/(?<=^callboard_actor_messages_total\S* )\S+$/gm) ?? [];
  return counts.reduce((sum, count) => sum + Number(count), 0);
}

const ROUNDS_MAX = 20;

/**
 * Runs `load` until its lowest cost per operation is within `bound`, and returns that cost. Code that is not optimized yet
 * and background work only add to it, for longer on a busy machine.
 * @param load performs `operations` operations and waits for them.
 */
export async function costOf(
  node: TestNode,
  operations: number,
  bound: Cost,
  load: () => Promise<unknown>,
): Promise<Cost> {
  let least: Cost = { messages: Number.POSITIVE_INFINITY, bytes: Number.POSITIVE_INFINITY };
  for (let round = 0; round < ROUNDS_MAX && (least.messages >= bound.messages || least.bytes >= bound.bytes); round++) {
    // Reading the metrics allocates, so it stays outside the interval in which the bytes are counted.
    const before = { messages: await actorMessages(node), bytes: await allocatedBytes(node) };
    await load();
    const after = { bytes: await allocatedBytes(node), messages: await actorMessages(node) };
    least = {
      messages: Math.min(least.messages, (after.messages - before.messages) / operations),
      bytes: Math.min(least.bytes, (after.bytes - before.bytes) / operations),
    };
  }
  return least;
}
