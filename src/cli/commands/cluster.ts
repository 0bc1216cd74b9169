/** `callboard cluster`: shows, rebalances and recovers a cluster. */

import { Command } from 'commander';
import { describeOutage } from '../../model/metadata/health.ts';
import type {
  ActorStatus,
  ClusterStatus,
  NodeTree,
  PartitionGroupStatus,
  ShardTree,
} from '../../requests/calls/cluster.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { clientAction } from '../client-action.ts';
import { type ClusterOperation, movesTable, pendingMoves, runOperation, withWait } from '../cluster-progress.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';
import { localClusterCommand } from './cluster-local.ts';
import { salvageCommand } from './cluster-salvage.ts';
import { throttleCommand, throttlesText } from './cluster-throttle.ts';
import { duration } from './status.ts';

export function clusterCommand(context: CommandContext): Command {
  const self = new Command('cluster').description('Inspect, rebalance and recover a cluster.');
  for (const create of [status, tree, rebalance, throttleCommand, recover, salvageCommand, localClusterCommand])
    self.addCommand(create(context));
  return self;
}

function status(context: CommandContext): Command {
  const self = command('status', 'Show the nodes, partition groups and moves.', ['callboard cluster status']);
  return clientAction(context, self, () => async (client, limits) => {
    const cluster = await client.admin().describeCluster(limits);
    if (cluster.nodes.length > 0) return [cluster, statusText(cluster)];
    if (cluster.emptyNodes) return [cluster, notJoinedText(cluster)];
    const { version } = await client.admin().node(limits);
    const text = `Node ${cluster.node} is not part of a cluster; see --cluster-join.\nIt runs Callboard ${version}.`;
    return [{ ...cluster, version }, text];
  });
}

function notJoinedText({ node, staleMs = 0, emptyNodes = [] }: ClusterStatus): string {
  return [
    `NO CONTROLLER HAS ANSWERED for ${duration(staleMs)}; node ${node} has not joined its cluster, and its log says why.`,
    `Nodes without data: ${emptyNodes.join(', ') || 'none'}. Unless the cluster is new, ask a node that has its data.`,
  ].join('\n');
}

function roundTripsText({ node: self, nodes }: ClusterStatus): string {
  const known = nodes.filter(({ roundTripMs }) => roundTripMs !== undefined);
  const list = known.map(({ node, roundTripMs }) => `${roundTripMs} ms to node ${node}`).join(', ');
  return list && `Round trips from node ${self}: ${list}.`;
}

function statusText(status: ClusterStatus): string {
  const { cluster, node: self, outage, nodes, groups, moves, throttles, quorum, staleMs, emptyNodes = [] } = status;
  const roleOf = (id: number): string => {
    if (quorum === undefined) return '?';
    if (quorum.controller === id) return 'controller';
    return quorum.nodes.some(({ node, voter }) => node === id && voter) ? 'voter' : 'observer';
  };
  const rows = nodes.map(({ node, name, rack, state, alive, reachable, impaired, version, leaders, replicas }) => ({
    node,
    name,
    rack: rack || '-',
    role: roleOf(node),
    state,
    health: emptyNodes.includes(node) ? 'empty' : (impaired ?? (!alive ? 'down' : reachable ? 'up' : 'unreachable')),
    version,
    leaders,
    replicas,
  }));
  const control = quorum
    ? `controller ${quorum.controller}, term ${quorum.term}`
    : `NO CONTROLLER HAS ANSWERED; last state known to node ${self}${staleMs ? `, at least ${duration(staleMs)} old` : ''}`;
  const problems = nodes.flatMap(({ node, alive, impaired }) =>
    impaired ? [`Node ${node} is ${alive ? 'impaired' : 'fenced'}: ${describeOutage(impaired)}.`] : [],
  );
  if (!quorum) problems.push('See docs/guides/troubleshooting.md#the-cluster-has-no-quorum.');
  else if (nodes.some(({ state, alive, impaired }) => state !== 'removed' && !alive && !impaired))
    problems.push('Not every node is running. See docs/guides/troubleshooting.md#a-node-is-down.');
  const lost = emptyNodes.filter((id) => nodes.some(({ node }) => node === id));
  if (lost.length > 0)
    problems.push(
      `${lost.map((id) => `Node ${id}`).join(', ')} ${lost.length > 1 ? 'have' : 'has'} come back without data. Start the other nodes. ` +
        'Only if no majority has its data, see "After losing a majority for good" in docs/guides/recovery.md.',
    );
  for (const { node, setAside } of nodes)
    if (setAside)
      problems.push(
        `Node ${node} has set committed records aside. Run "callboard cluster salvage --data DIR" on its host.`,
      );
  const single = groups.reduce((sum, { replicas, partitions }) => sum + (replicas.length === 1 ? partitions : 0), 0);
  if (single > 0 && nodes.length > 1)
    problems.push(`Partitions with a single copy: ${single}. Add replicas with "callboard topic alter --replicas".`);
  if (quorum?.unbalanced)
    problems.push('The leaders are spread unevenly over the nodes or their shards. Run "callboard cluster rebalance".');
  const releases = new Set(nodes.filter(({ state }) => state !== 'removed').map(({ version }) => version));
  if (releases.size > 1)
    problems.push(`The nodes run different releases: ${[...releases].join(', ')}. New features need all upgraded.`);
  if (outage)
    problems.push(`Node ${self}, which answered, is out of service: ${describeOutage(outage)}. Ask another node.`);
  return [
    `cluster ${cluster}: ${control}`,
    table(rows),
    roundTripsText(status),
    problems.join('\n'),
    groupsTable(groups),
    movesTable(moves),
    throttles && throttlesText(throttles),
  ]
    .filter(Boolean)
    .join('\n\n');
}

