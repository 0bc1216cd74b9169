/** The node process of the soak test. Takes its settings as one JSON argument and reports heap use over IPC. */

import { tuneEngine } from '../../../runtime/threads/v8-tuning.ts';
import { runNode } from '../../../src/node.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { collectHeaps } from './soak-probe.ts';

/** The heap figures in Node's diagnostic report. */
interface HeapReport {
  readonly javascriptHeap: { readonly usedMemory: number };
  readonly workers?: readonly HeapReport[];
}

// A soak that is interrupted must not leave its nodes running.
process.on('disconnect', () => process.exit());
const flags = JSON.parse(process.argv[2] ?? '{}') as Record<string, unknown>;
const { settings } = resolveSettings({ flags, machine: thisMachine() });
const node = await runNode(settings, { connectorFile: process.argv[3] });
tuneEngine(settings.memory);

process.on('message', (order: 'heap' | 'collect' | 'stop') => {
  if (order === 'stop') void node.stop().then(() => process.disconnect?.());
  else if (order === 'collect') void collectHeaps(settings.shards).then((heaps) => process.send?.(heaps));
  else process.send?.({ heap: heapBytes(process.report.getReport() as unknown as HeapReport) });
});
// The report's reverse DNS lookups take seconds. @types/node does not have this option yet.
Object.assign(process.report, { excludeNetwork: true });
process.send?.('ready');

/** Heap bytes used by all threads, including garbage. */
function heapBytes({ javascriptHeap, workers = [] }: HeapReport): number {
  return workers.reduce((sum, worker) => sum + heapBytes(worker), javascriptHeap.usedMemory);
}
