/** `callboard sub`: prints messages from one or more topics, from a given position or as a member of a consumer group. */
import { type Command, Option } from 'commander';
import { toError } from '../../client/errors.ts';
import { compileFilter, tagFilter } from '../../filter/filter.ts';
import { withClient } from '../client.ts';
import { type CommandContext, collect, command, globalsOf } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { compileFormat, FORMAT_HELP } from '../format.ts';
import { parseCount, parseDuration } from '../parse.ts';
import { POSITION_RULES, parseStartPosition, type StartPosition, showResolvedTime } from '../position.ts';
import { messageJson, messageLine, TIME_FORMATS } from '../record.ts';
import { Subscriber, type SubscriberOptions } from '../subscriber.ts';

interface SubOptions {
  readonly from?: string;
  readonly group?: string;
  readonly queue?: string;
  readonly count?: string;
  readonly filter?: string;
  readonly tag: readonly string[];
  readonly partition: readonly string[];
  readonly exitAtEnd?: boolean;
  readonly regex?: boolean;
  readonly wait?: boolean;
  readonly format?: string;
  readonly time?: keyof typeof TIME_FORMATS;
  readonly timeout: string;
}

export function subCommand(context: CommandContext): Command {
  return command('sub', 'Print messages as tab-separated partition, offset, timestamp, key and value.', [
    'callboard sub orders',
    'callboard sub orders --from beginning --count 10',
    'callboard sub orders --from 15min --json',
    'callboard sub orders --from -5 --exit-at-end',
    'callboard sub orders --partition 3 --from 1200',
    "callboard sub orders 'audit.*' --format '%t %k=%s\\n'",
    'callboard sub orders --group billing --from beginning',
    'callboard sub orders --queue work',
    `callboard sub orders --filter "region = 'eu' AND total > 100"`,
  ])
    .argument('<topics...>', 'topic names, or patterns with * and ?; several topics add a leading topic column')
    .option('-o, --from <position>', "where to start (default: end); a group's committed offsets take precedence")
    .option('-e, --exit-at-end', 'exit after the messages that exist now; --from then defaults to beginning')
    .option('-n, --count <number>', 'exit after this many messages')
    .option('-g, --group <name>', 'join this consumer group and commit the printed messages')
    .option('-q, --queue <name>', 'work on this queue and ack the printed messages; --from defaults to beginning')
    .option('-p, --partition <number>', 'read only this partition (repeatable)', collect, [])
    .option(
      '--filter <condition>',
      'let the node send only messages that meet this SQL92 condition on headers and $.fields',
    )
    .option('--tag <tag>', 'let the node send only messages with this tag header (repeatable)', collect, [])
    .option('-r, --regex', 'treat the topics as regular expressions that match whole names')
    .option('-w, --wait', 'wait for topics that do not exist yet (the default on a terminal or with --group)')
    .option('-f, --format <template>', 'print each message with this template')
    .addOption(
      new Option('--time <style>', 'timestamp style; iso on a terminal, otherwise ms').choices(
        Object.keys(TIME_FORMATS),
      ),
    )
    .option('--timeout <duration>', 'how long to wait for the initial connection', '5s')
    .addHelpText(
      'after',
      `${POSITION_RULES}\n  -5                  the last 5 messages of each partition\n${FORMAT_HELP}`,
    )
    .action((topics: string[], _options: unknown, invoked: Command) => subscribe(context, invoked, topics));
}

