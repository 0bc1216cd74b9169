/** The routes that describe nodes and their resources. */
import { brokerNow } from '../../../../runtime/platform/broker-now.ts';
import type { Sample } from '../../../model/activity/metrics.ts';
import type { NodeResources } from '../../../requests/monitoring.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { type Broker, nullIfRefused } from '../../broker.ts';
import { membersOf, readSamples, total, totalsBy } from '../../monitoring/collect.ts';
import { missing } from '../errors.ts';
import { listed, withColumns } from './lists.ts';
import type { Call, Router } from './router.ts';
import { nodeName, RABBITMQ_VERSION } from './views.ts';

export interface NodeState {
  readonly node: number;
  /** Null for a node that does not answer. */
  readonly status: (ReplyOf<'node'> & Partial<NodeResources>) | null;
  readonly samples: readonly Sample[];
  readonly drained: boolean;
}

/** @param name only this node. */
export async function readNodes(broker: Broker, name?: string): Promise<NodeState[]> {
  const cluster = await broker.call({ call: 'describeCluster' });
  const members = membersOf(broker, cluster).filter(({ node }) => name === undefined || name === nodeName(node));
  return Promise.all(
    members.map(async ({ node, reachable }) => {
      const query = { kind: 'call', request: { call: 'node' }, withResources: true } as const;
      const status = reachable ? await broker.monitor(query, { node }).catch(nullIfRefused) : null;
      const samples =
        status && (await readSamples(broker, { ...(status as ReplyOf<'node'>), node }, true).catch(nullIfRefused));
      const drained = cluster.nodes.some((one) => one.node === node && one.state === 'draining');
      return { node, status: status as NodeState['status'], samples: samples ?? [], drained };
    }),
  );
}

/** As for the alert `memory-full`. */
const hasMemoryAlarm = (samples: readonly Sample[]): boolean => total(samples, 'heap_refusing_shards') > 0;

const nodeView = ({ node, status, samples, drained }: NodeState) => ({
  name: nodeName(node),
  type: 'disc',
  running: status !== null,
  being_drained: drained,
  partitions: [],
  ...(status && {
    uptime: brokerNow() - status.startedAt,
    processors: status.shards.length,
    disk_free: status.storage.freeBytes,
    disk_free_limit:
      status.freeMin && Math.ceil(Math.max(status.freeMin.bytes, status.freeMin.ratio * status.storage.totalBytes)),
    disk_free_alarm: status.storage.refusingWrites,
    mem_used: status.residentBytes,
    mem_limit: status.residentBytesMax,
    mem_alarm: hasMemoryAlarm(samples),
    fd_used: status.files,
    fd_total: status.filesMax,
    sockets_used: total(samples, 'protocol_connections'),
    sockets_total: status.connectionsMax,
    rabbitmq_version: RABBITMQ_VERSION,
    enabled_plugins: ['rabbitmq_management', 'rabbitmq_consistent_hash_exchange', 'rabbitmq_delayed_message_exchange'],
    applications: [{ name: 'rabbit', description: 'Callboard', version: RABBITMQ_VERSION }],
  }),
});

/** The kinds of the heap account under RabbitMQ's nearest names, and the rest of the resident memory. */
function memoryView({ status, samples }: NodeState) {
  const rss = status?.residentBytes;
  if (rss === undefined) return 'not_available';
  const heap = totalsBy(samples, 'heap_used_bytes');
  const bytesOf = (kind: string): number => Math.round(heap.get(kind) ?? 0);
  const parts = {
    connection_other: bytesOf('connections'),
    queue_procs: bytesOf('queues'),
    msg_index: bytesOf('indexes'),
    binary: bytesOf('records'),
    metadata_store: bytesOf('metadata'),
  };
  const rest = Object.values(parts).reduce((left, bytes) => left - bytes, rss);
  return { ...parts, other_system: Math.max(0, rest), strategy: 'rss', total: { rss } };
}

async function named({ broker, params }: Call<':name'>): Promise<NodeState> {
  const [found] = await readNodes(broker, params.name);
  if (found === undefined) throw missing(`node '${params.name}'`);
  return found;
}

export function nodeRoutes(router: Router): void {
  router.get('/nodes', 'describe', async ({ broker, query }) => listed((await readNodes(broker)).map(nodeView), query));
  router.get('/nodes/:name', 'describe', async (call) => {
    const found = await named(call);
    return withColumns({ ...nodeView(found), memory: memoryView(found) }, call.query);
  });
  router.get('/nodes/:name/memory', 'describe', async (call) => ({ memory: memoryView(await named(call)) }));
}
