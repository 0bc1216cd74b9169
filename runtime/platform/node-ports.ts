/** Creates a shard's real ports from structured-cloneable settings. */

import { NodeDisk } from '../disk/disk.ts';
import { FencedDisk } from '../disk/fenced-disk.ts';
import { WriteFence } from '../disk/write-fence.ts';
import { type CounterDefinition, ShardCounters } from '../kernel/counters.ts';
import { NodeNetwork } from '../net/listener.ts';
import type { Ports } from '../ports.ts';
import { ThreadPool } from '../threads/pool.ts';
import { createBrokerTime } from './broker-now.ts';
import { NodeClock } from './clock.ts';
import { createLogger, type LoggerOptions } from './logger.ts';
import { NodeRandom } from './random.ts';

export interface PortSettings {
  /** The data folder, which must exist. */
  readonly folder: string;
  /** The memory of the directory's `WriteFence`. Without it, writes do not depend on a timed lock. */
  readonly fence?: SharedArrayBuffer;
  /** The memory of the node's `BrokerTime`. */
  readonly time?: SharedArrayBuffer;
  readonly log: Pick<LoggerOptions, 'level' | 'format'>;
  /** Maps each function name to the URL of the module that exports it. */
  readonly functions: Readonly<Record<string, string>>;
  /** Maximum pool threads per shard. */
  readonly poolThreadsMax: number;
  readonly poolCallsWaitingMax: number;
}

/** The shared counter memory, owned by the main thread. */
export interface CounterRows {
  readonly definitions: readonly CounterDefinition[];
  readonly memory: SharedArrayBuffer;
}

export interface NodePorts extends Ports {
  readonly pool: ThreadPool;
}

export function createPorts(settings: PortSettings, counters: CounterRows, shard: number): NodePorts {
  const logger = createLogger({ ...settings.log, fields: { shard } });
  const disk = new NodeDisk({
    folder: settings.folder,
    buffered: (reason) => logger.info({ reason }, 'direct I/O is not available; writing through the page cache'),
  });
  return {
    clock: new NodeClock(),
    time: createBrokerTime(settings.time),
    random: new NodeRandom(),
    disk: settings.fence === undefined ? disk : new FencedDisk(disk, new WriteFence(settings.fence)),
    network: new NodeNetwork((reason) => logger.warn({ reason }, 'a listener could not accept')),
    pool: new ThreadPool({
      functions: settings.functions,
      threadsMax: settings.poolThreadsMax,
      queueMax: settings.poolCallsWaitingMax,
    }),
    logger,
    counters: new ShardCounters(counters.definitions, counters.memory, shard),
  };
}
