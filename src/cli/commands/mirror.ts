/** `callboard mirror`: creates, watches, verifies, promotes and reverses mirrors. */

import { type Command, Option } from 'commander';
import { printable } from '../../base/printable.ts';
import { decodePem } from '../../base/text-file.ts';
import { CallboardError } from '../../client/errors.ts';
import type { MirrorAdmin, MirrorCallOptions } from '../../client/mirrors.ts';
import { tryRead } from '../../client/operation.ts';
import type { MirrorPreview } from '../../model/mirror/reports.ts';
import { MIRROR_MECHANISMS, type MirrorSpec, parseMirrorOptions } from '../../model/mirror/spec.ts';
import { impactUnknown } from '../../model/operations/dependents.ts';
import { NO_IMPACT } from '../../model/operations/impact.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { BYTE_UNITS, parseWithUnit } from '../../model/units.ts';
import { CONNECT_MS_MAX, withClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult, subcommand } from '../command.ts';
import { canConfirm, confirm } from '../confirm.ts';
import { readSecret } from '../credentials.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { printOutcome, withDryRun } from '../impact.ts';
import { listText, plannedPromotionText, promotionText, statusText, verificationText } from '../mirror-text.ts';
import { Progress } from '../output.ts';
import { parseDuration } from '../parse.ts';

type Work<T> = (mirrors: MirrorAdmin, name: string, limits: MirrorCallOptions) => Promise<T>;

const list = (value: string, before: readonly string[] = []): string[] => [
  ...before,
  ...value.split(',').flatMap((item) => item.trim() || []),
];

const named = (name: string, summary: string, examples: readonly string[], timeout?: string): Command =>
  withTimeout(subcommand('mirror', name, summary, examples), timeout).argument('<name>', "the mirror's name");

const withTopics = (self: Command): Command =>
  self.option('--topics <patterns>', "only these of the mirror's topics, separated by commas", list);

/** A result has no impact if the command concerns no topic. */
function printChange(self: Command, context: CommandContext, result: Partial<MirrorPreview>, text: string): void {
  const { impact } = result;
  if (impact === undefined) printResult(context, self, result, () => text);
  else printOutcome(context, self, { result, done: text, planned: text, impact });
}

async function call<T>(self: Command, context: CommandContext, work: Work<T>): Promise<T> {
  const timeoutMs = parseDuration(self.opts().timeout);
  let doing = '';
  const progress = new Progress(context.console.errors, () => printable(doing));
  const onProgress = (reported: string): void => {
    doing = reported;
  };
  return withClient(self, context, Math.min(timeoutMs, CONNECT_MS_MAX), (client) =>
    work(client.admin().mirrors, self.args[0] ?? '', { signal: context.signal, timeoutMs, onProgress }),
  )
    .catch((error: unknown) => {
      if (!(error instanceof CallboardError && error.code === 'TIMED_OUT' && doing !== '')) throw error;
      throw new CommandError(EXIT.failed, error.message, 'See "callboard mirror status", or raise --timeout.');
    })
    .finally(() => progress.end());
}

export function mirrorCommand(context: CommandContext): Command {
  const parent = command('mirror', 'Copy the topics of another Kafka or Callboard cluster, with the same offsets.', [
    "callboard mirror create old --from kafka-1:9092 --topics 'orders*'",
    'callboard mirror status old',
    'callboard mirror promote old',
  ]);
  const all = withTimeout(command('list', 'List the mirrors.', ['callboard mirror list']));
  all.action(async () => {
    const found = await call(all, context, (mirrors, _, limits) => mirrors.list(limits));
    printResult(context, all, found, () => listText(found));
  });
  const withStatus = (method: 'status' | 'pause', summary: string): Command =>
    named(method, summary, ['old']).action(async (_name, _options, self: Command) => {
      const found = await call(self, context, (mirrors, name, limits) => mirrors[method](name, limits));
      printResult(context, self, found, () => statusText(found));
    });
  const status = withStatus('status', 'Show the lag of each topic, and what has stopped.');
  const pause = withStatus('pause', 'Stop copying. The topics stay read-only.');
  const [create, reverse, alter] = definitionCommands(context) as [Command, Command, Command];
  const [verify, promote] = [verifyCommand(context), promoteCommand(context)];
  const [resume, remove] = [resumeCommand(context), deleteCommand(context)];
  for (const child of [create, all, status, verify, promote, reverse, pause, resume, alter, remove])
    parent.addCommand(child);
  return parent;
}

