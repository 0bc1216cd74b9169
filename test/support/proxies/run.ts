/** Runs scenario.ts in namespaces of its own, where it can use the addresses, names and ports of the guide. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { AS_ROOT } from '../optional.ts';
import { takeSlots } from '../slots.ts';

export interface Scenario {
  readonly proxy: 'haproxy' | 'nginx';
  /** With these, there are three nodes, more clients and a rolling restart. Otherwise only the first node is up. */
  readonly full?: { readonly kafkaJars: string; readonly python: string };
}

export async function runScenario(scenario: Scenario): Promise<{ code: number; output: string }> {
  const release = await takeSlots(scenario.full ? 5 : 1);
  // The end of the PID namespace also ends the proxy, the nodes and the clients.
  const namespaces = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
  const program = [process.execPath, join(import.meta.dirname, 'scenario.ts'), JSON.stringify(scenario)];
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/_proxy$/i.test(name)));
  const child = spawn('unshare', [...AS_ROOT, ...namespaces, ...program], { env, stdio: ['ignore', 'pipe', 'pipe'] });
  const kill = (): void => void child.kill('SIGKILL');
  process.once('exit', kill);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output = `${output}${chunk}`));
  const [code] = await once(child, 'close').finally(release);
  process.off('exit', kill);
  return { code, output };
}
