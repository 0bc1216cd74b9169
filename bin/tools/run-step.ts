/** Runs Node as a child in the project's root, and passes signals on to it. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Step } from './tasks.ts';

/** Returns the exit code. */
export async function runStep({ args, env, needs }: Step, given: readonly string[] = []): Promise<number> {
  if (needs !== undefined && spawnSync(needs).error !== undefined) {
    console.error(`Skipping ${args[0]}, which needs ${needs}.`);
    return 0;
  }
  const child = spawn(process.execPath, [...args, ...given], {
    cwd: join(import.meta.dirname, '..', '..'),
    env: { ...process.env, ...env },
    stdio: 'inherit',
  });
  // A terminal sends Ctrl-C to the child too, which then prints its results and cleans up.
  const forward = (signal: NodeJS.Signals): unknown =>
    (signal === 'SIGINT' && process.stdin.isTTY) || child.kill(signal);
  process.on('SIGINT', forward).on('SIGTERM', forward);
  const [code] = await once(child, 'exit');
  process.off('SIGINT', forward).off('SIGTERM', forward);
  return code ?? 1;
}
