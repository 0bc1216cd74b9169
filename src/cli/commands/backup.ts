/** `callboard backup`: creates, lists, verifies, prunes and restores backups. The command itself reads and writes the target. */

import type { Command } from 'commander';
import { KEY_CHARS_MIN } from '../../backup/cipher.ts';
import { Contents } from '../../backup/contents.ts';
import { createBackup } from '../../backup/create.ts';
import { BackupDamaged, type Manifest, objectsOf, sizeOf, WrongKey } from '../../backup/manifest.ts';
import { pruneBackups } from '../../backup/prune.ts';
import { restoreBackup, wholeRestoreImpact } from '../../backup/restore.ts';
import { restoreTopics, WouldRepeat } from '../../backup/restore-topics.ts';
import { type Run, RunProgress } from '../../backup/run.ts';
import { type Origin, originOf, seriesOf } from '../../backup/series.ts';
import { type Listed, openTarget, type Target } from '../../backup/target.ts';
import { verifyBackup } from '../../backup/verify.ts';
import { printable } from '../../base/printable.ts';
import { quoteShort } from '../../base/text.ts';
import { CallboardError } from '../../client/index.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { CONNECT_MS_MAX, hasGivenTimeout, withClient } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { readSecret } from '../credentials.ts';
import { indented } from '../dependents.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { printOutcome, withDryRun } from '../impact.ts';
import { bar, counted, Progress, table } from '../output.ts';
import { parseCount, parseDuration } from '../parse.ts';

/** Interval between progress lines if standard error is not a terminal. */
const REPORT_MS = 5_000;
const TARGET = 'a folder, s3://bucket/prefix or webhdfs://host:port[,host:port]/path';
const CREDENTIALS = `
Credentials for S3 come from CALLBOARD_REMOTE_ACCESS_KEY and CALLBOARD_REMOTE_SECRET_KEY, or else from the AWS SDK's defaults.`;

const withTarget = (self: Command, flag: 'to' | 'from'): Command =>
  self
    .requiredOption(`--${flag} <target>`, TARGET)
    .option('--endpoint <url>', 'address of an S3-compatible server (default: CALLBOARD_REMOTE_ENDPOINT)')
    .option('--region <name>', 'S3 region (default: AWS_REGION, else us-east-1)')
    .option('--key-file <file>', 'the key of an encrypted target (default: the value of CALLBOARD_BACKUP_KEY)')
    .option('--timeout <duration>', 'how long to retry each request to the cluster or the target', '60s')
    .addHelpText('after', CREDENTIALS);

const patterns = (text: string, earlier: readonly string[] = []): string[] => [
  ...earlier,
  ...text.split(',').map((one) => one.trim()),
];

/** An empty variable is refused too, because a job that has lost its key must not write a plain backup. */
function readKey(file: string | undefined, variable: string | undefined): string | undefined {
  const key = (file === undefined ? variable : readSecret(file))?.trim();
  if (key === undefined || (key.length >= KEY_CHARS_MIN && /^[ -~]+$/.test(key))) return key;
  throw usage(
    `the key in ${file ?? 'CALLBOARD_BACKUP_KEY'} must be one line of at least ${KEY_CHARS_MIN} ASCII characters`,
    'Make one with "openssl rand -base64 32".',
  );
}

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
  ...(manifest.excluded && { excluded: manifest.excluded }),
});

function contentsOf(manifest: Manifest): string {
  const { topics, bytes, excluded } = summaryOf(manifest);
  return `${counted(topics, 'topic')}${excluded ? ` (without ${excluded.join(', ')})` : ''}, ${showSize(bytes)}`;
}

const withNotes = (text: string, notes: readonly string[]): string =>
  [text, ...notes.map((note) => `Note: ${note}.`)].join('\n');

