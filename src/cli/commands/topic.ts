/**
 * `callboard topic`: creates, lists, describes, alters and deletes topics. Settings are validated before connecting.
 */

import { Command } from 'commander';
import type { Admin } from '../../client/admin.ts';
import { CallboardError } from '../../client/errors.ts';
import { tryRead } from '../../client/operation.ts';
import { NO_NODE, type ReplicaReport } from '../../model/metadata/replicas.ts';
import { isReadOnly, writeRefusal } from '../../model/mirror/link.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { impactLines, messagesText } from '../../model/operations/impact-text.ts';
import { mayExpire, type Topic } from '../../model/topics/topic.ts';
import { showQuantity, showTime } from '../../model/units.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { type RequestLimits, withTimedClient, withTimeout } from '../client.ts';
import { clientAction, type Work } from '../client-action.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { canConfirm, confirm } from '../confirm.ts';
import { dependentsOf, dependentsText, indented } from '../dependents.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import type { DryRunOption } from '../impact.ts';
import { FINAL } from '../impact.ts';
import { IF_VERSION, type OperationWork, operationAction } from '../operation-action.ts';
import { counted, type Row, table } from '../output.ts';
import { type TopicOptions, topicChangeOf, withTopicOptions } from '../topic-options.ts';

export function topicCommand(context: CommandContext): Command {
  return new Command('topic')
    .description('Create, inspect, alter and delete topics.')
    .addCommand(create(context))
    .addCommand(list(context))
    .addCommand(describe(context))
    .addCommand(alter(context))
    .addCommand(remove(context));
}

/** Runs `work` for each topic in turn, and prints its result. The first failure ends the command. */
function forEach(
  invoked: Command,
  context: CommandContext,
  work: (admin: Admin, name: string, bounds: RequestLimits) => ReturnType<Work>,
): Promise<void> {
  return withTimedClient(invoked, context, async (client, bounds) => {
    for (const name of invoked.args) {
      const [json, text] = await work(client.admin(), name, bounds);
      printResult(context, invoked, json, () => text);
    }
  });
}

function create(context: CommandContext): Command {
  const self = command('create', 'Create topics.', [
    'callboard topic create orders --partitions 8',
    'callboard topic create clicks views --set durability=interval --set retentionMs=2d',
  ]).argument('<names...>');
  return withTimeout(withTopicOptions(self)).action((_names: unknown, options: TopicOptions) => {
    const change = topicChangeOf(options);
    return forEach(self, context, async (admin, name, bounds) => {
      const topic = await admin.createTopic(name, { ...change, ...bounds });
      return [topic, `Created ${topic.name} with ${partitionsOf(topic)}.`];
    });
  });
}

function list(context: CommandContext): Command {
  const self = command('list', 'List the topics.', ['callboard topic list', 'callboard topic list --json']);
  return clientAction(context, self, () => async (client, limits) => {
    const sorted = (await client.admin().listTopics(limits)).toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const hasMirrored = sorted.some(({ mirror }) => isReadOnly(mirror));
    const rowOf = (topic: Topic): Row => ({
      ...summaryRow(topic),
      ...(hasMirrored && { 'read-only': isReadOnly(topic.mirror) ? `mirror ${topic.mirror.name}` : '' }),
    });
    return [sorted, table(sorted.map(rowOf)) || 'There are no topics yet.'];
  });
}

function describe(context: CommandContext): Command {
  const self = command('describe', 'Show the settings, partitions and dependents of topics.', [
    'callboard topic describe orders',
  ]).argument('<names...>');
  return withTimeout(self).action((names: readonly string[]) =>
    forEach(self, context, async (admin, name, bounds) => {
      const described = await admin.describeTopic(name, bounds);
      const dependents = await dependentsOf(admin, 'topic', name, bounds);
      const gap = described.topic.name === names.at(-1) ? '' : '\n';
      return [{ ...described, ...dependents }, describeText(described) + dependentsText(dependents) + gap];
    }),
  );
}

function alter(context: CommandContext): Command {
  const self = command('alter', 'Change the settings of topics, or add partitions.', [
    'callboard topic alter orders --partitions 16',
    'callboard topic alter orders clicks --set retentionMs=30d',
  ]).argument('<names...>');
  self.option(...IF_VERSION).option(...FINAL);
  return operationAction(context, withTopicOptions(self), (names: string[], options: TopicOptions) => {
    const change = topicChangeOf(options);
    if (change.partitions === undefined && Object.keys(change.settings).length === 0)
      throw usage('nothing to change', 'Give --partitions or --set.');
    return names.map(
      (name): OperationWork =>
        async (client, run) => {
          const topic = await client.admin().alterTopic(name, { ...change, ...run });
          const planned = `Would change ${name}.`;
          if (!('partitions' in topic)) return { result: { name }, done: '', planned };
          return { result: topic, done: `Changed ${name}: ${partitionsOf(topic)}.`, planned };
        },
    );
  });
}

interface DeleteOptions extends DryRunOption {
  readonly yes?: boolean;
}