async function subscribe(context: CommandContext, invoked: Command, names: readonly string[]): Promise<void> {
  const options = invoked.opts<SubOptions>();
  const { exitAtEnd = false } = options;
  const isTerminal = context.console.output.isTTY === true;
  const from = parseStartPosition(
    options.from ?? (exitAtEnd || options.queue !== undefined ? 'beginning' : 'end'),
    Date.now(),
  );
  const run = readMode(options, from);
  const topics = parseTopics(names, options.regex === true);
  const showTopic = topics instanceof RegExp || topics.length > 1;
  const settings: SubscriberOptions = {
    topics,
    exitAtEnd,
    filter: parseFilter(options),
    partitions: [...new Set(options.partition.map((text) => parseCount(text, 0, 'partition')))],
    count: options.count === undefined ? Number.POSITIVE_INFINITY : parseCount(options.count, 1, 'count'),
    wait: options.wait ?? (!exitAtEnd && (isTerminal || options.group !== undefined)),
    format: globalsOf(invoked, context).json ? jsonFormat(options) : textFormat(options, showTopic, isTerminal),
  };
  const timeoutMs = parseDuration(options.timeout);
  showResolvedTime(context.console, from);
  try {
    await withClient(invoked, context, timeoutMs, (client) => run(new Subscriber(context, client, settings)));
  } catch (error) {
    // Ctrl-C and a closed pipe are the normal ways to end this command.
    if (!context.signal.aborted) throw error;
  }
  if ((options.count !== undefined || exitAtEnd) && context.interrupted.aborted) context.setExitCode(EXIT.interrupted);
}

/** Chooses between reading with and without a group, and rejects the options that a group cannot honour. */
function readMode(
  { group, queue, partition }: SubOptions,
  from: StartPosition,
): (subscriber: Subscriber) => Promise<void> {
  if (queue !== undefined) {
    if (group !== undefined || partition.length > 0) throw usage('--group and --partition cannot be used with --queue');
    if (typeof from === 'object' && !('timestamp' in from))
      throw usage('a queue cannot begin at an offset', 'Move it with "callboard queue reset", or give a time.');
    return (subscriber) => subscriber.work(queue, from);
  }
  if (group === undefined) return (subscriber) => subscriber.read(from);
  if (partition.length > 0) throw usage('--partition cannot be used with --group', 'The group assigns the partitions.');
  if (typeof from === 'object' && !('timestamp' in from))
    throw usage('a group cannot begin at an offset', 'Move it with "callboard group reset", or give a time.');
  return (subscriber) => subscriber.consume(group, from);
}

/** Returns the distinct names, or a single pattern if any argument is a glob or a regular expression. */
function parseTopics(given: readonly string[], isRegex: boolean): SubscriberOptions['topics'] {
  const names = isRegex ? given : given.flatMap((text) => text.split(','));
  if (!isRegex && !names.some((name) => /[*?]/.test(name))) return [...new Set(names)];
  const fromGlob = (glob: string): string =>
    glob
      .replace(/[^\w*?-]/g, '\\$&')
      .replace(/\*+/g, '.*')
      .replaceAll('?', '.');
  try {
    return new RegExp(`^(?:${(isRegex ? names : names.map(fromGlob)).join('|')})$`);
  } catch (error) {
    throw usage(toError(error).message, 'Without --regex, * matches any text and ? matches one character.');
  }
}

function parseFilter({ filter = '', tag }: SubOptions): string | undefined {
  const compiled = compileFilter(filter);
  if (!compiled.ok)
    throw usage(
      compiled.fault.message,
      `Give a condition such as "region IN ('eu', 'us') AND total > 100", or use --tag. See docs/reference/filters.md#expressions.`,
    );
  const tags = tagFilter(tag.join('||'));
  return filter && tags ? `${tags} AND (${filter})` : filter || tags || undefined;
}

function jsonFormat({ format, time = 'ms' }: SubOptions): SubscriberOptions['format'] {
  if (format !== undefined || time !== 'ms') throw usage('--format and --time cannot be used with --json');
  return messageJson;
}

function textFormat(options: SubOptions, showTopic: boolean, isTerminal: boolean): SubscriberOptions['format'] {
  const time = TIME_FORMATS[options.time ?? (isTerminal ? 'iso' : 'ms')];
  if (options.format !== undefined) return compileFormat(options.format, time, isTerminal);
  return (message) => (showTopic ? `${message.topic}\t` : '') + messageLine(message, time);
}
