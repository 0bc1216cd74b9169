/** `callboard dlq`: lists, shows, redrives and deletes the dead letters of a queue or consumer group. */

import { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import type { Admin, DeadLetter, DeadLetterSelection } from '../../client/index.ts';
import { ROCKETMQ_DEAD_LETTER_PREFIX } from '../../model/queues/named-queue.ts';
import type { RequestLimits } from '../client.ts';
import { type CommandContext, subcommand } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { FINAL } from '../impact.ts';
import { type OperationWork, operationAction } from '../operation-action.ts';
import { counted, table } from '../output.ts';
import { parseCount, parseLimit } from '../parse.ts';
import { type AdminWork, adminAction, atLeast, cell } from '../queues/admin-action.ts';
import { isoTime, messageJson, plain } from '../record.ts';

interface SelectOptions {
  readonly all?: boolean;
  readonly search?: string;
  readonly cause?: string;
}

const SEARCH = ['--search <text>', 'only those with this text in the key, value or error'] as const;
const CAUSE = ['--cause <text>', 'only those of this cause, from "dlq causes"'] as const;

const RESOLUTIONS = { redrive: { key: 'redriven', past: 'Redrove' }, delete: { key: 'deleted', past: 'Deleted' } };

const onQueue = (name: string, summary: string, examples: string[]): Command =>
  subcommand('dlq', name, summary, examples).argument('<name>', 'a queue or consumer group');

const withSelection = (self: Command): Command =>
  self
    .argument('[ids...]', 'ids from "dlq list", or those of jobs')
    .option('--all', 'select every dead letter')
    .option(...SEARCH)
    .option(...CAUSE);

export function dlqCommand(context: CommandContext): Command {
  const listCommand = onQueue('list', 'List dead letters.', ['work', 'work --search timeout --json'])
    .option(...SEARCH)
    .option(...CAUSE)
    .option('--limit <number>', 'list at most this many');
  const causesCommand = onQueue('causes', 'Count dead letters by their error.', ['work']);
  const showCommand = onQueue('show', 'Show a dead letter with its history.', ['work 0:12']).argument('<id>');
  const redriveCommand = withSelection(
    onQueue('redrive', 'Deliver dead letters again.', ['work 0:12 0:13', 'work --all --rate 100']),
  )
    .option('--to <topic>', 'move them to this topic instead of NAME.retry, which only native consumers read')
    .option('--rate <number>', 'messages per second');
  const deleteCommand = withSelection(onQueue('delete', 'Discard dead letters.', ['work 0:12', 'work --all'])).option(
    ...FINAL,
  );
  return new Command('dlq')
    .description('Inspect, redrive and delete dead letters.')
    .addCommand(adminAction(context, listCommand, list))
    .addCommand(adminAction(context, causesCommand, causes))
    .addCommand(adminAction(context, showCommand, show))
    .addCommand(operationAction(context, redriveCommand, resolve('redrive')))
    .addCommand(operationAction(context, deleteCommand, resolve('delete')));
}

const toJson = (letter: DeadLetter): object => ({ ...letter, message: JSON.parse(messageJson(letter.message)) });

/** RocketMQ's dead letters are ordinary records of another topic, which may be absent or not readable for this user. */
async function noneFound(admin: Admin, name: string, limits: RequestLimits): Promise<string> {
  const topic = ROCKETMQ_DEAD_LETTER_PREFIX + name;
  const described = await admin.describeTopic(topic, limits).catch(() => undefined);
  return described?.partitions.some((part) => 'end' in part && part.end > part.begin)
    ? `RocketMQ's dead letters of ${name} are in the topic ${topic}. Read them with "callboard sub ${topic} --from beginning --exit-at-end".`
    : 'No dead letters found.';
}

function list(name: string, { search, cause, ...options }: SelectOptions & { limit?: string }): AdminWork {
  const limit = parseLimit(options.limit);
  return async (admin, limits) => {
    const letters = await admin.deadLetters.list(name, { search, cause, limit, ...limits });
    const rows = letters.map(({ id, origin, reason, deliveries, error, message }) => ({
      id,
      origin: cell(origin.offset < 0 ? origin.topic || '-' : `${origin.topic}/${origin.partition}@${origin.offset}`),
      reason: cell(reason),
      deliveries,
      error: cell(error),
      key: cell(message.key),
      value: cell(message.value),
    }));
    const more = rows.length === limit ? `Showing the first ${limit}; raise --limit for more.` : '';
    return [letters.map(toJson), table(rows) || (await noneFound(admin, name, limits)), more];
  };
}

const causes =
  (name: string): AdminWork =>
  async (admin, limits) => {
    const found = await admin.deadLetters.causes(name, limits);
    const rows = found.causes.map(({ count, lastAt, cause }) => ({
      count,
      last: isoTime(lastAt),
      cause: printable(cause),
    }));
    const others = rows.reduce((left, { count }) => left - count, found.count);
    const lines = [
      table(rows) || (await noneFound(admin, name, limits)),
      ...(others > 0 ? [`Rarer causes have ${counted(others, 'dead letter')}.`] : []),
      ...(found.countMax > found.count ? [`These are the first ${found.count} of up to ${found.countMax}.`] : []),
    ];
    return [found, lines.join('\n')];
  };

const show =
  (name: string, id: string): AdminWork =>
  async (admin, limits) => {
    const [letter] = await admin.deadLetters.list(name, { ids: [id], ...limits });
    if (letter === undefined) throw new CommandError(EXIT.refused, `${name} has no dead letter ${id}`);
    const { timestamp, key, value, headers } = letter.message;
    const lines = headers.map((header) => `${cell(header.key)}: ${plain(header.value)}`);
    return [
      toJson(letter),
      [`id: ${id}`, `time: ${isoTime(timestamp)}`, `key: ${plain(key)}`, ...lines, '', plain(value)].join('\n'),
    ];
  };

function select(ids: readonly string[], { all = false, search, cause }: SelectOptions): DeadLetterSelection {
  if (ids.length === 0 && !all && !search && !cause)
    throw usage('no dead letters are selected', 'Give ids, --search, --cause or --all.');
  if (ids.length > 0 && all) throw usage('--all cannot be used with ids');
  return { ids: ids.length > 0 ? [...new Set(ids)] : undefined, search, cause };
}

/** Redrives or deletes the selected dead letters, and fails afterwards if an id has matched none. */
function resolve(verb: keyof typeof RESOLUTIONS) {
  return (name: string, ids: string[], options: SelectOptions & { to?: string; rate?: string }): OperationWork => {
    const selection = select(ids, options);
    const messagesPerSecond = options.rate === undefined ? undefined : parseCount(options.rate, 1, 'rate');
    return async (client, run, impact) => {
      const given = { ...selection, to: options.to, messagesPerSecond, ...run };
      const count = await client.admin().deadLetters[verb](name, given);
      const { key, past } = RESOLUTIONS[verb];
      const what = `${atLeast(impact())}${counted(count, 'dead letter')}.`;
      const [done, planned] = [`${past} ${what}`, `Would ${verb} ${what}`];
      const unmatched = (selection.ids?.length ?? 0) - count;
      if (unmatched <= 0) return { result: { [key]: count }, done, planned };
      const message = `${counted(unmatched, 'id')} matched no dead letter`;
      throw new CommandError(EXIT.refused, message, run.dryRun ? planned : done);
    };
  };
}
