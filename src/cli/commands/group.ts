/** `callboard group`: lists, describes, resets and deletes consumer groups. The node computes the lag. */

import { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import type { GroupDescription, GroupPartition, ResetPartition } from '../../client/admin.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, collect, command } from '../command.ts';
import { dependentsOf, dependentsText } from '../dependents.ts';
import { EXIT } from '../exit.ts';
import { FINAL } from '../impact.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { counted, type Row, table } from '../output.ts';
import { parseCount } from '../parse.ts';
import { POSITION_HELP, POSITION_RULES, parsePosition, showResolvedTime } from '../position.ts';
import { groupLimitCommands } from '../queues/group-limits.ts';

export function groupCommand(context: CommandContext): Command {
  const group = new Command('group')
    .description('Inspect, reset, pause and delete consumer groups.')
    .addCommand(list(context))
    .addCommand(describe(context))
    .addCommand(reset(context))
    .addCommand(remove(context));
  for (const limit of groupLimitCommands(context)) group.addCommand(limit);
  return group;
}

function list(context: CommandContext): Command {
  const self = command('list', 'List the groups.', ['callboard group list']);
  return clientAction(context, self, () => async (client, limits) => {
    const sorted = (await client.admin().listGroups(limits)).toSorted((a, b) => (a.group < b.group ? -1 : 1));
    const rows = sorted.map(({ group, state, members }) => ({ group, state, members }));
    return [sorted, table(rows) || 'There are no groups yet.'];
  });
}

function describe(context: CommandContext): Command {
  const self = command('describe', 'Show the members of a group and the lag of every partition.', [
    'callboard group describe billing',
  ]).argument('<group>');
  return clientAction(context, self, (group: string) => async (client, limits) => {
    const description = await client.admin().describeGroup(group, limits);
    const dependents = await dependentsOf(client.admin(), 'group', group, limits);
    return [{ ...description, ...dependents }, describeText(description) + dependentsText(dependents)];
  });
}

function describeText({ group, state, epoch, assignor, members, partitions }: GroupDescription): string {
  const head = printable(`${group}: ${state}, epoch ${epoch}, assignor ${assignor}`);
  const known = partitions.flatMap(({ lag }) => (lag === 'unknown' ? [] : [lag.messages]));
  const unknown = partitions.length - known.length;
  const total = known.reduce((sum, one) => sum + one, 0);
  const lag = `lag ${counted(total, 'message')}${unknown === 0 ? '' : `, unknown for ${unknown} partitions`}`;
  const who = table(
    members.map((member) => ({
      member: member.member,
      instance: member.instance ?? '',
      client: member.client,
      epoch: member.epoch,
      partitions: member.owned.length,
      topics: member.topics.join(','),
      host: member.host ?? '',
      user: member.user ?? '',
    })),
  );
  return [head, lag, '', who === '' ? 'no members' : who, '', table(partitions.map(partitionRow))].join('\n').trimEnd();
}

const partitionRow = ({ topic, partition, committed, begin, end, member, lag }: GroupPartition): Row => ({
  topic,
  partition,
  committed: committed < 0 ? 'none' : String(committed),
  begin,
  end,
  lag: lag === 'unknown' ? 'unknown' : String(lag.messages),
  bytes: lag === 'unknown' ? 'unknown' : String(lag.bytes),
  seconds: lag === 'unknown' ? 'unknown' : lag.seconds.toFixed(1),
  member,
});

interface ResetOptions {
  readonly topic: string;
  readonly partition: readonly string[];
  readonly to: string;
}

function reset(context: CommandContext): Command {
  const self = command('reset', 'Reset the committed offsets of a group that has no members.', [
    'callboard group reset billing --topic orders --to beginning --dry-run',
    'callboard group reset billing --topic orders --partition 3 --to 1200',
    'callboard group reset billing --topic orders --to 2h',
  ])
    .argument('<group>')
    .requiredOption('--topic <name>', 'topic whose offsets are reset')
    .option('--partition <number>', 'reset only this partition (repeatable)', collect, [])
    .requiredOption('--to <position>', POSITION_HELP)
    .option(...FINAL)
    .addHelpText('after', POSITION_RULES);
  return operationAction(context, self, (group: string, options: ResetOptions) => {
    const to = parsePosition(options.to, Date.now());
    showResolvedTime(context.console, to);
    const chosen = options.partition.map((one) => parseCount(one, 0, 'partition'));
    const selection = chosen.length > 0 && { partitions: chosen };
    return async (client, run) => {
      const partitions = await client.admin().resetGroup(group, options.topic, to, { ...selection, ...run });
      if (partitions.some((part) => part.error !== undefined)) context.setExitCode(EXIT.refused);
      const text = resetText(partitions);
      return { result: {}, json: partitions.map(resetJson), done: text, planned: text };
    };
  });
}

const resetJson = ({ error, ...part }: ResetPartition): object =>
  error === undefined ? part : { ...part, error: { code: error.code, message: error.message, hint: error.hint } };

function resetText(parts: readonly ResetPartition[]): string {
  const rows = parts.map(({ topic, partition, from, to, error }) => ({
    topic,
    partition,
    // A refusal does not say what the committed offset is.
    from: error !== undefined ? '' : from < 0 ? 'none' : String(from),
    to: error === undefined ? String(to) : `${error.code}: ${error.message}`,
  }));
  return table(rows);
}

function remove(context: CommandContext): Command {
  const self = command('delete', 'Delete empty groups and their committed offsets.', ['callboard group delete billing'])
    .argument('<groups...>')
    .option(...FINAL);
  return operationAction(context, self, (groups: readonly string[]) =>
    groups.map(
      (group): OperationWork =>
        async (client, run) => {
          await client.admin().deleteGroup(group, run);
          return { result: { deleted: group }, done: `Deleted ${group}.`, planned: `Would delete ${group}.` };
        },
    ),
  );
}
