/** `callboard cluster salvage`: publishes the committed records again that a replica has set aside. */
import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { type Command, Option } from 'commander';
import type { Client } from '../../client/client.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import { isSetAsideName, SET_ASIDE_FOLDER } from '../../core/log/format/set-aside.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { type RequestLimits, TIMEOUT_MS_DEFAULT, withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import type { FolderMetadata } from '../dependencies.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { setAsideMissing } from '../log/compare.ts';
import { diskFolder, FolderReader, type LogFile } from '../log/files.ts';
import { openBatch, recordsIn, SALVAGED_SUFFIX, type SetAsideContents, scanSetAside } from '../log/set-aside-file.ts';
import { table } from '../output.ts';

const MESSAGES_PER_SEND = 5_000;
const BYTES_PER_SEND = 4 * MIB;

interface Flags {
  readonly data: string;
  readonly compare?: boolean;
  readonly topic?: string;
  readonly into?: string;
  readonly yes?: boolean;
  readonly dryRun?: boolean;
}

type Found = SetAsideContents & { readonly file: string };

export function salvageCommand(context: CommandContext): Command {
  const self = command('salvage', 'List the committed records that a node has set aside, and publish them again.', [
    'callboard cluster salvage --data ./data',
    'callboard cluster salvage --data ./old --compare',
    'callboard cluster salvage --data ./data --topic orders --into orders-lost --yes',
  ])
    .requiredOption('--data <folder>', "the node's data folder; the node may be running")
    .option('--compare', 'first set aside all the records of this stopped node that the cluster lacks')
    .option('--topic <name>', 'only the records of this topic')
    .option('--into <topic>', 'publish to this topic instead of the original partition')
    .option('--yes', 'publish; without this, only list')
    .addOption(new Option('--dry-run', 'only list, even with --yes').conflicts('compare'));
  return withTimeout(self).action(async (flags: Flags, invoked: Command) => {
    const { data, topic } = flags;
    const applied = flags.yes === true && !flags.dryRun;
    if (!existsSync(join(data, 'node.json'))) throw usage(`${data} is not a data folder: it has no node.json`);
    const corrupt = flags.compare ? await compare(flags, invoked, context) : 0;
    const all = await scanFolder(join(data, SET_ASIDE_FOLDER));
    const found = all.filter((one) => topic === undefined || one.topic === topic);
    if (applied && found.length > 0) await publishAll(found, flags, invoked, context);
    const files = found.map(({ committed, ...rest }) => ({ ...rest, records: recordsIn(committed) }));
    printResult(context, invoked, { files, applied }, () =>
      found.length > 0 ? describe(found, applied) : whyNothing(all, flags),
    );
    if (corrupt > 0) context.console.errors.write(`Corrupt batches that could not be set aside: ${corrupt}.\n`);
    if (corrupt > 0 || found.some(({ damagedAt }) => damagedAt !== null)) context.setExitCode(EXIT.damaged);
  });
}

/** Returns the number of corrupt batches. */
async function compare({ data, topic }: Flags, invoked: Command, context: CommandContext): Promise<number> {
  if ((await context.dependencies.holderOf(data)) !== 'dead')
    throw new CommandError(EXIT.refused, `a node is running on ${data}`, 'Stop it before --compare.');
  const metadata = await context.dependencies.readFolderMetadata(data);
  if (metadata === null) throw usage(`${data} has no readable metadata log, so its topics are unknown`);
  const topics = metadata.topics.filter(({ name }) => topic === undefined || name === topic);
  if (topic !== undefined && topics.length === 0) throw usage(`${data} has no topic ${topic}`);
  return withTimedClient(invoked, context, async (client, limits) => {
    await checkCluster(metadata, client, limits);
    return setAsideMissing(data, topics, client, limits);
  });
}

async function checkCluster(metadata: FolderMetadata | null, client: Client, limits: RequestLimits): Promise<void> {
  const { cluster } = await client.admin().describeCluster(limits);
  if (metadata !== null && metadata.cluster !== cluster)
    throw new CommandError(
      EXIT.refused,
      `the folder belongs to cluster ${metadata.cluster}, but the server to cluster ${cluster}`,
      'Check --server. With --into, records that are set aside may go to another cluster.',
    );
}

function publishAll(found: readonly Found[], flags: Flags, invoked: Command, context: CommandContext): Promise<void> {
  const folder = join(flags.data, SET_ASIDE_FOLDER);
  return withTimedClient(invoked, context, async (client, limits) => {
    if (flags.into === undefined) {
      await checkCluster(await context.dependencies.readFolderMetadata(flags.data), client, limits);
      checkTopics(found, await client.admin().listTopics(limits));
    }
    const limit = (): AbortSignal =>
      AbortSignal.any([limits.signal, AbortSignal.timeout(limits.timeoutMs ?? TIMEOUT_MS_DEFAULT)]);
    for (const one of found) {
      if (one.topic !== '')
        await new FolderReader(diskFolder(folder)).using(one.file, (file) => publish(client, file, one, flags, limit));
      await rename(join(folder, one.file), join(folder, one.file + SALVAGED_SUFFIX));
    }
  });
}

/** Runs before anything is published. */
function checkTopics(found: readonly Found[], topics: readonly Topic[]): void {
  for (const { topic: name, partition } of found) {
    const topic = topics.find((one) => one.name === name);
    const elsewhere = `publish its records elsewhere with --topic ${name} --into TOPIC`;
    if (name !== '' && partition >= (topic?.partitions.length ?? 0))
      throw new CommandError(
        EXIT.refused,
        `the cluster has no partition ${partition} of ${name}`,
        `Create it, or ${elsewhere}.`,
      );
    if (topic?.settings.cleanup.includes('compact'))
      throw new CommandError(
        EXIT.refused,
        `${name} is compacted, so the old records would replace newer values`,
        `To accept that, give --topic ${name} --into ${name}. Otherwise ${elsewhere}.`,
      );
  }
}

function whyNothing(all: readonly Found[], { topic, compare }: Flags): string {
  const others = [...new Set(all.map((one) => one.topic).filter(Boolean))];
  if (others.length > 0) return `No records of ${topic} are set aside, only of ${others.join(', ')}.`;
  return `No records are set aside.${compare ? '' : ' For the folder of a node that has exited, add --compare.'}`;
}

async function scanFolder(folder: string): Promise<Found[]> {
  const found: Found[] = [];
  for (const file of existsSync(folder) ? (await readdir(folder)).filter(isSetAsideName) : []) {
    const contents = await new FolderReader(diskFolder(folder)).using(file, scanSetAside);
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
  const destination =
    (into ?? found.topic) === found.topic
      ? { topic: found.topic, partition: found.partition }
      : { topic: into as string };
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
  const records = openBatch(batch, file);
  while (records.next()) {
    const { key, value, offset, timestamp } = records;
    const origin = ['restored-from', `${topic}/${partition}/${offset}@${timestamp}`] as const;
    yield { key, value, headers: [...records.headers.map((header) => [header.key, header.value] as const), origin] };
  }
  if (records.damaged) throw new CommandError(EXIT.damaged, `${file}: a batch does not match its header`);
}

function describe(found: readonly Found[], applied: boolean): string {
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
    ? `Published. The files are kept as *${SALVAGED_SUFFIX}, and may be deleted.`
    : 'Nothing was published. Add --yes to publish these records again, or delete the files to give them up.';
  return [table(rows), '', ...notes, outcome].join('\n');
}
