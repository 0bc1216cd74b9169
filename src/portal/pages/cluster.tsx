/** Nodes, partition groups and moves. */
import { MIB } from '../../model/limits.ts';
import type { MoveThrottle } from '../../model/metadata/throttles.ts';
import type { ClusterStatus, MoveStatus, NodeStatus } from '../../requests/calls/cluster.ts';
import { dryRun, request, useApi, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Bar, Card, Empty, Page, Pending, type Tone } from '../components/layout.tsx';
import { Table } from '../components/table.tsx';
import { age, bytes, count, time } from '../format.ts';

const HEALTH = { healthy: 'good', 'under-replicated': 'warn', unavailable: 'bad' } as const;

function outageOf({ alive, reachable, impaired }: NodeStatus): string | undefined {
  if (impaired) return impaired;
  if (!alive) return 'down';
  return reachable ? undefined : 'unreachable';
}

export const Replicas = ({
  replicas,
  leader,
  inSync = [],
  nodes = [],
}: {
  replicas: readonly number[];
  leader?: number;
  inSync?: readonly number[];
  nodes?: readonly NodeStatus[];
}) => (
  <span class="links">
    {replicas.map((node) => {
      const status = nodes.find((one) => one.node === node);
      const badge = (tone: Tone, note: string) => (
        <Badge key={node} tone={tone}>
          {node} · {note}
        </Badge>
      );
      const outage = status && outageOf(status);
      if (outage) return badge('bad', outage);
      if (node === leader) return badge('accent', 'leader');
      return inSync.includes(node) ? <Badge key={node}>{node}</Badge> : badge('warn', 'behind');
    })}
  </span>
);

const Moves = ({ moves }: { moves: readonly MoveStatus[] }) => (
  <Table
    rows={moves}
    rowKey={({ topic, partition }) => `${topic}/${partition}`}
    empty={<Empty title="Nothing to move">The partitions are spread evenly.</Empty>}
    columns={[
      ['Partition', ({ topic, partition }) => `${topic || 'state log'}/${partition}`],
      ['From', ({ from }) => from.join(', ')],
      ['To', ({ to }) => to.join(', ')],
      ['Progress', ({ phase, copied }) => <Bar value={copied}>{phase}</Bar>],
    ]}
  />
);

function nodeState(status: NodeStatus) {
  const { state, downSince } = status;
  if (outageOf(status))
    return (
      <>
        <Badge tone="bad">{outageOf(status)}</Badge>
        {downSince !== undefined && (
          <div class="muted" title={`Since ${time(downSince)}`}>
            for {age(downSince)}
          </div>
        )}
      </>
    );
  return <Badge tone={state === 'active' ? 'good' : 'warn'}>{state}</Badge>;
}

function nodeActions({ node, state }: NodeStatus) {
  const url = `/cluster/nodes/${node}`;
  const cancel = state === 'draining';
  const label = cancel ? 'Activate' : 'Drain';
  return (
    <>
      <Action label={label} title={`${label} node ${node}`} run={() => request('POST', `${url}/drain`, { cancel })}>
        {cancel
          ? 'The node takes partitions again.'
          : 'Its leaderships move to other nodes, and so do its replicas where possible.'}
      </Action>
      <Action
        label="Remove"
        kind="danger"
        title={`Remove node ${node}`}
        confirm={`node ${node}`}
        fields={[{ name: 'replaceWith', label: 'Replace with node', type: 'number', optional: true }]}
        dryRun={(values) => dryRun('DELETE', withQuery(url, values))}
        run={(values) => request('DELETE', withQuery(url, values))}
      >
        The node leaves the cluster permanently.
      </Action>
    </>
  );
}

const rate = (limit: number | undefined) => (limit === undefined ? '–' : `${bytes(limit)}/s`);

const Throttles = ({ throttles }: { throttles: readonly MoveThrottle[] }) => (
  <Table
    rows={throttles}
    rowKey={({ node = 0 }) => node}
    columns={[
      ['Node', ({ node }) => node ?? 'Default', '', 'node'],
      ['Send', ({ send }) => rate(send), 'number', 'send'],
      ['Receive', ({ receive }) => rate(receive), 'number', 'receive'],
      [
        '',
        ({ node }) => (
          <Action
            label="Remove"
            title="Remove the throttle"
            run={() => request('DELETE', withQuery('/cluster/throttle', { node }))}
          >
            {node ? 'The node uses the default rate again.' : 'Nodes without a rate of their own copy at full speed.'}
          </Action>
        ),
        'actions',
      ],
    ]}
  />
);

