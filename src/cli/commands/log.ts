/** `callboard log verify` and `log dump`: read-only inspection of a data folder, without a running node. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import { crc32c } from '../../client/checksum.ts';
import { decompress } from '../../compression/compression.ts';
import type { Finding } from '../../core/log/inspect/inspect.ts';
import { type CommandContext, collect, command } from '../command.ts';
import { EXIT, usage } from '../exit.ts';
import { dumpFolder, type Row } from '../log/dump.ts';
import { diskFolder } from '../log/files.ts';
import { type VerifySummary, verifyFolder } from '../log/verify.ts';
import { bar, Lines, Progress } from '../output.ts';
import { parseCount } from '../parse.ts';

export function logCommand(context: CommandContext): Command {
  return command('log', 'Inspect a data folder offline.', ['callboard log verify', 'callboard log dump --records'])
    .addCommand(verifyCommand(context))
    .addCommand(dumpCommand(context));
}

function verifyCommand(context: CommandContext): Command {
  return command(
    'verify',
    'Check every file for corruption. Exits with 5 on damage, or 6 if damage cannot be told apart from a torn write.',
    ['callboard log verify', 'callboard log verify /var/lib/callboard --json'],
  )
    .argument('[folder]', 'data folder (default: the one in the settings)')
    .action(async (given: string | undefined, _options: unknown, self: Command) => {
      await verify(context, await folderOf(context, given), self.optsWithGlobals<{ json?: boolean }>().json === true);
    });
}

async function verify(context: CommandContext, folder: string, json: boolean): Promise<void> {
  const lines = new Lines(context.console.output);
  let shown = '';
  const progress = new Progress(context.console.errors, () => shown);
  const summary = await verifyFolder({
    folder: diskFolder(folder),
    crc32c,
    signal: context.signal,
    report: (finding) => void lines.add(printable(json ? JSON.stringify(finding) : findingLine(finding))),
    progress: (done, total) => {
      shown = `${bar(done, total)} of ${total} bytes`;
    },
  }).finally(() => progress.end());
  lines.add(json ? JSON.stringify({ kind: 'summary', ...summary }) : summaryText(summary));
  await lines.end();
  if (summary.damage > 0) context.setExitCode(EXIT.damaged);
  else if (summary.unclear > 0) context.setExitCode(EXIT.unclear);
}

function findingLine({ kind, file, position, partition, offset, next, what }: Finding): string {
  const records =
    offset === undefined ? '' : next === undefined ? ` offset ${offset}` : ` offsets ${offset} to ${next - 1}`;
  const where = partition === undefined ? '' : `, partition ${partition}${records}`;
  return `${kind === 'unclear' ? 'cannot tell' : kind}: ${file} at byte ${position}${where}: ${what}`;
}

function summaryText(summary: VerifySummary): string {
  const { partitions, segments, batches, groups, bytes, bytesUncovered, damage, torn, unclear, notes } = summary;
  const read = `${partitions} partitions, ${segments} segments, ${batches} batches, ${groups} journal write groups, ${bytes} bytes`;
  const rest = bytesUncovered === 0 ? '' : ` (${bytesUncovered} of them unused and not checksummed)`;
  const found = damage === 0 ? 'no damage' : `${damage} ${damage === 1 ? 'place' : 'places'} damaged`;
  const tail = torn === 0 ? '' : `, ${torn} torn at the end (the node truncates these on startup)`;
  const open = unclear === 0 ? '' : `, ${unclear} either torn or damaged`;
  return `${read}${rest}: ${found}${tail}${open}${notes === 0 ? '' : `, ${notes} notes`}`;
}

interface DumpFlags {
  readonly partition: readonly string[];
  readonly from: string;
  readonly count?: string;
  readonly entries?: boolean;
  readonly records?: boolean;
  readonly journal?: boolean;
  readonly json?: boolean;
}

function dumpCommand(context: CommandContext): Command {
  return command('dump', 'Print segments and batches, and optionally index entries, records and the journal.', [
    'callboard log dump --partition 64 --from 1000 --count 5 --records',
    'callboard log dump /var/lib/callboard --journal --entries --json',
  ])
    .argument('[folder]', 'data folder (default: the one in the settings)')
    .option('--partition <id>', 'only this partition (may be repeated; "topic describe" shows the ids)', collect, [])
    .option('--from <offset>', 'skip batches that end before this offset', '0')
    .option('--count <n>', 'maximum number of batches per partition')
    .option('--entries', 'also print the index entry of each batch')
    .option('--records', 'also print the records of each batch')
    .option('--journal', 'also print the write groups of the journal')
    .action(async (given: string | undefined, _options: unknown, self: Command) => {
      await dump(context, await folderOf(context, given), self.optsWithGlobals<DumpFlags>());
    });
}

async function dump(context: CommandContext, folder: string, flags: DumpFlags): Promise<void> {
  const lines = new Lines(context.console.output);
  const json = flags.json === true;
  await dumpFolder({
    folder: diskFolder(folder),
    partitions: flags.partition.map((text) => parseCount(text, 0, 'partition id')),
    from: parseCount(flags.from, 0, 'offset'),
    count: flags.count === undefined ? Number.POSITIVE_INFINITY : parseCount(flags.count, 1, 'count'),
    entries: flags.entries === true,
    records: flags.records === true,
    journal: flags.journal === true,
    crc32c,
    decompress,
    emit: (row) => {
      context.signal.throwIfAborted();
      return lines.add(printable(json ? JSON.stringify(row) : rowLine(row)));
    },
  });
  await lines.end();
}

/** Indentation by row type: batches nest under their segment, and records under their batch. */
const INDENT: Readonly<Record<Row['row'], string>> = {
  manifest: '',
  segment: '',
  group: '',
  unreadable: '',
  entry: '  ',
  batch: '  ',
  record: '    ',
};

/** Formats a row as `name value` pairs. A fault is labelled `DAMAGED`. */
function rowLine(row: Row): string {
  const { row: kind, ...fields } = row;
  const shown = Object.entries(fields).map(([name, value]) => {
    const text = typeof value === 'object' && value !== null ? JSON.stringify(value) : quoted(value);
    return name === 'fault' ? `DAMAGED: ${text}` : `${name} ${text}`;
  });
  return `${INDENT[kind]}${kind} ${shown.join(' ')}`;
}

/** Quotes strings that contain spaces or non-printable characters, so that each row stays on one line. */
function quoted(value: unknown): string {
  const text = String(value);
  return typeof value === 'string' && !/^[\x21-\x7e]+$/.test(text) ? JSON.stringify(text) : text;
}

/** Resolves the folder argument, which defaults to the `data` setting. It must be a data folder, and should not be in use. */
async function folderOf({ dependencies, console }: CommandContext, given: string | undefined): Promise<string> {
  const settings = given === undefined ? await dependencies.settingsInForce({ settings: {} }) : [];
  const folder = resolve(given ?? String(settings.find(({ key }) => key === 'data')?.value));
  const hint = 'Name the data folder of a node.';
  if (!existsSync(folder)) throw usage(`${folder} does not exist`, hint);
  if (!existsSync(join(folder, 'node.json'))) throw usage(`${folder} is not a data folder: it has no node.json`, hint);
  const holder = await dependencies.holderOf(folder);
  if (holder === 'dead') return folder;
  const who = holder === null ? 'A process' : `Process ${holder.pid}`;
  console.errors.write(`${who} is using ${folder}: writes in progress may be reported as torn or damaged.\n`);
  return folder;
}
