/** The node of the backlog benchmarks, and what they read from it. Linux only. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MIB } from '../../../src/model/limits.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { cpuSecondsOf, memoryMib } from '../usage.ts';

export const VALUE = Buffer.alloc(16, 'x');
export const SETTINGS = { shards: 1, memory: 512 * MIB, 'amqp.port': 0, 'mqtt.port': 0 } as const;
const RESTARTS = 3;
const STALLED_SECONDS_MAX = 120;

export const amqpPortOf = ({ settings }: TestNode): number => settings['amqp.port'] as number;
export const peakMibOf = (pid: number | undefined): number => Math.round(memoryMib(pid as number, 'VmHWM'));
export const usageOf = ({ pid }: Pick<TestNode, 'pid'>): string =>
  `peak ${peakMibOf(pid)} MiB resident, ${cpuSecondsOf(pid as number)} s of CPU time`;
export const rateOf = (count: number, ms: number): number => Math.round((1_000 * count) / ms);

export async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return Math.round(performance.now() - start);
}

export function checkHeap({ log }: TestNode): void {
  if (/out of memory/i.test(log)) throw new Error(`a heap ran out:\n${log.slice(-2_000)}`);
}

export async function withNode(use: (node: TestNode) => Promise<void>): Promise<void> {
  const data = mkdtempSync(join(tmpdir(), 'callboard-bench-'));
  const names = ['native', 'kafka', 'admin', 'amqp', 'mqtt'];
  const first = await freePorts(names.length);
  const ports = Object.fromEntries(names.map((name, index) => [`${name}.port`, first + index]));
  const node = new TestNode(1, { ...SETTINGS, ...ports, data });
  try {
    await node.start();
    await use(node);
  } finally {
    await node.kill();
    rmSync(data, { recursive: true, force: true });
    checkHeap(node);
  }
}

/** The median time from the start that follows a `kill -9` until `served` resolves. */
export async function restartMs(node: TestNode, served: () => Promise<unknown>): Promise<number> {
  const times: number[] = [];
  while (times.length < RESTARTS) {
    await node.kill();
    times.push(await elapsedMs(() => node.start().then(served)));
  }
  return times.sort((a, b) => a - b)[RESTARTS >> 1] as number;
}

/** The sum of the series that start with `prefix`. */
export async function metric(nodes: readonly TestNode[], prefix: string): Promise<number> {
  const pages = await Promise.all(nodes.map(async ({ adminUrl }) => (await fetch(`${adminUrl}/metrics`)).text()));
  const lines = pages.flatMap((page) => page.split('\n')).filter((line) => line.startsWith(`callboard_${prefix}`));
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

/** Polls once a second, for as long as the count changes. */
export async function reaches(wanted: number, count: () => Promise<number>): Promise<void> {
  for (let last = await count(), stalled = 0; last !== wanted; ) {
    await sleep(1_000);
    const now = await count();
    stalled = now === last ? stalled + 1 : 0;
    if (stalled > STALLED_SECONDS_MAX) throw new Error(`expected ${wanted} messages, but found ${now}`);
    last = now;
  }
}
