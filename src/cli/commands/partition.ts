/** `callboard partition`: moves a partition's replicas or its leadership. */
import { Command } from 'commander';
import { type ClusterOperation, pendingMoves, runOperation, withWait } from '../cluster-progress.ts';
import { type CommandContext, command } from '../command.ts';
import { usage } from '../exit.ts';
import { parseCount } from '../parse.ts';

export function partitionCommand(context: CommandContext): Command {
  return new Command('partition')
    .description('Move partitions between nodes.')
    .addCommand(move(context))
    .addCommand(transfer(context));
}

function move(context: CommandContext): Command {
  const self = command('move', 'Move a partition to other nodes.', [
    'callboard partition move orders 0 --to 2,3,4',
    'callboard partition move orders 0 --cancel',
  ])
    .arguments('<topic> <partition>')
    .option('--to <nodes>', 'comma-separated node ids; the first is the preferred leader')
    .option('--cancel', 'cancel the move in progress');
  return withWait(self).action((topic: string, index: string, options: { to?: string; cancel?: boolean }) => {
    if ((options.to === undefined) === (options.cancel === undefined)) throw usage('give either --to or --cancel');
    const partition = parseCount(index, 0, 'partition');
    const replicas = options.to?.split(',').map((node) => parseCount(node, 0, 'node id')) ?? null;
    return runOperation(self, context, {
      start: (admin, limits) => admin.movePartition(topic, partition, replicas, limits),
      ...untilMoved(topic, partition),
    });
  });
}

function transfer(context: CommandContext): Command {
  const self = command('transfer', 'Make an in-sync replica the leader of a partition.', [
    'callboard partition transfer orders 0 --to 2',
  ])
    .arguments('<topic> <partition>')
    .requiredOption('--to <node>', 'node id');
  return withWait(self).action((topic: string, index: string, options: { to: string }) => {
    const partition = parseCount(index, 0, 'partition');
    const node = parseCount(options.to, 0, 'node id');
    return runOperation(self, context, {
      start: (admin, limits) => admin.transferLeader(topic, partition, node, limits),
      ...untilMoved(topic, partition),
    });
  });
}

const untilMoved = (topic: string, partition: number): Omit<ClusterOperation, 'start'> => ({
  pending: ({ moves }) =>
    pendingMoves(
      moves.filter((move) => move.topic === topic && move.partition === partition),
      1,
    ),
  async finish(admin, limits) {
    const placed = (await admin.describeTopic(topic, limits)).placement?.[partition];
    return `${topic}/${partition} is on nodes ${placed?.replicas.join(', ')}; node ${placed?.leader} leads it.`;
  },
});
