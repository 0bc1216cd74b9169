/** Starts an in-process node with a low-level connection, for the power cut tests. */

import { ReconnectingConnection } from '../../src/client/network/reconnecting-connection.ts';
import { tcp } from '../../src/client/network/tcp.ts';
import type { ServerAddress } from '../../src/client/ports.ts';
import { systemClock, systemRandom } from '../../src/client/system.ts';
import { MIB } from '../../src/model/limits.ts';
import { resolveSettings } from '../../src/settings/config.ts';
import { MEMORY_BYTES } from './resident.ts';
import { type RunningNode, runNode } from './start.ts';

export interface Loaded {
  readonly node: RunningNode;
  readonly link: ReconnectingConnection;
  end(): Promise<void>;
}

export async function startOn(data: string, shards: number): Promise<Loaded> {
  const flags = {
    data,
    shards,
    memory: MEMORY_BYTES,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'log.level': 'error',
    'log.format': 'json',
    'topics.autoCreate': false,
  };
  const { settings } = resolveSettings({ flags, machine: { cores: shards, memoryBytes: 1024 * MIB, terminal: false } });
  const node = await runNode(settings, {
    shardUrl: new URL('./powercuts/recorded-shard.ts', import.meta.url).href,
    here: shards === 1,
  });
  const link = bareLink(node.native);
  const end = async (): Promise<void> => {
    link.close();
    await node.stop();
  };
  return { node, link, end };
}

/** A connection without the producer's and consumer's retries, so that tests see every error. */
export function bareLink(server: ServerAddress): ReconnectingConnection {
  return new ReconnectingConnection({
    world: { transport: tcp, clock: systemClock, random: systemRandom },
    servers: [server],
    clientId: 'judge',
    connectTimeoutMs: 60_000,
    requestTimeoutMs: 60_000,
    backoff: {},
  });
}