const groupsTable = (groups: readonly PartitionGroupStatus[]): string =>
  table(
    groups.map(({ group, storage, partitions, leader, epoch, replicas, inSync, rebuilding, health }) => ({
      group,
      storage,
      partitions,
      leader: leader < 0 ? 'none' : String(leader),
      epoch,
      replicas: replicas.join(),
      'in sync': inSync.join() || '-',
      health: rebuilding.length === 0 ? health : `${health}, rebuilding ${rebuilding.join()}`,
    })),
  );

function tree(context: CommandContext): Command {
  const self = command('tree', 'Show the live supervision tree of every node.', [
    'callboard cluster tree',
    'callboard cluster tree --all',
  ]).option('--all', 'list healthy actors too, up to 100 of each kind per shard');
  return clientAction(context, self, ({ all = false }: { all?: boolean }) => async (client, limits) => {
    const nodes = await client.admin().clusterTree(limits);
    return [nodes, nodes.flatMap((node) => nodeLines(node, all)).join('\n')];
  });
}

/** Draws a label above its subtrees, each given as lines. */
const branch = (label: string, children: readonly string[][]): string[] => [
  label,
  ...children.flatMap((lines, index) => {
    const [first, rest] = index === children.length - 1 ? ['└─ ', '   '] : ['├─ ', '│  '];
    return lines.map((line, at) => (at === 0 ? first : rest) + line);
  }),
];

const nodeLines = ({ node, name, shards }: NodeTree, all: boolean): string[] =>
  branch(
    `node ${node} ${name}`.trim(),
    shards.map((shard) =>
      branch(
        `shard ${shard.shard}${shard.fault ? `  no response (${shard.fault.message})` : ''}`,
        actorLines(shard, '', all),
      ),
    ),
  );

/** Several top-level actors of one kind share a line, below which the troubled ones are listed. */
function actorLines(shard: ShardTree, parent: string, all: boolean): string[][] {
  const describe = ({ name, state, directive, mailbox, crashes }: ActorStatus): string[] =>
    branch(
      `${name}  ${state}, on crash: ${directive}${mailbox ? `, mailbox ${mailbox}` : ''}${crashes ? `, recent crashes ${crashes}` : ''}`,
      actorLines(shard, name, all),
    );
  return shard.kinds
    .toSorted((a, b) => a.kind.localeCompare(b.kind))
    .flatMap(({ kind, count }) => {
      const actors = shard.actors.filter((actor) => actor.parent === parent && actor.name.split('/')[0] === kind);
      if (actors.length <= 1 || parent !== '') return actors.map(describe);
      const shown = actors.filter(({ state, crashes, mailbox }) => all || state !== 'running' || crashes + mailbox > 0);
      return [branch(`${kind} × ${count}  on crash: ${actors[0]?.directive}`, shown.map(describe))];
    });
}