function resumeCommand(context: CommandContext): Command {
  const self = named('resume', 'Continue copying, try stopped partitions again, or end a rehearsal.', [
    'old',
    'old --rewind',
  ])
    .option('--skip-missing', "continue at the source's start where its retention has overtaken the mirror")
    .option('--rewind', 'set aside the records that the source lacks, or take a promotion back (default timeout: 24h)');
  return withDryRun(self).action(async (name, { skipMissing, rewind, dryRun }) => {
    if (rewind) allowLongRun(self);
    const status = await call(self, context, (mirrors, _, limits) =>
      mirrors.resume(name, { ...limits, skipMissing, rewind, dryRun }),
    );
    printChange(self, context, status, dryRun ? `Would resume the mirror ${name}.` : statusText(status));
  });
}

/** For an option that copies whole topics. */
function allowLongRun(self: Command): void {
  if (self.getOptionValueSource('timeout') === 'default') self.setOptionValue('timeout', '24h');
}

function verifyCommand(context: CommandContext): Command {
  const self = withTopics(named('verify', 'Compare the offsets and checksums of both sides.', ['old'], '24h'));
  return self.action(async (_, { topics }) => {
    const result = await call(self, context, (mirrors, name, limits) => mirrors.verify(name, { ...limits, topics }));
    printResult(context, self, result, () => verificationText(result));
    if (!result.equal) context.setExitCode(EXIT.damaged);
  });
}

function promoteCommand(context: CommandContext): Command {
  const summary = "Wait until the source's producers have stopped and all is copied, then make the topics writable.";
  const self = withTopics(
    named('promote', summary, ['old', 'old --topics orders', 'old --force', 'old --trial'], '2m'),
  );
  self.option('--force', 'do not wait, because the source is gone; states what is missing');
  self.option('--idle <duration>', 'how long the source must have taken no record (default: 5s)');
  self.addOption(
    new Option('--trial', 'begin a rehearsal, which "mirror resume" undoes (default timeout: 24h)').conflicts([
      'force',
      'topics',
      'idle',
    ]),
  );
  return withDryRun(self).action(async (_, { topics, force, idle, trial, dryRun }) => {
    if (trial) allowLongRun(self);
    const waiting = idle === undefined ? {} : { idleMs: parseDuration(idle) };
    const promotion = await call(self, context, (mirrors, name, limits) =>
      mirrors.promote(name, { ...limits, ...waiting, topics, force, trial, dryRun }),
    );
    printChange(self, context, promotion, dryRun ? plannedPromotionText(promotion) : promotionText(promotion));
  });
}

function deleteCommand(context: CommandContext): Command {
  const self = named('delete', 'Delete a mirror and its credentials. Promoted topics stay.', [
    'old',
    'old --delete-topics',
  ])
    .option('--keep-topics', 'make the topics that are not promoted writable as they are')
    .option('--discard', 'with --keep-topics: destroy the copied queues, sessions and delayed messages')
    .addOption(new Option('--delete-topics', 'delete the topics that are not promoted').conflicts('keepTopics'));
  return withDryRun(self).action(async (name, { keepTopics, deleteTopics, discard, dryRun }) => {
    if (discard && !keepTopics) throw usage('--discard needs --keep-topics');
    const choice = deleteTopics || keepTopics ? ({ topics: deleteTopics ? 'delete' : 'keep' } as const) : {};
    const remove = (isDry: boolean) =>
      call(self, context, (mirrors, _name, { signal, timeoutMs }) =>
        mirrors.delete(name, { ...choice, discard, dryRun: isDry, signal, timeoutMs }),
      );
    if (deleteTopics && !dryRun && canConfirm(context)) {
      const planned = await tryRead(context, () => remove(true));
      const impact = planned instanceof Error ? impactUnknown(planned) : (planned.impact ?? NO_IMPACT);
      const question = `Delete the mirror ${name} and the topics that it has not promoted, with their queues' and delayed messages?`;
      await confirm(context, [...impactLines(impact), question].join('\n'));
    }
    const result = await remove(dryRun === true);
    const [verb, kept] = dryRun ? ['Would delete', 'Would make writable'] : ['Deleted', 'Now writable'];
    const topics = result.topics.length > 0 ? ` ${deleteTopics ? verb : kept}: ${result.topics.join(', ')}.` : '';
    printChange(self, context, result, `${verb} the mirror ${name}.${topics}`);
  });
}

