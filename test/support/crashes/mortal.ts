/**
 * A node process whose parent can crash its threads and actors over IPC. Takes its settings as one JSON argument and
 * sends `ready` once it accepts requests.
 */

import { runNode } from '../../../src/node.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { CrashInjector } from '../crash-injector.ts';

export type Order = 'exit' | 'throwUncaught' | 'crashPartition' | 'crashCoordinator';

const flags = JSON.parse(process.argv[2] ?? '{}') as Record<string, unknown>;
const { settings } = resolveSettings({ flags, machine: thisMachine() });
const injector = new CrashInjector(settings.shards);
const shardUrl = new URL('../node/sabotaged-shard.ts', import.meta.url).href;
const node = await runNode(settings, { shardUrl });

process.on('message', (order: Order | 'stop') => {
  if (order === 'stop') void node.stop().then(() => process.disconnect?.());
  else if (order === 'crashPartition' || order === 'crashCoordinator') injector.actor(order);
  else injector.shard(settings.shards - 1, order);
});
process.send?.('ready');
