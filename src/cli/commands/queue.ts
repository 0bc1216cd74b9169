/** `callboard queue`: creates, inspects and changes queues, including those of Kafka share groups. */

import { Command, Option } from 'commander';
import type { QueueDescription, QueueSettingsChange } from '../../client/index.ts';
import { limitsOf } from '../../client/operation.ts';
import { ABSENT } from '../../model/metadata/versions.ts';
import { showBackoff } from '../../model/queues/backoff.ts';
import { MESSAGE_STATES, QUEUE_DEFAULTS, REMOVABLE_STATES } from '../../model/queues/queue.ts';
import { showQuantity, TIME_UNITS } from '../../model/units.ts';
import { type CommandContext, collect, command, subcommand } from '../command.ts';
import { dependentsOf, dependentsText } from '../dependents.ts';
import { usage } from '../exit.ts';
import { FINAL } from '../impact.ts';
import { IF_VERSION, type OperationWork, operationAction } from '../operation-action.ts';
import { counted, table } from '../output.ts';
import { POSITION_HELP, parsePosition } from '../position.ts';
import { type AdminWork, adminAction } from '../queues/admin-action.ts';
import {
  cleanMessages,
  countMessages,
  endMessageWork,
  listMessages,
  retryMessages,
  showMessage,
} from '../queues/messages.ts';
import { parseQueueSettings, parseResets } from '../queues/options.ts';

const ID_HELP = 'from "queue messages", or the id of a job';
const JOB_NAME = ['--name <name>', 'only the jobs of this name'] as const;

const onQueue = (name: string, summary: string, ...examples: string[]): Command =>
  subcommand(
    'queue',
    name,
    summary,
    examples.length === 0 ? ['work'] : examples.map((rest) => `work ${rest}`),
  ).argument('<queue>');

const onMessage = (name: string, summary: string): Command =>
  onQueue(name, summary, 'orders:0:12').argument('<id>', ID_HELP);

const withSettings = (self: Command): Command =>
  self.option('--set <name=value>', `a setting (repeatable): ${Object.keys(QUEUE_DEFAULTS).join(', ')}`, collect, []);