function definitionCommands(context: CommandContext): Command[] {
  const commands = {
    create: named(
      'create',
      'Start copying topics, their settings and group offsets, and the queues and sessions of a Callboard source.',
      [
        "old --from kafka-1:9092 --topics 'orders*'",
        'old --from kafka-1:9093 --source-ca ca.pem --source-user mirror --source-password-file secret',
      ],
    ),
    reverse: named(
      'reverse',
      'On the old source: follow the side that was promoted. Records that only this side has are set aside.',
      ['back --from standby-1:9092'],
      '24h',
    )
      .option('--discard', 'also if that destroys messages which the promoted side never got')
      .option('--skip-schemas', 'do not copy schemas, although the first mirror did'),
    alter: named('alter', "Change a mirror's addresses, login, selection or rate limit, and take it over.", [
      'old --rate 50MB',
    ]),
  };
  return (['create', 'reverse', 'alter'] as const).map((action) => {
    const self = withSpecOptions(commands[action], action);
    if (action === 'reverse') withDryRun(self);
    return self.action(async () => {
      const spec = specOf(self, context) as MirrorSpec;
      const checked = parseMirrorOptions(action, JSON.stringify(spec));
      if (!checked.ok) throw usage(checked.fault.message);
      if (self.opts().dryRun) {
        const preview = await call(self, context, (mirrors, name, limits) =>
          mirrors.previewReverse(name, { ...spec, ...limits }),
        );
        return printChange(self, context, preview, `Would create the mirror ${self.args[0]}.`);
      }
      const status = await call(self, context, (mirrors, name, limits) =>
        mirrors[action](name, { ...spec, ...limits }),
      );
      printChange(self, context, status, statusText(status));
    });
  });
}

function withSpecOptions(self: Command, action: 'create' | 'reverse' | 'alter'): Command {
  const from = new Option('--from <host:port>', "the source's Kafka addresses, separated by commas").argParser(list);
  const byDefault = { create: ' (default: all)', reverse: ' (default: as in the first mirror)', alter: '' }[action];
  self
    .addOption(from.makeOptionMandatory(action !== 'alter'))
    .option('--topics <patterns>', `topic names with * and ?, separated by commas${byDefault}`, list)
    .option('--exclude <patterns>', 'topics to leave out', list)
    .option('--groups <patterns>', "groups whose offsets are copied; '' for none (default: all)", list)
    .option('--rate <bytes>', 'limit on the bytes per second, such as 50MB; 0 is unlimited')
    .option('--acls', 'also copy the ACL rules, except those on the cluster')
    .option('--schemas <url>', 'also copy this schema registry, with the same ids')
    .option('--schemas-user <name>', 'log in to the registry as this user')
    .option('--schemas-password-file <file>', 'its password (default: the value of CALLBOARD_SCHEMAS_PASSWORD)')
    .option('--source-tls', "connect with TLS and trust the system's authorities")
    .option('--source-ca <file>', 'connect with TLS and trust this authority')
    .option('--source-cert <file>', 'PEM certificate to present to the source')
    .option('--source-key <file>', 'PEM private key of --source-cert')
    .option('--source-user <name>', 'log in to the source as this user')
    .option('--source-password-file <file>', 'its password (default: the value of CALLBOARD_SOURCE_PASSWORD)')
    .addOption(
      new Option('--source-mechanism <name>', 'SASL mechanism (default: the first that works)').choices(
        MIRROR_MECHANISMS,
      ),
    );
  return action === 'create' ? self : self.option('--no-acls', 'stop copying ACL rules');
}

const readPem = (file: string | undefined): string | undefined => file && readSecret(file, decodePem);

function specOf(self: Command, { console: { environment } }: CommandContext): unknown {
  const { from, topics, exclude, groups, acls, discard, skipSchemas, rate, ...given } = self.opts();
  const loginOf = (prefix: 'source' | 'schemas') => {
    const [user, file] = [given[`${prefix}User`], given[`${prefix}PasswordFile`]];
    const variable = `CALLBOARD_${prefix.toUpperCase()}_PASSWORD`;
    const password = (file && readSecret(file)) ?? environment[variable];
    if (user ? !password : file || (prefix === 'source' && given.sourceMechanism))
      throw usage(`a login needs --${prefix}-user, and --${prefix}-password-file or ${variable}`);
    return user && { user, password };
  };
  const bytesPerSecond = rate && parseWithUnit(rate.replace(/\/s$/, ''), BYTE_UNITS);
  if (rate !== undefined && typeof bytesPerSecond !== 'number')
    throw usage(`--rate is "${rate}"; expected a size per second with its unit, such as 50MB`);
  if (given.schemasUser && !given.schemas) throw usage('--schemas-user needs --schemas');
  const files = {
    ca: readPem(given.sourceCa),
    cert: readPem(given.sourceCert),
    key: readPem(given.sourceKey ?? given.sourceCert),
  };
  const sasl = loginOf('source');
  return {
    ...{ from, topics, exclude, groups, acls, discard, skipSchemas, bytesPerSecond },
    tls: given.sourceTls || Object.values(files).some((text) => text !== undefined) ? files : undefined,
    sasl: sasl && { ...sasl, mechanism: given.sourceMechanism },
    schemas: given.schemas && { url: given.schemas, ...loginOf('schemas') },
  };
}
