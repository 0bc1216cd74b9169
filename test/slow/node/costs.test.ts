/** Counts the byte copies and heap allocations that a produced batch costs a real node. */

import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import type { Copies, Said } from '../../support/node/costs-node.ts';
import { takeSlots } from '../../support/slots.ts';

const NODE = fileURLToPath(new URL('../../support/node/costs-node.ts', import.meta.url));
const NAMED = ['copyIntoFrame', 'copyIntoChunk', 'copyIntoGroup'];
/**
 * Allowed overhead per produced byte, for headers, index entries and partial blocks carried over to the next buffer.
 */
const OTHERS_MAX = 0.06;

async function measure(what: keyof Said): Promise<Said> {
  const release = await takeSlots(1);
  const { stdout } = await promisify(execFile)(process.execPath, [NODE, what], { timeout: 240_000 }).finally(release);
  return JSON.parse(stdout) as Said;
}

/** Copies per produced byte, by function. `others` sums the functions that are not in `NAMED`. */
function timesOf({ produced, by }: Copies): Record<string, number> {
  const others = Object.entries(by).filter(([name]) => !NAMED.includes(name));
  const times = Object.fromEntries(NAMED.map((name) => [name, (by[name] ?? 0) / produced]));
  return { ...times, others: others.reduce((sum, [, bytes]) => sum + bytes, 0) / produced };
}

test('a produced byte is copied twice, or three times if it goes through the journal', async (t) => {
  const { copies } = await measure('copies');
  for (const [kib, groups] of [
    [3, 1],
    [16, 1],
    // Large enough to bypass the journal even right after small batches.
    [512, 0],
  ] as const) {
    const found = copies?.[kib];
    if (found === undefined) return t.fail(`no measurement for batches of ${kib} KiB`);
    const { copyIntoFrame = 0, copyIntoChunk, copyIntoGroup, others = 1 } = timesOf(found);
    t.log(`${kib} KiB:`, found);
    t.true(copyIntoFrame >= 1 && copyIntoFrame < 1 + OTHERS_MAX, `${copyIntoFrame} times into frames`);
    t.is(copyIntoChunk, 1);
    t.is(copyIntoGroup, groups);
    t.true(others < OTHERS_MAX, `other functions copied ${others} bytes per produced byte`);
  }
});

test('allocation per batch does not grow with the record count', async (t) => {
  const { heap } = await measure('heap');
  const one = heap?.[1] ?? Number.NaN;
  const thousand = heap?.[1_000] ?? Number.NaN;
  t.log(`${Math.round(one)} bytes for one record, ${Math.round(thousand)} for a thousand`);
  t.true(one > 1_000, 'something was counted');
  t.true(Math.abs(thousand / one - 1) < 0.1, `${one} bytes against ${thousand}`);
});
