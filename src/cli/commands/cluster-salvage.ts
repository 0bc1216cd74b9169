/** `callboard cluster salvage`: publishes the committed records again that a replica has set aside. */
import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from 'commander';
import type { Client } from '../../client/client.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import { decompress } from '../../compression/compression.ts';
import { isSetAsideName, SET_ASIDE_FOLDER } from '../../log/format/set-aside.ts';
import { MIB } from '../../model/limits.ts';
import { openRecords } from '../../model/record.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { diskFolder, type LogFile } from '../log/files.ts';
import { recordsIn, type SetAsideContents, scanSetAside } from '../log/set-aside-file.ts';
import { table } from '../output.ts';

/** A file with this ending no longer counts as set aside. */
const DONE_SUFFIX = '.salvaged';
const RECORDS_BYTES_MAX = 128 * MIB;
const MESSAGES_PER_SEND = 5_000;
const BYTES_PER_SEND = 4 * MIB;

interface Flags {
  readonly data: string;
  readonly topic?: string;
  readonly into?: string;
  readonly yes?: boolean;
}

type Found = SetAsideContents & { readonly file: string };

export function salvageCommand(context: CommandContext): Command {
  const self = command('salvage', 'List the committed records that a node has set aside, and publish them again.', [
    'callboard cluster salvage --data ./data',
    'callboard cluster salvage --data ./data --topic orders --into orders-lost --yes',
  ])
    .requiredOption('--data <folder>', "the node's data folder; the node may be running")
    .option('--topic <name>', 'only the records of this topic')
    .option('--into <topic>', 'publish to this topic instead of the original partition')
    .option('--yes', 'publish; without this, only list');
  return withTimeout(self).action(async (flags: Flags, invoked: Command) => {
    const { data, topic, yes: applied = false } = flags;
    if (!existsSync(join(data, 'node.json'))) throw usage(`${data} is not a data folder: it has no node.json`);
    const folder = join(data, SET_ASIDE_FOLDER);
    const found = (await scanFolder(folder)).filter((one) => topic === undefined || one.topic === topic);
    if (applied && found.length > 0)
      await withTimedClient(invoked, context, async (client, { signal, timeoutMs }) => {
        for (const one of found) {
          const limit = (): AbortSignal => AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]);
          if (one.topic !== '') await using(folder, one.file, (file) => publish(client, file, one, flags, limit));
          await rename(join(folder, one.file), join(folder, one.file + DONE_SUFFIX));
        }
      });
    const files = found.map(({ committed, ...rest }) => ({ ...rest, records: recordsIn(committed) }));
    print(context, globalsOf(invoked, context).json, { files, applied }, () => describe(found, applied));
    if (found.some(({ damagedAt }) => damagedAt !== null)) context.setExitCode(EXIT.damaged);
  });
}

async function using<T>(folder: string, name: string, work: (file: LogFile) => Promise<T>): Promise<T> {
  const file = await diskFolder(folder).open(name);
  try {
    return await work(file);
  } finally {
    await file.close();
  }
}

async function scanFolder(folder: string): Promise<Found[]> {
  const found: Found[] = [];
  for (const file of existsSync(folder) ? (await readdir(folder)).filter(isSetAsideName) : []) {
    const contents = await using(folder, file, scanSetAside);
    if (typeof contents === 'string')
      throw new CommandError(EXIT.damaged, `${join(folder, file)} is unreadable: ${contents}`, 'Move it away.');
    found.push({ ...contents, file });
  }
  return found.sort((one, other) => one.at - other.at);
}

async function publish(
  client: Client,
  file: LogFile,
  found: Found,
  { into }: Flags,
  limit: () => AbortSignal,
): Promise<void> {
  const destination = into === undefined ? { topic: found.topic, partition: found.partition } : { topic: into };
  await using producer = client.producer();
  let messages: OutgoingMessage[] = [];
  let bytes = 0;
  for (const place of found.committed) {
    for (const message of messagesIn(await file.range(place.at, place.end), found))
      messages.push({ ...message, ...destination });
    bytes += place.end - place.at;
    if (messages.length < MESSAGES_PER_SEND && bytes < BYTES_PER_SEND && place !== found.committed.at(-1)) continue;
    await producer.sendBatch(messages, { signal: limit() });
    [messages, bytes] = [[], 0];
  }
}

/** The copies get new timestamps, or retention might delete them at once. */
function* messagesIn(batch: Uint8Array, { file, topic, partition }: Found): Generator<Omit<OutgoingMessage, 'topic'>> {
  const opened = openRecords(batch, decompress, RECORDS_BYTES_MAX);
  if (!opened.ok) throw new CommandError(EXIT.damaged, `${file}: ${opened.fault.message}`);
  for (const records = opened.value; records.next(); ) {
    const { key, value, offset, timestamp } = records;
    const origin = ['restored-from', `${topic}/${partition}/${offset}@${timestamp}`] as const;
    yield { key, value, headers: [...records.headers.map((header) => [header.key, header.value] as const), origin] };
  }
  if (opened.value.damaged) throw new CommandError(EXIT.damaged, `${file}: a batch does not match its header`);
}

function describe(found: readonly Found[], applied: boolean): string {
  if (found.length === 0) return 'No records are set aside.';
  const rows = found.map(({ file, topic, partition, from, to, committed, at }) => ({
    file,
    topic: topic || '-',
    partition,
    offsets: `${from} to ${to - 1}`,
    records: recordsIn(committed),
    'set aside': new Date(at).toJSON(),
  }));
  const notes = found.flatMap(({ file, topic, undecided, damagedAt }) => [
    ...(topic === '' ? [`${file} holds coordinator state, such as consumer offsets, which is not published.`] : []),
    ...(undecided > 0 ? [`${file} has ${undecided} more records of open transactions, which are not published.`] : []),
    ...(damagedAt === null ? [] : [`${file} is damaged from byte ${damagedAt}; the rest is not published.`]),
  ]);
  const outcome = applied
    ? `Published. The files are kept as *${DONE_SUFFIX}, and may be deleted.`
    : 'Nothing was changed. Add --yes to publish these records again, or delete the files to give them up.';
  return [table(rows), '', ...notes, outcome].join('\n');
}
