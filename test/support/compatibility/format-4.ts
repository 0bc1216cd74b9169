/** What the recording of data format 4 and its test have in common. */

import { join } from 'node:path';
import { connect } from '../../../src/client/index.ts';
import { startCluster } from '../../../src/testing/cluster.ts';

export const FORMAT_4_ARCHIVE = 'format-4';
/** The longest window that a node allows. */
export const WINDOW_MS = 400 * 86_400_000;
export const REPEAT = { name: 'leap-day', cron: '0 9 29 2 *', timeZone: 'Europe/Berlin' };
export const INVOICE = { topic: 'invoices', value: 'once', deduplication: { id: 'order-17', windowMs: WINDOW_MS } };

/** Starts a one-node cluster, by default in a new folder. */
export async function startRecorded(data?: string) {
  const cluster = await startCluster({
    nodes: 1,
    settings: {
      ...(data !== undefined && { data }),
      // The node dials its recorded address. Another test's node there would stop as a second cluster if it had the same token.
      'cluster.token': crypto.randomUUID(),
      'cluster.name': 'recorded',
      // With the default, a busy machine can take the node out of service, which closes its connections.
      'cluster.failureTimeoutMs': 20_000,
      'topics.partitions': 1,
      'topics.retentionMs': -1,
      'groups.offsetRetentionMs': 100 * WINDOW_MS,
      'scheduler.delayMsMax': WINDOW_MS,
      'plugin.folder': join(import.meta.dirname, '../plugins/fixtures'),
    },
  });
  const node = cluster.node(1);
  return { node, stop: () => cluster.stop(), connect: () => connect({ server: node.server }) };
}
