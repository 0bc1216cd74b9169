/** Runs the chaos command and its example programs. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { BIN } from '../node.ts';
import { takeSlots } from '../slots.ts';

export const folder = mkdtempSync(join(tmpdir(), 'callboard-chaos-'));
test.after.always(() => rmSync(folder, { recursive: true }));

for (const name of ['consumer', 'worker']) {
  const example = readFileSync(new URL(`../../../docs/examples/chaos-${name}.mjs`, import.meta.url), 'utf8');
  const client = import.meta.resolve('../../../src/client/index.ts');
  writeFileSync(join(folder, `${name}.mjs`), example.replace("'callboard'", `'${client}'`));
}

export async function chaos(...args: string[]) {
  const release = await takeSlots(3);
  return new Promise<{ code: unknown; stdout: string; stderr: string }>((resolve) => {
    const flags = ['--json', '--duration=1s', '--seed=1', '--rate=50', '--max-unavailable=2min'];
    execFile(process.execPath, [BIN, 'chaos', ...flags, ...args], { cwd: folder }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, stdout, stderr }),
    );
  }).finally(release);
}