/** Opens the target, and shows the progress on standard error. */
async function usingTarget<T>(
  self: Command,
  { console: { errors, environment }, signal }: CommandContext,
  work: (target: Target, run: Pick<Run, 'progress' | 'signal'>) => Promise<T>,
): Promise<T> {
  const { to, from, endpoint, region, keyFile, timeout = '' } = self.opts<Record<string, string | undefined>>();
  const [key, retryMs] = [readKey(keyFile, environment.CALLBOARD_BACKUP_KEY), parseDuration(timeout)];
  const closing = new AbortController();
  const closed = AbortSignal.any([signal, closing.signal]);
  const target = await openTarget(to ?? from ?? '', { environment, endpoint, region, closed, key, retryMs });
  const progress = new RunProgress();
  const line = (): string => `${progress.phase}${progress.total > 0 ? ` ${bar(progress.done, progress.total)}` : ''}`;
  const display = new Progress(errors, line, REPORT_MS);
  try {
    return await work(target, { progress, signal });
  } catch (error) {
    if (!(error instanceof WrongKey)) throw error;
    throw usage(
      printable(error.message),
      'All backups of a target have one key, from --key-file or CALLBOARD_BACKUP_KEY. To change it, begin a new target.',
    );
  } finally {
    display.end();
    closing.abort();
  }
}

async function usingCluster<T>(
  self: Command,
  context: CommandContext,
  run: Pick<Run, 'progress' | 'signal'>,
  work: (run: Run) => Promise<T>,
): Promise<T> {
  const timeoutMs = parseDuration(self.opts().timeout);
  try {
    return await withClient(self, context, Math.min(timeoutMs, CONNECT_MS_MAX), (client) =>
      work({ ...run, client, timeoutMs, awaitsTransfers: !hasGivenTimeout(self) }),
    );
  } catch (error) {
    if (error instanceof CallboardError && error.code === 'DATA_DAMAGED')
      throw new CallboardError(error.code, `${error.message}; --exclude leaves a topic out of the backup`, error);
    // These refusals say what to do, and the code's general hint is about malformed requests.
    const isExplained = error instanceof CallboardError && ['INVALID_REQUEST', 'BATCH_TOO_LARGE'].includes(error.code);
    throw isExplained
      ? new CommandError(EXIT.refused, printable(error.message), undefined, { code: error.code })
      : error;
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
  return withTarget(self, 'to')
    .option('--exclude <patterns>', 'topics to leave out: names with * and ?, separated by commas', patterns)
    .option('--recheck', 'read the objects of the previous backup in full also in S3, as in a folder or HDFS')
    .option('--no-recheck', 'read only those that were modified since, which misses silent damage')
    .action(async () => {
      const { manifest, basedOn, notes, writtenBytes } = await usingTarget(self, context, (target, local) =>
        usingCluster(self, context, local, async (run) => ({
          ...(await createBackup(target, run, self.opts())),
          writtenBytes: target.writtenBytes,
        })),
      );
      const base = basedOn === null ? '' : ` since backup ${basedOn}`;
      printResult(context, self, { ...summaryOf(manifest), writtenBytes, basedOn, notes }, () =>
        withNotes(
          `Created backup ${manifest.id}: ${contentsOf(manifest)}, ${showSize(writtenBytes)} new${base}.`,
          notes,
        ),
      );
    });
}

const entryOf = (backup: Listed) =>
  backup.state === 'complete' ? { ...summaryOf(backup.manifest), state: backup.state } : backup;

/** The topics and queues of one backup. */
async function listContents(self: Command, context: CommandContext): Promise<void> {
  const listing = await usingTarget(self, context, async (target) => {
    const manifest = await manifestToRestore(self, target);
    try {
      return { ...summaryOf(manifest), contents: (await Contents.read(target, manifest)).listing() };
    } catch (error) {
      throw error instanceof BackupDamaged ? damaged(manifest.id, error.message) : error;
    }
  });
  const { topics, queues } = listing.contents;
  const topicRows = topics.map(({ name, bytes, ...rest }) => ({ topic: name, ...rest, size: showSize(bytes) }));
  const queueRows = queues.map(({ name, ...rest }) => ({
    queue: printable(name),
    ...rest,
    topics: rest.topics.join(', '),
  }));
  const tables = [topicRows, queueRows].flatMap((rows) => (rows.length > 0 ? table(rows) : []));
  printResult(context, self, listing, () =>
    [`Backup ${listing.id}, created ${listing.createdAt}`, ...tables].join('\n\n'),
  );
}

function list(context: CommandContext): Command {
  const self = command('list', 'List the backups in a target, oldest first, or the topics and queues of one.', [
    'callboard backup list --from /mnt/backups/callboard',
    'callboard backup list --from /mnt/backups/callboard --contents',
  ]);
  withTarget(self, 'from')
    .option('--contents', 'list the topics and queues of the newest backup that was finished')
    .option('--id <backup>', 'list the topics and queues of this backup');
  return self.action(async ({ contents, id }) => {
    if (contents || id !== undefined) return listContents(self, context);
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
      cluster: 'cluster' in entry ? entry.cluster : '-',
    }));
    printResult(context, self, entries, () =>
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
      const results = await usingTarget(self, context, async (target, run) => {
        const found: { id: string; state: 'intact' | Listed['state']; problem?: string }[] = [];
        const checked = new Map<string, number>();
        for (const id of await chosenIds(self, target)) {
          const backup = await target.describe(id);
          try {
            if (backup.state === 'complete') await verifyBackup(target, backup.manifest, run, checked);
            found.push(backup.state === 'complete' ? { id, state: 'intact' } : backup);
          } catch (error) {
            if (!(error instanceof BackupDamaged)) throw error;
            found.push({ id, state: 'damaged', problem: error.message });
          }
        }
        return found;
      });
      const states = results.map(({ state }) => state);
      if (states.includes('damaged') || states.includes('archived')) context.setExitCode(EXIT.damaged);
      else if (!states.includes('intact')) context.setExitCode(EXIT.failed);
      printResult(context, self, results, () =>
        results.map(({ id, state, problem }) => `Backup ${id} is ${state}${problem ? `: ${problem}` : ''}.`).join('\n'),
      );
    });
}

