/** What the readers and the writer of backlogs need of their coordinator. */
import type { QueueEnvironment } from '../../../src/core/delivery/queue.ts';
import type { QueueState } from '../../../src/core/delivery/queue-state.ts';
import type { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import type { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import type { BrokerClient } from '../../delivery/broker-client.ts';
import type { RecordReader } from '../../delivery/record-reader.ts';
import type { StateCodec } from '../../state/record.ts';

export interface BacklogOwner extends Pick<QueueEnvironment, 'now' | 'change' | 'lose'> {
  readonly client: BrokerClient;
  readonly reader: RecordReader;
  readonly state: QueueState;
  readonly init: {
    readonly codec: StateCodec;
    readonly indexBudget: HeapBudget;
    readonly recordCache: RecordCache;
  };
}

/** Whether a damaged page can be repaired from another node. */
export const hasReplicas = ({ client }: Pick<BacklogOwner, 'client'>): boolean =>
  (client.metadata.cluster.groupOf(RELOCATION_LOG)?.replicas.length ?? 1) > 1;
