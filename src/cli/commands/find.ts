/** `callboard find`: prints the messages of a topic that have a key, a message id or a time. */

import type { Command } from 'commander';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, collect, command, globalsOf } from '../command.ts';
import { usage } from '../exit.ts';
import { Lines } from '../output.ts';
import { parseCount } from '../parse.ts';
import { parseInstant } from '../position.ts';
import { messageJson, messageLine, TIME_FORMATS } from '../record.ts';

interface FindFlags {
  readonly key?: string;
  readonly id?: string;
  readonly since?: string;
  readonly until?: string;
  readonly partition: readonly string[];
  readonly count?: string;
}

export function findCommand(context: CommandContext): Command {
  return withTimeout(
    command('find', 'Look up messages by key, message id or time, and print them like sub.', [
      'callboard find orders --key A-17',
      'callboard find orders --id 7f3a91 --json',
      'callboard find orders --since 2h --until 1h',
    ]),
  )
    .argument('<topic>', 'it is scanned unless it has the setting keyIndex=true')
    .option('-k, --key <key>', 'the record key, or a word of the keys header')
    .option('--id <id>', 'the message-id header')
    .option('--since <time>', 'earliest timestamp: a time such as 2026-11-21T08:00Z, or an age such as 15min')
    .option('--until <time>', 'latest timestamp')
    .option('-p, --partition <number>', 'search only this partition (repeatable)', collect, [])
    .option('-n, --count <number>', 'exit after this many messages')
    .action((topic: string, flags: FindFlags, invoked: Command) => find(context, invoked, topic, flags));
}

async function find(context: CommandContext, invoked: Command, topic: string, flags: FindFlags): Promise<void> {
  const [since, until] = [flags.since, flags.until].map((text) => parseInstant(text, Date.now()));
  const query = { key: flags.key, messageId: flags.id, since, until };
  if (Object.values(query).every((value) => value === undefined))
    throw usage('no condition is given', 'Give --key, --id, --since or --until.');
  const partitions =
    flags.partition.length === 0 ? undefined : flags.partition.map((text) => parseCount(text, 0, 'partition'));
  const limit = flags.count === undefined ? undefined : parseCount(flags.count, 1, 'count');
  const { json } = globalsOf(invoked, context);
  const { output, errors } = context.console;
  const lines = new Lines(output);
  let count = 0;
  await withTimedClient(invoked, context, async (client, limits) => {
    for await (const message of client.find({ topic, ...query, partitions, limit, ...limits })) {
      count++;
      await lines.add(json ? messageJson(message) : messageLine(message, TIME_FORMATS[output.isTTY ? 'iso' : 'ms']));
    }
  }).finally(() => lines.end());
  if (count === 0 && !json) errors.write('No message matches.\n');
}
