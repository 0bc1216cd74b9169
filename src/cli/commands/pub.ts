/**
 * `callboard pub`: sends messages from arguments, a file or standard input. While the node is unreachable, each message
 * is retried until its timeout.
 */

import { createReadStream } from 'node:fs';
import { type Command, Option } from 'commander';
import { toError } from '../../client/errors.ts';
import type { Deduplication } from '../../client/message.ts';
import type { Producer, ProducerOptions } from '../../client/producer/producer.ts';
import { BATCH_BYTES_MAX } from '../../model/limits.ts';
import { AckedFile } from '../acked.ts';
import { withClient } from '../client.ts';
import { type CommandContext, collect, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { type InputOptions, lineParser } from '../input.ts';
import { type Line, linesOf } from '../lines.ts';
import { Progress } from '../output.ts';
import { parseCount, parseDelay, parseDuration } from '../parse.ts';
import { type Input, Publisher } from '../publisher.ts';
import { publishDelayed } from '../queues/delayed-publisher.ts';
import { type DueOptions, parseDue, withDueOptions } from '../queues/options.ts';
import { readLimitedStream, TooLargeError } from '../read-limited.ts';
import { Tally } from '../tally.ts';

interface PubOptions extends InputOptions, DueOptions {
  readonly file?: string;
  readonly raw?: boolean;
  readonly skipInvalid?: boolean;
  readonly repeat: string;
  readonly acks: NonNullable<ProducerOptions['acks']>;
  readonly acked?: string;
  readonly compression: NonNullable<ProducerOptions['compression']>;
  readonly timeout: string;
  readonly dedupId?: string;
  readonly dedupWindow?: string;
}

export function pubCommand(context: CommandContext): Command {
  const self = command('pub', 'Send messages from arguments, a file, or the lines of standard input.', [
    'callboard pub orders "hello"',
    'callboard pub orders --key customer-7 --header source=web \'{"total": 12}\'',
    'seq 100000 | callboard pub orders --compression zstd',
    'callboard pub prices --key-separator , < prices.txt',
    'callboard sub orders --exit-at-end --json | callboard pub copy --input json',
    'callboard pub orders "remind me" --delay 10s',
    'callboard pub backups --file picture.jpg',
    'tail -f app.log | callboard pub logs --acked stored.tsv',
  ])
    .argument('<topic>')
    .argument('[messages...]', 'one message per argument (default: one per line of standard input)')
    .option('-k, --key <text>', 'message key; messages with the same key stay in order in one partition')
    .option('-K, --key-separator <text>', 'split each line into key and value at the first separator (\\t for a tab)')
    .option('-H, --header <name=value>', 'add a header to every message (repeatable)', collect, [])
    .option('-f, --file <path>', 'send the file as one message, or line by line with --input or --key-separator')
    .addOption(choice('-i, --input <format>', 'line format; json reads the output of "sub --json"', ['lines', 'json']))
    .option('--raw', 'keep carriage returns and byte order marks; only a line feed ends a line')
    .option('--skip-invalid', 'report and skip lines that are too long or malformed, instead of stopping')
    .option('--repeat <times>', 'number of times to send each message', '1')
    .option('-p, --partition <number>', 'send to this partition regardless of the key')
    .option('--repartition', 'with --input json, partition by key instead of keeping partition numbers')
    .addOption(choice('--acks <level>', 'acknowledgement to wait for', ['all', 'leader', 'none']).default('all'))
    .option('--acked <file>', 'write the partition, offset and value of each acknowledged message, tab-separated')
    .addOption(
      choice('-z, --compression <codec>', 'batch compression', ['none', 'gzip', 'snappy', 'lz4', 'zstd']).default(
        'none',
      ),
    )
    .option('--dedup-id <id>', 'drop the message if the topic has recently accepted one with this id')
    .option(
      '--dedup-window <duration>',
      'how long an id counts (default: 5min); without --dedup-id, the id is the message-id header',
    )
    .option('--timeout <duration>', 'how long to retry each message, including while the node is unreachable', '120s');
  return withDueOptions(self).action((topic: string, messages: string[]) => publish(context, self, topic, messages));
}

function choice(flags: string, description: string, choices: readonly string[]): Option {
  return new Option(flags, description).choices(choices);
}

async function publish(context: CommandContext, invoked: Command, topic: string, messages: string[]): Promise<void> {
  const options = invoked.opts<PubOptions>();
  const { console } = context;
  const { json } = globalsOf(invoked, context);
  const { acks, acked, compression, skipInvalid = false, raw = false } = options;
  const timeoutMs = parseDuration(options.timeout);
  const parse = lineParser(topic, options);
  const repeat = parseCount(options.repeat, 1, 'repeat count');
  const deduplication = deduplicationOf(options, messages);
  const due = parseDue(options) ?? (deduplication === undefined ? null : { delayMs: 0 });
  if (due !== null && (acked !== undefined || acks !== 'all' || compression !== 'none' || skipInvalid))
    throw usage('--acked, --acks, --compression and --skip-invalid cannot be used with --delay, --at or deduplication');
  const input = await openInput(context, messages, options);
  const unit = Array.isArray(input) ? 'message' : 'line';
  if (acked !== undefined && acks === 'none') throw usage('--acked cannot be used with --acks none');
  const isTyped = console.input.isTTY && messages.length === 0 && options.file === undefined;
  if (isTyped) console.errors.write('Each line is sent as a message. Press Ctrl-D to finish.\n');

  if (due !== null)
    return withClient(invoked, context, timeoutMs, (client) =>
      publishDelayed(context, client, input, { topic, parse, repeat, unit, due, deduplication, json }),
    );
  const tally = new Tally(acked === undefined ? null : new AckedFile(acked), acks);
  const stopReason = await withClient(invoked, context, timeoutMs, async (client) => {
    const producer = client.producer({ acks, compression, deliveryTimeoutMs: timeoutMs, onError: tally.lost });
    // A progress line would overwrite the text that the user is typing.
    const progress = isTyped ? null : new Progress(console.errors, () => tally.progress());
    try {
      const publisher = new Publisher(context, producer, tally, { topic, parse, repeat, skipInvalid, raw, unit });
      const reason = await publisher.run(input);
      await closeProducer(producer, context.signal);
      return reason;
    } finally {
      progress?.end();
      tally.close();
    }
  });
  print(context, json, { topic, ...tally.summary() }, () => tally.text(topic));
  if (context.interrupted.aborted) throw new CommandError(EXIT.interrupted, 'interrupted');
  tally.check();
  if (stopReason !== null) throw stopReason;
}

function deduplicationOf(options: PubOptions, messages: readonly string[]): Deduplication | undefined {
  const { dedupId: id, dedupWindow, file, input, keySeparator } = options;
  const isSingle = messages.length === 1 || (file !== undefined && input === undefined && keySeparator === undefined);
  if (id !== undefined && !isSingle)
    throw usage('--dedup-id needs a single message', 'For several, use --dedup-window and their message-id headers.');
  if (id === undefined && dedupWindow === undefined) return undefined;
  return { id, windowMs: dedupWindow === undefined ? undefined : parseDelay(dedupWindow) };
}

async function openInput(
  { console, signal }: CommandContext,
  messages: readonly string[],
  { file, raw = false, input, keySeparator }: PubOptions,
): Promise<Input> {
  if (file !== undefined && messages.length > 0) throw usage('--file cannot be used with message arguments');
  if (messages.length > 0) return [messages.map((message) => Buffer.from(message))];
  if (file === undefined) return linesOf(console.input, signal, raw);
  if (input !== undefined || keySeparator !== undefined) return fileLines(file, signal, raw);
  try {
    return [[await readLimitedStream(createReadStream(file, { signal }), BATCH_BYTES_MAX)]];
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof TooLargeError) throw usage(`no topic can take ${file} as one message: ${error.message}`);
    throw unreadable(file, error);
  }
}

async function* fileLines(path: string, signal: AbortSignal, raw: boolean): AsyncGenerator<readonly Line[]> {
  try {
    yield* linesOf(createReadStream(path), signal, raw);
  } catch (error) {
    throw unreadable(path, error);
  }
}

const unreadable = (path: string, error: unknown): CommandError =>
  usage(`${path} cannot be read: ${toError(error).message}`);

/** After an interrupt, in-flight messages get this long instead of their full timeout. */
export const INTERRUPT_GRACE_MS = 3_000;

async function closeProducer(producer: Producer, signal: AbortSignal): Promise<void> {
  const deadline = new AbortController();
  const startGrace = (): void => void setTimeout(() => deadline.abort(), INTERRUPT_GRACE_MS).unref();
  if (signal.aborted) startGrace();
  else signal.addEventListener('abort', startGrace, { once: true });
  try {
    await producer.close({ signal: deadline.signal });
  } catch (error) {
    // Messages abandoned at the deadline were already counted as failed.
    if (!deadline.signal.aborted) throw error;
  }
}