const rebalance = (isDry: boolean) => request<{ moves: MoveStatus[] }>('POST', '/cluster/rebalance', { dryRun: isDry });

export function ClusterPage() {
  const { data, error } = useApi<ClusterStatus>('/cluster');
  if (data === undefined) return <Pending error={error} />;
  const { cluster, nodes, groups, moves, throttles, quorum, staleMs, emptyNodes = [] } = data;
  if (nodes.length === 0)
    return (
      <Page title="Cluster" about={`Id ${cluster}`} error={error}>
        <Card>
          <Empty title="This node runs on its own">
            Start three nodes with the same cluster.join setting to replicate every partition.
          </Empty>
        </Card>
      </Page>
    );
  return (
    <Page
      title="Cluster"
      about={`Id ${cluster}`}
      error={error}
      actions={
        <>
          <Action
            label="Throttle"
            title="Throttle moves"
            fields={[{ name: 'rate', label: 'MiB per second and node', type: 'number' }]}
            run={({ rate }) => request('PUT', '/cluster/throttle', { bytesPerSecond: Math.round(Number(rate) * MIB) })}
          >
            Limits how fast nodes copy the partitions that move. 0 pauses the copies.
          </Action>
          <Action
            label="Rebalance"
            kind="primary"
            preview={async () => <Moves {...(await rebalance(true))} />}
            run={() => rebalance(false)}
          >
            Moves partitions until the nodes have equal shares.
          </Action>
        </>
      }
    >
      {!quorum && (
        <div class="notice warn">
          <strong>No controller is responding.</strong> This view{' '}
          {staleMs ? `is at least ${Math.round(staleMs / 1_000)} s old.` : 'may be out of date.'}
          {emptyNodes.length > 0 && ` Nodes without data: ${emptyNodes.join(', ')}.`}
        </div>
      )}
      {quorum?.unbalanced && (
        <div class="notice accent">
          The leaders are spread unevenly over the nodes or their shards. A rebalance would help.
        </div>
      )}
      <Card title="Nodes">
        <Table
          rows={nodes}
          rowKey={({ node }) => node}
          columns={[
            [
              'Node',
              ({ node }) => (
                <>
                  <strong>Node {node}</strong> {node === quorum?.controller && <Badge tone="accent">controller</Badge>}
                </>
              ),
            ],
            ['State', nodeState],
            ['Address', ({ name }) => name, 'code', 'name'],
            ['Rack', ({ rack }) => rack || '–', '', 'rack'],
            ['Version', ({ version }) => version, '', 'version'],
            ['Shards', ({ shards }) => shards, 'number', 'shards'],
            ['Leaders', ({ leaders }) => count(leaders), 'number', 'leaders'],
            ['Replicas', ({ replicas }) => count(replicas), 'number', 'replicas'],
            ['', nodeActions, 'actions'],
          ]}
        />
      </Card>
      {moves.length > 0 && (
        <Card title="Moves">
          <Moves moves={moves} />
        </Card>
      )}
      {throttles && (
        <Card title="Move throttles">
          <Throttles throttles={throttles} />
        </Card>
      )}
      <Card
        title="Partition groups"
        actions={<span class="muted">Partitions that share their leader and replicas</span>}
      >
        <Table
          rows={groups}
          rowKey={({ group }) => group}
          columns={[
            ['Group', ({ group }) => group, '', 'group'],
            ['Health', ({ health }) => <Badge tone={HEALTH[health]}>{health}</Badge>, '', 'health'],
            ['Replicas', (group) => <Replicas {...group} nodes={nodes} />],
            ['Storage', ({ storage }) => storage, '', 'storage'],
            ['Epoch', ({ epoch }) => epoch, 'number', 'epoch'],
            ['Partitions', ({ partitions }) => count(partitions), 'number', 'partitions'],
          ]}
        />
      </Card>
    </Page>
  );
}