function prune(context: CommandContext): Command {
  const self = command('prune', 'Remove old backups, and the data that only they need. Needs no node.', [
    'callboard backup prune --from /mnt/backups/callboard --keep 14',
  ]);
  return withTarget(self, 'from')
    .requiredOption('--keep <count>', "how many of each cluster's newest backups stay")
    .option('--cluster <id>', "only this cluster's backups; permits --keep 0")
    .option('--unfinished', 'remove all unfinished backups; one that is still running fails')
    .option('--dry-run', 'only show what would be removed')
    .action(async ({ keep: count, cluster, unfinished, dryRun = false }) => {
      const keep = parseCount(count, cluster === undefined ? 1 : 0, 'number of backups to keep');
      const pruned = await usingTarget(self, context, async (target, run) => {
        // A folder without backups may be something else, whose files must stay.
        await chosenIds(self, target);
        return pruneBackups(target, run, { keep, cluster, unfinished, dryRun });
      });
      const { removed, kept, freedBytes, notes } = pruned;
      const total = `${counted(removed.length, 'backup')} and ${showSize(freedBytes)}, leaving ${kept.length}.`;
      printResult(context, self, { dryRun, ...pruned }, () =>
        withNotes(
          [...removed.map((id) => `- ${id}`), `${dryRun ? 'Would remove' : 'Removed'} ${total}`].join('\n'),
          notes,
        ),
      );
    });
}

/** The newest backup may be that of an empty replacement, which the nightly job has reached before the restore. */
async function requireOneSeries(target: Target, ids: readonly string[]): Promise<void> {
  const origins: Origin[] = [];
  for (const id of ids) {
    const backup = await target.describe(id);
    if (backup.state === 'complete') origins.push(originOf(backup.manifest));
  }
  const newest = seriesOf(origins).flatMap((series) => series.slice(-1));
  if (newest.length <= 1) return;
  const lines = newest.map(({ id, cluster, topics }) =>
    printable(`  ${id}: ${counted(topics, 'topic')} of cluster ${cluster}`),
  );
  throw usage(
    `the target has backups of several clusters, whose newest are:\n${lines.join('\n')}`,
    'Choose one with --id.',
  );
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
  await requireOneSeries(target, ids);
  const backup = await target.newest(({ id, state }) => ids.includes(id) && state !== 'unfinished');
  if (backup?.state === 'complete') return backup.manifest;
  if (backup?.state === 'archived') throw new CommandError(EXIT.damaged, backup.problem);
  if (backup?.state === 'damaged') throw damaged(backup.id, backup.problem);
  throw new CommandError(EXIT.failed, `backup ${ids.at(-1)} is unfinished: it is still running or was interrupted`);
}

