/** Preloaded into every thread of a soak's node. On request, a shard collects its garbage and reports its heap. */
import { getHeapSpaceStatistics } from 'node:v8';
import { BroadcastChannel, isMainThread, threadName } from 'node:worker_threads';

const channel = new BroadcastChannel('soak-probe');
channel.unref();

/** Without the spaces of compiled code and its metadata, which keep growing as rare paths become hot. */
function heapAfterCollection(): number {
  // The second collection frees what the first one's finalizers have released.
  for (let round = 0; round < 2; round++) globalThis.gc?.();
  const spaces = getHeapSpaceStatistics().filter(({ space_name }) => !/code|trusted/.test(space_name));
  return spaces.reduce((bytes, { space_used_size }) => bytes + space_used_size, 0);
}

if (!isMainThread && threadName?.startsWith('shard'))
  channel.onmessage = ({ data }) => data === 'collect' && channel.postMessage([threadName, heapAfterCollection()]);

/** For the main thread: its own heap and those of the shards, in bytes. Needs --expose-gc. */
export function collectHeaps(shards: number): Promise<number[]> {
  const heaps = new Map<string, number>();
  return new Promise((resolve) => {
    channel.onmessage = ({ data }) => {
      if (heaps.set(...(data as [string, number])).size < shards) return;
      resolve([heapAfterCollection(), ...[...heaps.keys()].sort().map((name) => heaps.get(name) as number)]);
    };
    channel.postMessage('collect');
  });
}