function rebalance(context: CommandContext): Command {
  const self = command('rebalance', 'Spread replicas and leaders evenly over the active nodes.', [
    'callboard cluster rebalance --dry-run',
    'callboard cluster rebalance',
  ]).option('--dry-run', 'print the plan without moving anything');
  return withWait(self).action(async ({ dryRun = false }: { dryRun?: boolean }, invoked: Command) => {
    let total = 0;
    const start: ClusterOperation['start'] = async (admin, limits) => {
      const moves = await admin.rebalance({ dryRun, ...limits });
      total = moves.length;
      printResult(context, invoked, { moves }, () => movesTable(moves) || 'Nothing to move.');
    };
    if (dryRun) await withTimedClient(invoked, context, (client, limits) => start(client.admin(), limits));
    else
      await runOperation(invoked, context, {
        start,
        pending: ({ moves }) => pendingMoves(moves, total),
        finish: () => 'The cluster is balanced.',
      });
  });
}

const NOT_CONFIRMED = 'Nothing was changed. Add --yes to accept this.';

function recover(context: CommandContext): Command {
  const self = command('recover', 'Continue after a quorum is lost for good. Acknowledged data may be lost.', [
    'callboard cluster recover --group 4',
    'callboard cluster recover --data ./data --yes',
  ])
    .option('--group <id>', 'an unavailable partition group, or "all"')
    .option('--data <folder>', 'the data folder of a stopped node, if the cluster cannot elect a controller')
    .option('--yes', 'recover; without this, only state what may be lost')
    .option('--dry-run', 'only state what may be lost, even with --yes');
  return withTimeout(self).action(({ group, data }: { group?: string; data?: string }) => {
    const yes = self.opts().yes === true && !self.opts().dryRun;
    if (group !== undefined && data === undefined)
      return recoverGroups(self, context, group === 'all' ? null : parseCount(group, 1, 'group id'), yes);
    if (data !== undefined && group === undefined) return recoverQuorum(self, context, data, yes);
    throw usage('give either --group or --data');
  });
}

function recoverGroups(
  invoked: Command,
  context: CommandContext,
  only: number | null,
  applied: boolean,
): Promise<void> {
  return withTimedClient(invoked, context, async (client, limits) => {
    const admin = client.admin();
    const groups = (await admin.describeCluster(limits)).groups.filter(({ group, health }) =>
      only === null ? health === 'unavailable' : group === only,
    );
    if (groups.length === 0) {
      const message = only === null ? 'no partition group is unavailable' : `partition group ${only} does not exist`;
      throw new CommandError(EXIT.refused, message, '"callboard cluster status" lists the groups.');
    }
    // One group without any live replica must not keep the others down.
    const validateOnly = invoked.opts().dryRun === true;
    const request = (group: number) =>
      ({ call: 'changeCluster', change: { kind: 'recover', group }, validateOnly }) as const;
    const results = await Promise.allSettled(
      applied || validateOnly ? groups.map(({ group }) => client.call(request(group), limits)) : [],
    );
    const accepted = groups.filter((_group, index) => results[index]?.status !== 'rejected');
    if (accepted.length > 0)
      printResult(context, invoked, { groups: accepted, applied }, () =>
        [
          groupsTable(accepted),
          '',
          'Recovery continues with the live replicas. Messages, consumer offsets and transactions that only the others',
          'have are lost. The other nodes must stay stopped, and may return only with empty data folders.',
          applied ? 'Recovery has started.' : NOT_CONFIRMED,
        ].join('\n'),
      );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  });
}

async function recoverQuorum(invoked: Command, context: CommandContext, folder: string, apply: boolean): Promise<void> {
  const report = await context.dependencies.recoverQuorum(folder, apply);
  printResult(context, invoked, report, () =>
    [
      `The metadata log of node ${report.node} ends at term ${report.lastTerm}, index ${report.lastIndex}.`,
      'Recover only the survivor with the highest term, then index. Metadata newer than its log is lost.',
      `This node becomes the only voter (excluded: ${report.excluded.join(', ') || 'none'}). Other survivors keep their data folders.`,
      'The lost nodes must stay stopped, and may return only with empty data folders.',
      report.applied
        ? 'Recovered. Start this node, then the other survivors, then run "callboard cluster recover --group all".'
        : NOT_CONFIRMED,
    ].join('\n'),
  );
}
