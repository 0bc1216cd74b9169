/** `callboard node`: drains and removes cluster nodes. */

import { Command } from 'commander';
import { limitsOf } from '../../client/operation.ts';
import { id, type NodeId } from '../../model/ids.ts';
import type { ClusterStatus } from '../../requests/calls/cluster.ts';
import { follow, NO_WAIT, runOperation, STARTED, withWait } from '../cluster-progress.ts';
import { type CommandContext, command } from '../command.ts';
import type { DryRunOption } from '../impact.ts';
import { operationAction } from '../operation-action.ts';
import { parseCount } from '../parse.ts';

export function nodeCommand(context: CommandContext): Command {
  return new Command('node')
    .description('Drain and remove cluster nodes.')
    .addCommand(drain(context))
    .addCommand(remove(context));
}

function drain(context: CommandContext): Command {
  const self = command('drain', 'Move leaderships off a node, and its replicas if other nodes can take them.', [
    'callboard node drain 3',
    'callboard node drain 3 --cancel',
  ])
    .argument('<node>')
    .option('--cancel', 'make the node active again');
  return withWait(self).action((text: string, { cancel = false }: { cancel?: boolean }, invoked: Command) => {
    const node = parseCount(text, 0, 'node id');
    return runOperation(invoked, context, {
      start: (admin, limits) => admin.drainNode(node, { cancel, ...limits }),
      pending: (status) => (cancel || isDrained(status, node) ? null : loadOf(status, node)),
      finish: async (admin, limits) =>
        cancel ? `Node ${node} is active.` : `Drained: ${loadOf(await admin.describeCluster(limits), node)}.`,
    });
  });
}

interface RemoveOptions extends DryRunOption {
  readonly replaceWith?: string;
  readonly wait: boolean;
}

function remove(context: CommandContext): Command {
  const self = command('remove', 'Copy the replicas of a node elsewhere and remove it from the cluster.', [
    'callboard node remove 3',
    'callboard node remove 3 --replace-with 4',
  ])
    .argument('<node>')
    .option('--replace-with <node>', 'the node that takes over its replicas');
  operationAction(context, self, (text: string, { replaceWith, dryRun, wait }: RemoveOptions) => {
    const node = id<NodeId>(parseCount(text, 0, 'node id'));
    const replacement = replaceWith === undefined ? undefined : parseCount(replaceWith, 0, 'node id');
    return async (client, run) => {
      await client.admin().removeNode(node, { ...run, replaceWith: replacement });
      const completed = wait && !dryRun;
      if (completed)
        await follow(
          context,
          () => client.admin().describeCluster(limitsOf(run)),
          (status) => loadOf(status, node),
        );
      const done = wait ? `Removed node ${node}. Stop it; it can join again only with an empty data folder.` : STARTED;
      const planned = `Would remove node ${node}.`;
      return { result: { completed, message: dryRun ? planned : done }, done, planned };
    };
  });
  return self.option(...NO_WAIT);
}

/** Null if the node is not in the cluster. */
function loadOf({ nodes }: ClusterStatus, id: number): string | null {
  const found = nodes.find(({ node }) => node === id);
  return found ? `node ${id} leads ${found.leaders} partitions and has ${found.replicas} replicas` : null;
}

/** True once the node has only what no active node could take over. */
function isDrained({ nodes, groups }: ClusterStatus, node: number): boolean {
  const active = nodes.filter(({ state }) => state === 'active').map((other) => other.node);
  return groups.every(({ leader, replicas, members }) => {
    if (!replicas.includes(node)) return !members.includes(node);
    return active.every((other) => replicas.includes(other) && leader !== node);
  });
}