function remove(context: CommandContext): Command {
  const self = command('delete', 'Delete topics and all their messages.', [
    'callboard topic delete orders --dry-run',
    'callboard topic delete orders clicks --yes',
  ])
    .argument('<names...>')
    .option(...IF_VERSION)
    .option(...FINAL)
    .option('--yes', 'skip the confirmation prompt');
  return operationAction(context, self, async (names: readonly string[], { yes, dryRun }: DeleteOptions) => {
    const seen = !yes && !dryRun && canConfirm(context) ? await confirmDeletion(context, self, names) : undefined;
    return names.map(
      (name): OperationWork =>
        async (client, run) => {
          await client
            .admin()
            .deleteTopic(name, { ...run, seen: seen?.get(name) })
            .catch('ifVersion' in run ? undefined : explainGrowth);
          const result = dryRun ? { name } : { deleted: name };
          return { result, done: `Deleted ${name}.`, planned: `Would delete ${name}.` };
        },
    );
  });
}

/** Shows the impact of each deletion, and returns what its dry run has seen. */
async function confirmDeletion(context: CommandContext, self: Command, names: readonly string[]) {
  const seen = new Map<string, string | undefined>();
  const { final } = self.opts<DeleteOptions>();
  const question = (messages = 'all stored messages'): string => `Delete ${names.join(', ')} and ${messages}?`;
  const unknown = (error: Error): string => `${impactLines(impactUnknown(error))}\n${question()}`;
  const text = await withTimedClient(self, context, async (client, bounds) => {
    let [impacts, stored, isCounted] = ['', 0, true];
    for (const name of names) {
      const onImpact = (_impact: unknown, marks: string | undefined): void => void seen.set(name, marks);
      const found = await tryRead(bounds, (limits) =>
        client.admin().deleteTopic(name, { ...limits, dryRun: true, final, onImpact }),
      );
      const impact = found instanceof CallboardError ? impactUnknown(found) : found;
      impacts += `${name}:${indented(impactLines(impact))}\n`;
      stored += impact.deleted;
      isCounted &&= impact.notes.length === 0;
    }
    return impacts + question(isCounted ? messagesText(stored) : undefined);
  }).catch((error) => (context.signal.aborted ? Promise.reject(error) : unknown(error)));
  await confirm(context, text);
  return seen;
}

function explainGrowth(error: CallboardError): never {
  if (error.code !== 'VERSION_CONFLICT') throw error;
  throw new CommandError(EXIT.refused, error.message, 'Stop the producers, or add --yes to delete whatever it holds.');
}

const partitionsOf = ({ partitions }: Topic): string => counted(partitions.length, 'partition');

const summaryRow = ({ name, partitions, settings, remoteEngine }: Topic): Row => ({
  topic: name,
  partitions: partitions.length,
  engine: remoteEngine ? 'remote' : settings.engine,
  durability: settings.engine === 'memory' ? 'none' : settings.durability,
  retention: settings.retentionMs < 0 || !mayExpire(settings) ? 'forever' : showTime(settings.retentionMs),
  cleanup: settings.cleanup,
});

function describeText({ topic, partitions, placement }: Omit<ReplyOf<'describeTopic'>, 'call'>): string {
  const settings = Object.entries({ ...topic.settings, ...(topic.remoteEngine && { engine: 'remote' }) }).map(
    ([name, value]) => `  ${name.padEnd(20)} ${showQuantity(name, value)}`,
  );
  const rows = partitions.map((part): Row => {
    if ('fault' in part)
      return { ...EMPTY_ROW, partition: part.partition, state: `${part.fault.code}: ${part.fault.message}` };
    const { partition, begin, end, durable, bytes, segments, damaged } = part;
    const ranges = damaged.map(([first, last]) => `${first}..${last}`).join(', ');
    return { partition, begin, end, durable, bytes, segments, state: ranges === '' ? 'ok' : `damaged at ${ranges}` };
  });
  const placed = rows.map((row, partition) => ({
    partition,
    ...replicaColumns(placement?.[partition]),
    ...row,
    // Without a leader, the figures are those of one replica.
    ...(placement?.[partition]?.leader === NO_NODE &&
      row.state === 'ok' && { ...EMPTY_ROW, partition, state: 'no leader' }),
  }));
  const refusal = writeRefusal(topic);
  return [
    `${topic.name}, created ${new Date(topic.createdAt).toISOString()}`,
    ...(refusal === null ? [] : [`Read-only, because the mirror ${topic.mirror?.name} writes it. ${refusal.hint}`]),
    ...settings,
    '',
    table(placed),
  ].join('\n');
}

function replicaColumns(report: ReplicaReport | undefined): Row {
  if (report === undefined) return {};
  const { group, leader, replicas, inSync, moving } = report;
  return {
    group,
    leader: leader < 0 ? 'none' : String(leader),
    replicas: `${replicas.join()}${moving ? ' (moving)' : ''}`,
    'in sync': inSync.join() || '-',
  };
}

const EMPTY_ROW = { partition: 0, begin: '?', end: '?', durable: '?', bytes: '?', segments: '?', state: '' };
