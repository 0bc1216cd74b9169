/** The fault of the plugins' processes. */
import { type Run, STALL_MS_MAX } from '../parts.ts';
import { attempt, listProcesses } from '../process-list.ts';

const PLUGIN_PROCESS = /\/plugins\/worker\/main\.[jt]s /;

/** Hits all nodes, because the run cannot see on which node a handler is at work. Each node restarts its plugins by itself. */
export async function killPlugins({ cluster, history, sleep }: Run): Promise<void> {
  for (const deadline = performance.now() + STALL_MS_MAX; performance.now() < deadline; await sleep(250)) {
    const children = listProcesses(({ parent }) => cluster.nodes.some(({ pid }) => pid === parent));
    const victims = children.filter(({ command }) => PLUGIN_PROCESS.test(command));
    if (victims.length === 0) continue;
    for (const { pid } of victims) attempt(() => process.kill(pid, 'SIGKILL'));
    const atMs = history.elapsedMs;
    history.faults.push({ kind: 'kill-plugin', node: null, fromMs: atMs, toMs: atMs });
    return;
  }
  history.unfinished.add(`kill-plugin found no process of a plugin for ${STALL_MS_MAX / 1_000} s`);
}
