/** `callboard backup`: creates, lists, verifies and restores backups. The command itself reads and writes the target. */
import type { Command } from 'commander';
import { createBackup } from '../../backup/create.ts';
import { type Job, JobProgress } from '../../backup/job.ts';
import { BackupDamaged, type Manifest, objectsOf, sizeOf } from '../../backup/manifest.ts';
import { restoreBackup } from '../../backup/restore.ts';
import { type Listed, openTarget, type Target } from '../../backup/target.ts';
import { verifyBackup } from '../../backup/verify.ts';
import { CallboardError } from '../../client/index.ts';
import { printable } from '../../model/printable.ts';
import { quoteShort } from '../../model/text.ts';
import { withClient } from '../client.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { bar, Progress, table } from '../output.ts';
import { parseDuration } from '../parse.ts';

const CONNECT_MS = 5_000;
/** Interval between progress lines if standard error is not a terminal. */
const REPORT_MS = 5_000;
const TARGET = 'a folder, s3://bucket/prefix or webhdfs://host:port/path';
const CREDENTIALS = `
Credentials for S3 come from CALLBOARD_REMOTE_ACCESS_KEY and CALLBOARD_REMOTE_SECRET_KEY, or else from the AWS SDK's defaults.`;

const withTarget = (self: Command, flag: 'to' | 'from'): Command =>
  self
    .requiredOption(`--${flag} <target>`, TARGET)
    .option('--endpoint <url>', 'address of an S3-compatible server (default: CALLBOARD_REMOTE_ENDPOINT)')
    .option('--region <name>', 'S3 region (default: AWS_REGION, else us-east-1)')
    .addHelpText('after', CREDENTIALS);

const withRetries = (self: Command): Command =>
  self.option('--timeout <duration>', 'how long to retry each request, as during a failover', '60s');

function showSize(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return power === 0 ? `${bytes} B` : `${(bytes / 1024 ** power).toFixed(1)} ${'KMGT'[power - 1]}iB`;
}

const summaryOf = (manifest: Manifest) => ({
  id: manifest.id,
  createdAt: new Date(manifest.createdAt).toJSON(),
  cluster: manifest.cluster,
  topics: manifest.topics,
  bytes: sizeOf(objectsOf(manifest)),
});

const contentsOf = (manifest: Manifest): string =>
  `${manifest.topics} topic${manifest.topics === 1 ? '' : 's'}, ${showSize(summaryOf(manifest).bytes)}`;

const withNotes = (text: string, notes: readonly string[]): string =>
  [text, ...notes.map((note) => `Note: ${note}.`)].join('\n');

/** Opens the target, and shows the progress on standard error. */
async function usingTarget<T>(
  self: Command,
  { console: { errors, environment }, signal }: CommandContext,
  work: (target: Target, job: Pick<Job, 'progress' | 'signal'>) => Promise<T>,
): Promise<T> {
  const { to, from, endpoint, region } = self.opts<Record<string, string | undefined>>();
  const closing = new AbortController();
  const closed = AbortSignal.any([signal, closing.signal]);
  const target = await openTarget(to ?? from ?? '', { environment, endpoint, region, closed });
  const progress = new JobProgress();
  const line = (): string => `${progress.phase}${progress.total > 0 ? ` ${bar(progress.done, progress.total)}` : ''}`;
  const display = new Progress(errors, line);
  const reporter = errors.isTTY ? undefined : setInterval(() => errors.write(`${line()}\n`), REPORT_MS);
  try {
    return await work(target, { progress, signal });
  } finally {
    clearInterval(reporter);
    display.end();
    closing.abort();
  }
}

async function usingCluster<T>(
  self: Command,
  context: CommandContext,
  job: Pick<Job, 'progress' | 'signal'>,
  work: (job: Job) => Promise<T>,
): Promise<T> {
  const timeoutMs = parseDuration(self.opts().timeout);
  try {
    return await withClient(self, context, Math.min(timeoutMs, CONNECT_MS), (client) =>
      work({ ...job, client, timeoutMs }),
    );
  } catch (error) {
    // These refusals say what to do, and the code's general hint is about malformed requests.
    const isExplained = error instanceof CallboardError && ['INVALID_REQUEST', 'BATCH_TOO_LARGE'].includes(error.code);
    throw isExplained ? new CommandError(EXIT.refused, printable(error.message)) : error;
  }
}

/** The backup that `--id` names, or else all. */
async function chosenIds(self: Command, target: Target): Promise<string[]> {
  const { id, from } = self.opts<{ id?: string; from: string }>();
  const ids = await target.ids();
  if (ids.length === 0) throw usage(`there is no backup in ${from}`);
  if (id === undefined) return ids;
  if (!ids.includes(id)) throw usage(`there is no backup ${quoteShort(id)} in ${from}`, 'See "callboard backup list".');
  return [id];
}

function create(context: CommandContext): Command {
  const self = command('create', 'Back up a running node or cluster. Only what the target lacks is copied.', [
    'callboard backup create --to /mnt/backups/callboard',
    'callboard backup create --to s3://bucket/callboard',
  ]);
  return withRetries(withTarget(self, 'to'))
    .option('--no-recheck', "do not read the previous backup's objects to find damaged ones")
    .action(async () => {
      const { manifest, basedOn, notes, writtenBytes } = await usingTarget(self, context, (target, local) =>
        usingCluster(self, context, local, async (job) => ({
          ...(await createBackup(target, job, self.opts().recheck)),
          writtenBytes: target.writtenBytes,
        })),
      );
      const base = basedOn === null ? '' : ` since backup ${basedOn}`;
      print(context, globalsOf(self, context).json, { ...summaryOf(manifest), writtenBytes, basedOn, notes }, () =>
        withNotes(
          `Created backup ${manifest.id}: ${contentsOf(manifest)}, ${showSize(writtenBytes)} new${base}.`,
          notes,
        ),
      );
    });
}

