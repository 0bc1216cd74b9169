/**
 * Leaves a seed's nodes with little disk space or memory: enough for the application, and less than the broker wants
 * to have spare for what it keeps for undo.
 */
import { statfsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { bytesOf } from '../../../src/core/transaction/transactions.ts';
import { HeapAccount } from '../../../src/model/budgets/heap-account.ts';
import { MIB, TRANSACTIONAL_ID_CHARS_MAX } from '../../../src/model/limits.ts';
import { planMemory } from '../../../src/settings/memory.ts';
import type { TestNode } from '../node.ts';
import type { Operator } from './operator.ts';
import { LITTLE_MEMORY_MIB, type Site } from './site.ts';

/** A node gives up undo entries within a tenth of `disk.freeBytesMin`, or of the rest of the disk, above that minimum. */
const DISK_MARGIN = 0.1;
/** A node checks its disk every 2 s. */
const NOTICE_MS = 2_500;
/** A budget counts as nearly full above 90%. */
const FULL_RATIO = { least: 0.92, most: 0.95 };
const IDS_AT_ONCE = 500;

/** Puts the free space in the middle of the margin, so that other programs on the machine do not push it out. */
export async function limitDisk({ app, plainly }: Operator): Promise<void> {
  const { bsize, bavail, blocks } = statfsSync(app.site.folder);
  const [freeBytes, totalBytes] = [bavail * bsize, blocks * bsize];
  const marginBytes = DISK_MARGIN * Math.min(freeBytes, totalBytes - freeBytes);
  if (!(await plainly.run({ cli: `config set disk.freeBytesMin ${Math.floor(freeBytes - marginBytes / 2)}` })))
    throw new Error(`cannot imitate a disk that is nearly full: ${plainly.response.text}`);
  await sleep(NOTICE_MS);
}

/** The most that any node has charged for transactions, as an average of its shards. */
async function transactionBytes({ nodes, layout, login }: Site): Promise<number> {
  const headers = { ...(login && { authorization: `Basic ${btoa(`${login.user}:${login.password}`)}` }) };
  const bytesAt = async ({ adminPort }: TestNode) => {
    const metrics = await (await fetch(`http://127.0.0.1:${adminPort}/metrics`, { headers })).text();
    const [, bytes] = /^callboard_heap_used_bytes\{kind="transactions".* (\d+)$/m.exec(metrics) ?? [];
    if (bytes === undefined) throw new Error('the metrics lack the memory of transactions');
    return Number(bytes) / layout.shards;
  };
  return Math.max(...(await Promise.all(nodes.map(bytesAt))));
}

/**
 * Nearly fills the budget for transactions with idle ids, as a test suite would. The other budgets shrink and grow with
 * each other, so they would not stay nearly full. The ids expire when weeks pass.
 */
async function limitMemory(operator: Operator): Promise<void> {
  const { client, site } = operator.app;
  const { shards, isCluster } = site.layout;
  const { bytesMax } = new HeapAccount(planMemory(shards * LITTLE_MEMORY_MIB * MIB, shards, isCluster).heap).budgets
    .transactions;
  const idOf = (index: number) => `idle-${index}-`.padEnd(TRANSACTIONAL_ID_CHARS_MAX, 'x');
  const request = { call: 'openProducer', timeoutMs: 1_000, before: { producer: -1, epoch: -1 } } as const;
  let count = 0;
  for (let bytes = 0; bytes < FULL_RATIO.least * bytesMax; bytes = await transactionBytes(site)) {
    const length = Math.min(IDS_AT_ONCE, (FULL_RATIO.most * bytesMax - bytes) / bytesOf({ id: idOf(0) }));
    await Promise.all(
      Array.from({ length }, () => client.call({ ...request, transaction: idOf(count++) }, { timeoutMs: 60_000 })),
    );
  }
  operator.note(`${count} idle transactional ids nearly fill their budget`);
}

export async function beginShortage(operator: Operator): Promise<void> {
  const { shortage } = operator.app.site.layout;
  if (shortage === 'disk') await limitDisk(operator);
  if (shortage === 'memory') await limitMemory(operator);
}
