/** The shard entry point of src/node/shard.ts with a fault-injecting disk. */
import type { Compose } from '../../../runtime/threads/shard-host.ts';
import { compose as composeShard } from '../../../src/node/shard.ts';
import { failingDisk } from './failing-disk.ts';

export const compose: Compose = (init, where) => ({ ...composeShard(init, where), disk: failingDisk });