export function queueCommand(context: CommandContext): Command {
  const parent = new Command('queue').description('Create, inspect, pause and delete queues.');
  const add = <Arguments extends unknown[]>(self: Command, prepare: (...given: Arguments) => AdminWork): Command =>
    parent.addCommand(adminAction(context, self, prepare));
  const addOperation = <Arguments extends unknown[]>(
    self: Command,
    prepare: (...given: Arguments) => OperationWork,
  ): Command => parent.addCommand(operationAction(context, self, prepare));
  add(command('list', 'List the queues and share groups.', ['callboard queue list']), () => list);
  add(
    withSettings(
      onQueue(
        'create',
        'Create a queue, or add topics to one.',
        '--topic orders --set leaseMs=2min --set ordered=key',
        '--topic orders --set priorityMax=9',
      ),
    )
      .option('--topic <name>', 'a topic to consume (repeatable)', collect, [])
      .option('--from <position>', 'beginning, end, a time or an age (default: beginning)')
      .option('--new', 'refuse a name that exists'),
    create,
  );
  add(onQueue('describe', "Show a queue's messages, totals and settings."), describe);
  add(onQueue('counts', "Count a queue's messages by state."), countMessages);
  add(
    onQueue('messages', 'List the messages or jobs in one state.', '--state failed', '--state running --json')
      .addOption(new Option('--state <state>', 'the state to list').choices(MESSAGE_STATES).default('waiting'))
      .option(...JOB_NAME)
      .addOption(new Option('--order <order>', 'of finished messages (default: newest)').choices(['newest', 'oldest']))
      .option('--limit <number>', 'list a page of at most this many, up to 1000')
      .option('--cursor <cursor>', 'continue after the page that printed this cursor'),
    listMessages,
  );
  add(onMessage('show', 'Show a message or job with its attempts and errors.'), showMessage);
  addOperation(onMessage('cancel', 'Cancel an unfinished message or job.'), endMessageWork('cancel'));
  add(
    onQueue('retry', 'Make a delayed, retrying or failed message ready now.', 'orders:0:12', '--failed')
      .argument('[id]', ID_HELP)
      .option('--failed', 'retry all failed messages')
      .option(...JOB_NAME),
    retryMessages,
  );
  addOperation(
    onMessage('remove', 'Remove a message or job that is not running, without a record.').option(...FINAL),
    endMessageWork('remove'),
  );
  addOperation(
    onQueue('clean', 'Remove the messages or jobs in one state.', '--state failed --older-than 7d')
      .addOption(new Option('--state <state>', 'the state to remove').choices(REMOVABLE_STATES).makeOptionMandatory())
      .option('--older-than <duration>', 'only those that finished, or were added, at least this long ago')
      .option(...FINAL),
    cleanMessages,
  );
  addOperation(
    withSettings(
      onQueue('alter', 'Change settings.', '--set backoff=1s..10min', '--set backoff=1s,5s,1min --set deliveriesMax=4'),
    )
      .option(...IF_VERSION)
      .option('--reset <name>', 'give a setting the value that a new queue has (repeatable)', collect, []),
    (name: string, { set, reset }: { set: string[]; reset: string[] }) => {
      if (set.length + reset.length === 0) throw usage('nothing to change', 'Give --set name=value, or --reset name.');
      return alter(name, { ...parseResets(reset), ...parseQueueSettings(set) });
    },
  );
  add(onQueue('pause', 'Stop delivering messages.'), (name: string) => setPaused(name, true));
  add(onQueue('resume', 'Resume a paused queue.'), (name: string) => setPaused(name, false));
  addOperation(onQueue('purge', 'Drop all messages that are not leased.').option(...FINAL), purge);
  addOperation(
    onQueue('reset', 'Restart a queue at another position.', '--topic orders --to 2h')
      .requiredOption('--topic <name>', 'the topic in which to move')
      .requiredOption('--to <position>', POSITION_HELP)
      .option(...FINAL),
    reset,
  );
  add(
    onQueue('unpark', 'Retry the parked poison messages.').option('--dead-letter', 'dead-letter them instead'),
    unpark,
  );
  return addOperation(
    onQueue('delete', 'Delete a queue. Its topics remain.')
      .option(...IF_VERSION)
      .option(...FINAL),
    remove,
  );
}

const list: AdminWork = async (admin, limits) => {
  const queues = await admin.queues.list(limits);
  const rows = queues.map(({ name, ready, leased, delayed, scheduled = 0, parked, settings, topics, workerCount }) => ({
    queue: name,
    ready,
    leased,
    delayed: delayed + scheduled,
    parked,
    paused: settings.paused,
    topics: topics.join(),
    workers: workerCount ?? '-',
  }));
  return [queues, table(rows) || 'There are no queues yet.'];
};

function create(name: string, options: { topic: string[]; from?: string; set: string[]; new?: true }): AdminWork {
  const ifVersion = options.new && ABSENT;
  const from = options.from === undefined ? undefined : parsePosition(options.from, Date.now());
  const settings = parseQueueSettings(options.set);
  if (options.topic.length === 0) throw usage('--topic is required');
  if (typeof from === 'object' && 'offset' in from)
    throw usage('a queue cannot begin at an offset', 'Move it with "callboard queue reset", or give a time.');
  return async (admin, limits) => {
    await admin.queues.declare(name, { topics: options.topic, ...(from && { from }), settings, ifVersion, ...limits });
    const queue = await admin.queues.describe(name, limits);
    return [queue, `Queue ${name} consumes ${queue.topics.join(', ')}.`];
  };
}

