/** What can happen to one host. Each fault lasts until the hosts are repaired and their nodes are started again. */
import { execFile } from 'node:child_process';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { flipBit, largestSegment } from '../../src/testing/disk-damage.ts';
import type { Host } from './host.ts';

export interface Target {
  readonly host: Host;
  /** The other hosts, in random order. */
  readonly others: readonly Host[];
  /** Starts the nodes that are down, and waits until the cluster is healthy and the clients have made progress. */
  recover(): Promise<void>;
}

export const FAULTS: Record<string, (target: Target) => unknown> = {
  kill: ({ host }) => host.stop('SIGKILL'),
  restart: ({ host }) => host.stop('SIGTERM'),
  pause: ({ host }) => host.pause(),
  isolate: ({ host, others }) => others.map((other) => host.cutFrom(other)),
  'broken-link': ({ host, others }) => host.cutFrom(others[0] as Host),
  'hung-disk': ({ host }) => host.freezeDisk(),
  'full-disk': ({ host }) => host.fillDisk(),
  async wipe({ host }) {
    await host.stop('SIGKILL');
    await rm(host.data, { recursive: true });
  },
  async 'corrupt-file'({ host }) {
    await host.stop('SIGTERM');
    await flipBit(join(host.data, await largestSegment(host.data)));
  },
  async 'restore-backup'({ host, recover }) {
    await host.stop('SIGTERM');
    await promisify(execFile)('cp', ['-a', host.data, `${host.data}.backup`]);
    await recover();
    await host.stop('SIGKILL');
    await rm(host.data, { recursive: true });
    await rename(`${host.data}.backup`, host.data);
  },
};