async function restoreChosen(self: Command, target: Target, manifest: Manifest, run: Run) {
  const { topics, queues, plugins, as, consumers, retention, ignoreMirrorKeys, dryRun } = self.opts();
  if ((topics ?? queues ?? plugins) === undefined) {
    const notes = await restoreBackup(target, manifest, run, { retention, ignoreMirrorKeys, dryRun });
    const what = `backup ${manifest.id}: ${contentsOf(manifest)}.`;
    return { ...summaryOf(manifest), notes, impact: wholeRestoreImpact(manifest), what };
  }
  const choice = { topics, queues, plugins, as, consumers, retention, dryRun };
  const { subjects, ...result } = await restoreTopics(target, manifest, run, choice);
  const what = `${subjects.join(', ') || 'nothing'} from backup ${manifest.id}: ${showSize(result.bytes)}.`;
  return { ...summaryOf(manifest), ...result, topics: result.restored.length, what };
}

const refusedRepeats = ({ message, impact }: WouldRepeat): CommandError =>
  new CommandError(
    EXIT.refused,
    `${message}:${indented(impactLines(impact))}`,
    "Nothing was changed. Restore under a name that they do not read, as with --as 'restored.*', or accept this with --no-consumers.",
  );

function checkRestoreOptions({ topics, queues, plugins, as, consumers }: Record<string, unknown>): void {
  const needsConsumers = queues !== undefined || plugins !== undefined;
  if (as !== undefined && topics === undefined) throw usage('--as needs --topics');
  if (consumers !== undefined && topics === undefined && !needsConsumers)
    throw usage('--consumers and --no-consumers need --topics');
  if (consumers === false && needsConsumers)
    throw usage('--no-consumers cannot be combined with --queues or --plugins');
  if (as !== undefined && (consumers || needsConsumers))
    throw usage('consumers return only to a topic that keeps its name, so --as restores only records');
}

function restore(context: CommandContext): Command {
  const self = command(
    'restore',
    'Restore a backup into an empty cluster, or some topics, queues or plugins into a running one.',
    [
      'callboard backup restore --from /mnt/backups/callboard',
      'callboard backup restore --from /mnt/backups/callboard --topics orders',
      'callboard backup restore --from /mnt/backups/callboard --topics orders --as orders.restored',
    ],
  );
  return withDryRun(withTarget(self, 'from'))
    .option('--id <backup>', 'the backup to restore (default: the newest that was finished)')
    .option('--topics <patterns>', 'only these topics: names with * and ?, separated by commas', patterns)
    .option('--queues <patterns>', 'only these queues or job queues, and those of their topics that are gone', patterns)
    .option('--plugins <names>', 'put the state and positions of these stopped plugins or connectors back', patterns)
    .option('--as <name>', 'the new name of each of --topics, in which * stands for the old one')
    .option('--consumers', 'restore the consumers of --topics too (default in the cluster that was backed up)')
    .option('--no-consumers', 'restore only the records of --topics, even if consumers will handle them again')
    .option('--no-retention', 'set retentionMs to -1 in the restored topics, so that their records never expire')
    .option(
      '--ignore-mirror-keys',
      "restore although the nodes cannot decrypt the mirrors' credentials or the plugins' options",
    )
    .action(async (options) => {
      checkRestoreOptions(options);
      const { what, impact, ...result } = await usingTarget(self, context, async (target, local) => {
        const chosen = await manifestToRestore(self, target);
        try {
          return await usingCluster(self, context, local, (run) => restoreChosen(self, target, chosen, run));
        } catch (error) {
          if (error instanceof BackupDamaged) throw damaged(chosen.id, error.message);
          if (error instanceof WouldRepeat) throw refusedRepeats(error);
          if (!context.interrupted.aborted) throw error;
          throw new CommandError(EXIT.interrupted, 'interrupted', 'Repeat the command to finish the restore.');
        }
      });
      const text = (verb: string): string => withNotes(`${verb} ${what}`, result.notes);
      printOutcome(context, self, { result, done: text('Restored'), planned: text('Would restore'), impact });
    });
}

export function backupCommand(context: CommandContext): Command {
  return command('backup', 'Back up a running cluster, and restore it or some of its topics.', [
    'callboard backup create --to /mnt/backups/callboard',
    'callboard backup restore --from /mnt/backups/callboard',
  ])
    .addCommand(create(context))
    .addCommand(list(context))
    .addCommand(verify(context))
    .addCommand(prune(context))
    .addCommand(restore(context));
}