const entryOf = (backup: Listed) =>
  backup.state === 'complete' ? { ...summaryOf(backup.manifest), state: backup.state } : backup;

function list(context: CommandContext): Command {
  const self = command('list', 'List the backups in a target, oldest first.', [
    'callboard backup list --from /mnt/backups/callboard',
  ]);
  return withTarget(self, 'from').action(async () => {
    const entries = await usingTarget(self, context, async (target) => {
      const found: ReturnType<typeof entryOf>[] = [];
      for (const id of await target.ids()) found.push(entryOf(await target.describe(id)));
      return found;
    });
    const rows = entries.map((entry) => ({
      id: entry.id,
      state: entry.state,
      created: 'createdAt' in entry ? entry.createdAt : '-',
      topics: 'topics' in entry ? entry.topics : '-',
      size: 'bytes' in entry ? showSize(entry.bytes) : '-',
    }));
    print(context, globalsOf(self, context).json, entries, () =>
      rows.length === 0 ? `There is no backup in ${self.opts().from}.` : table(rows),
    );
  });
}

function verify(context: CommandContext): Command {
  const self = command('verify', 'Read every byte of the backups in a target. Needs no node.', [
    'callboard backup verify --from /mnt/backups/callboard',
  ]);
  return withTarget(self, 'from')
    .option('--id <backup>', 'only this backup')
    .action(async () => {
      const results = await usingTarget(self, context, async (target, job) => {
        const found: { id: string; state: 'intact' | 'unfinished' | 'damaged'; problem?: string }[] = [];
        const checked = new Map<string, number>();
        for (const id of await chosenIds(self, target)) {
          const backup = await target.describe(id);
          try {
            if (backup.state === 'complete') await verifyBackup(target, backup.manifest, job, checked);
            found.push(backup.state === 'complete' ? { id, state: 'intact' } : backup);
          } catch (error) {
            if (!(error instanceof BackupDamaged)) throw error;
            found.push({ id, state: 'damaged', problem: error.message });
          }
        }
        return found;
      });
      const states = results.map(({ state }) => state);
      context.setExitCode(
        states.includes('damaged') ? EXIT.damaged : states.includes('intact') ? EXIT.ok : EXIT.failed,
      );
      print(context, globalsOf(self, context).json, results, () =>
        results.map(({ id, state, problem }) => `Backup ${id} is ${state}${problem ? `: ${problem}` : ''}.`).join('\n'),
      );
    });
}

const damaged = (id: string, problem: string): CommandError =>
  new CommandError(
    EXIT.damaged,
    `backup ${id} is damaged: ${problem}`,
    'Find an intact backup with "callboard backup verify", and name it with --id.',
  );

/** A damaged backup is not passed over, because an older one would silently lose more. */
async function manifestToRestore(self: Command, target: Target): Promise<Manifest> {
  const ids = await chosenIds(self, target);
  const backup = await target.newest(({ id, state }) => ids.includes(id) && state !== 'unfinished');
  if (backup?.state === 'complete') return backup.manifest;
  if (backup?.state === 'damaged') throw damaged(backup.id, backup.problem);
  throw new CommandError(EXIT.failed, `backup ${ids.at(-1)} is unfinished: it is still running or was interrupted`);
}

function restore(context: CommandContext): Command {
  const self = command('restore', 'Restore a backup into an empty node or cluster of any size.', [
    'callboard backup restore --from /mnt/backups/callboard',
  ]);
  return withRetries(withTarget(self, 'from'))
    .option('--id <backup>', 'the backup to restore (default: the newest that was finished)')
    .option('--no-retention', 'set retentionMs to -1 in the restored topics, so that old records do not expire')
    .action(async () => {
      const { manifest, notes } = await usingTarget(self, context, async (target, local) => {
        const chosen = await manifestToRestore(self, target);
        try {
          const said = await usingCluster(self, context, local, (job) =>
            restoreBackup(target, chosen, job, self.opts().retention),
          );
          return { manifest: chosen, notes: said };
        } catch (error) {
          if (error instanceof BackupDamaged) throw damaged(chosen.id, error.message);
          if (!context.interrupted.aborted) throw error;
          throw new CommandError(EXIT.interrupted, 'interrupted', 'Repeat the command to finish the restore.');
        }
      });
      print(context, globalsOf(self, context).json, { ...summaryOf(manifest), notes }, () =>
        withNotes(`Restored backup ${manifest.id}: ${contentsOf(manifest)}.`, notes),
      );
    });
}

export function backupCommand(context: CommandContext): Command {
  return command('backup', 'Back up a running cluster, and restore it into an empty one.', [
    'callboard backup create --to /mnt/backups/callboard',
    'callboard backup restore --from /mnt/backups/callboard',
  ])
    .addCommand(create(context))
    .addCommand(list(context))
    .addCommand(verify(context))
    .addCommand(restore(context));
}