const describe =
  (name: string): AdminWork =>
  async (admin, limits) => {
    const queue = await admin.queues.describe(name, limits);
    const dependents = await dependentsOf(admin, 'queue', name, limits);
    return [{ ...queue, ...dependents }, describeText(queue) + dependentsText(dependents)];
  };

function showAge(ms: number): string {
  const unit = ['d', 'h', 'min'].find((name) => ms >= 2 * (TIME_UNITS[name] as number)) ?? 's';
  return `${Math.max(0, Math.floor(ms / (TIME_UNITS[unit] as number)))}${unit}`;
}

function describeText({
  name,
  topics,
  totals,
  settings,
  partitions,
  parkedReason,
  workerCount: _,
  version: __,
  workers,
  oldestTimestamp,
  scheduled = 0,
  ...counts
}: QueueDescription): string {
  const line = (values: object): string =>
    Object.entries(values)
      .map(([label, value]) => `${value} ${label}`)
      .join(', ');
  const shown = Object.entries({ ...settings, backoff: showBackoff(settings.backoff) }).map(([setting, value]) => ({
    setting,
    value: showQuantity(setting, value),
  }));
  const head = `${name} on ${topics.join(', ')}: ${line({ ...counts, delayed: counts.delayed + scheduled })}\ntotal: ${line(totals)}`;
  const parked = parkedReason && `Dead letters or results are parked: ${parkedReason}`;
  const age = oldestTimestamp === undefined ? '' : `\noldest message: ${showAge(Date.now() - oldestTimestamp)} old`;
  const workerRows = workers?.map(({ clientId, protocol, user, address, leased }) => ({
    worker: clientId || '-',
    protocol,
    user,
    address,
    leased,
  }));
  const workerText = workerRows && (table(workerRows) || 'No worker is connected.');
  return [head + age, parked, workerText, table(partitions.map((row) => ({ ...row }))), table(shown)]
    .filter(Boolean)
    .join('\n\n');
}

const setPaused =
  (name: string, paused: boolean): AdminWork =>
  async (admin, limits) => [
    { name, settings: await admin.queues.alter(name, { paused }, limits) },
    `${paused ? 'Paused' : 'Resumed'} ${name}.`,
  ];

const alter =
  (name: string, change: QueueSettingsChange): OperationWork =>
  async (client, run) => {
    const settings = await client.admin().queues.alter(name, change, run);
    return { result: { name, settings }, done: `Changed ${name}.`, planned: `Would change ${name}.` };
  };

const purge =
  (name: string): OperationWork =>
  async (client, run) => {
    const purged = await client.admin().queues.purge(name, run);
    const what = `${counted(purged, 'message')} from ${name}.`;
    return { result: { name, purged }, done: `Purged ${what}`, planned: `Would purge ${what}` };
  };

function reset(name: string, { topic, to }: { topic: string; to: string }): OperationWork {
  const position = parsePosition(to, Date.now());
  return async (client, run) => {
    const changes = await client.admin().queues.reset(name, topic, position, run);
    const { partitions } = await client.admin().queues.describe(name, limitsOf(run));
    const json = partitions.map((row) => ({
      ...row,
      ...changes.find((change) => change.topic === row.topic && change.partition === row.partition),
    }));
    const done = table(partitions.map((row) => ({ ...row })));
    return { result: {}, json, done, planned: table(changes.map((row) => ({ ...row }))) };
  };
}

const unpark =
  (name: string, { deadLetter }: { deadLetter?: boolean }): AdminWork =>
  async (admin, limits) => {
    const unparked = await admin.queues.unpark(name, deadLetter ? 'dead-letter' : 'retry', limits);
    return [{ name, unparked }, `Unparked ${counted(unparked, 'message')} in ${name}.`];
  };

const remove =
  (name: string): OperationWork =>
  async (client, run) => ({
    result: { deleted: name },
    done: `Deleted ${name}.`,
    planned: `Would delete ${name}.`,
    impact: await client.admin().queues.delete(name, run),
  });
