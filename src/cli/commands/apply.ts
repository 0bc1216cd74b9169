/** `callboard export` and `callboard apply`: the cluster's configuration as a YAML file. */

import { dirname } from 'node:path';
import { type Command, Option } from 'commander';
import { isMap, isNode, isScalar, isSeq, visit } from 'yaml';
import { printable } from '../../base/printable.ts';
import type { Applied, Change } from '../../model/operations/configuration.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { parseYaml, stringifyYaml, suspiciousCharacter, type YamlFile } from '../../settings/yaml-file.ts';
import { AdminRefusal, callAdmin, withAdminUrl } from '../admin-api.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { canConfirm, confirm } from '../confirm.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { parseDelay } from '../parse.ts';
import { readLimitedText, TooLargeError } from '../read-limited.ts';
import { resolveSecrets } from '../secret-references.ts';

type Path = readonly (string | number)[];
type Problem = { readonly path: Path; readonly message: string };

/** Longer than the node works on one request. */
const TIMEOUT = '2min';
const FILE_BYTES_MAX = 32 * 1024 * 1024;
const SIGNS = { create: '+', change: '~', delete: '-' };
const INCOMPLETE = 'A part of the changes may have been made. Apply the file again to make the rest.';

/** @param conflicting the option for passwords, which an app's file does not have. */
const appOption = (conflicting: string): Option =>
  new Option('--app <name>', "only this app's topics, queues, schemas and grants; its own login is enough").conflicts(
    conflicting,
  );

const pathOf = (app: string | undefined): string =>
  app === undefined ? '/configuration' : `/apps/${encodeURIComponent(app)}/configuration`;

export function exportCommand(context: CommandContext): Command {
  const self = withAdminUrl(
    command('export', 'Print the topics, queues, users, rules and other configuration as YAML.', [
      'callboard export > cluster.yaml',
      'callboard export --app shop > shop.yaml',
      'callboard export --with-passwords | callboard apply - --profile staging',
    ]),
    TIMEOUT,
  )
    .addOption(appOption('withPasswords'))
    .option('--with-passwords', 'include the hashes of passwords, so that accounts keep them in another cluster');
  return self.action(async ({ app, withPasswords }) => {
    const document = await callAdmin<object>(self, context, 'GET', pathOf(app), { passwords: withPasswords });
    if (globalsOf(self, context).json) print(context, true, document, () => '');
    else context.console.output.write(stringifyYaml(document));
  });
}

export function applyCommand(context: CommandContext): Command {
  const self = withAdminUrl(
    command('apply', 'Create and change what a configuration file lists. An invalid file changes nothing.', [
      'callboard apply cluster.yaml --dry-run',
      'callboard apply cluster.yaml --prune',
      'callboard apply shop.yaml --app shop --check',
    ]),
    TIMEOUT,
  )
    .argument('<file>', 'YAML or JSON, as "export" writes it; - reads standard input')
    .addOption(appOption('grace'))
    .option('--dry-run', 'only show the changes')
    .option('--check', `like --dry-run, and exit with ${EXIT.differs} if there are any`)
    .option('--prune', "also delete and reset what the file's sections do not list")
    .option('--grace <time>', 'keep the passwords that the file replaces valid for this long')
    .option('--yes', 'confirm the deletions, and the changes that destroy messages');
  return self.action(async (name: string, { app, check = false, dryRun = check, prune = false, grace, yes }) => {
    const graceMs = grace === undefined ? undefined : parseDelay(grace);
    const file = parseYaml(name === '-' ? 'standard input' : name, await read(name, context));
    const document = documentOf(file);
    const located = (problems: readonly Problem[], hint?: string): Error =>
      invalid(
        problems.map(({ path, message }) => `${locate(file, path)}: ${message}`),
        hint,
      );
    // An app's file has no secrets, so it cannot make this machine read any.
    const unresolved =
      app === undefined ? resolveSecrets(document.users, dirname(name), context.console.environment) : [];
    if (unresolved.length > 0) throw located(unresolved);

    const { json } = globalsOf(self, context);
    const request = (isDry: boolean): Promise<Applied> =>
      callAdmin<Applied>(self, context, 'POST', pathOf(app), { document, prune, graceMs, dryRun: isDry });
    const changes: Change[] = [];
    const report = (part: readonly Change[]): void => {
      changes.push(...part);
      if (!json) print(context, false, null, () => describe(part));
    };
    try {
      if (!dryRun && !yes && (prune || canConfirm(context)))
        await confirmLosses(context, (await request(true)).changes);
      for (let more = true; more; ) {
        const part = await request(dryRun);
        report(part.changes);
        more = part.more;
      }
    } catch (error) {
      const details: { problems?: Problem[]; changes?: Change[] } = error instanceof AdminRefusal ? error.details : {};
      report(details.changes ?? []);
      if (json && changes.length > 0) print(context, true, { dryRun, changes }, () => '');
      if (details.problems) throw located(details.problems, changes.length > 0 ? INCOMPLETE : undefined);
      const isCutOff = !dryRun && error instanceof CommandError && error.exitCode === EXIT.unreachable;
      throw isCutOff ? new CommandError(error.exitCode, error.message, `${error.hint} ${INCOMPLETE}`) : error;
    }
    const count = `${changes.length} change${changes.length === 1 ? '' : 's'}`;
    print(context, json, { dryRun, changes }, () =>
      changes.length === 0 ? 'Nothing to change.' : dryRun ? `Would make ${count}.` : `Made ${count}.`,
    );
    if (check && changes.length > 0) throw new CommandError(EXIT.differs, 'the cluster differs from the file');
  });
}

/** A script confirms lower limits by stating them. What it omits may destroy only finished messages. */
async function confirmLosses(context: CommandContext, changes: readonly Change[]): Promise<void> {
  const losses = changes.filter(({ action, destroys }) => action === 'delete' || destroys !== undefined);
  const unasked = losses.filter(({ byOmission, dropsUnfinished }) => byOmission || dropsUnfinished);
  if (unasked.length > 0 && !canConfirm(context))
    throw usage(
      `pruning what the file omits would destroy messages:\n${describe(unasked)}`,
      'Nothing was changed. Add these objects or settings to the file, or confirm with --yes.',
    );
  if (losses.length > 0) await confirm(context, `${describe(losses)}\nDelete these?`);
}

async function read(name: string, { console }: CommandContext): Promise<string> {
  try {
    return await readLimitedText(name === '-' ? console.input : name, FILE_BYTES_MAX);
  } catch (error) {
    if (error instanceof TooLargeError) throw usage(`${name} is larger than 32 MiB`, 'Split it, and apply each part.');
    throw usage(`cannot read ${name} (${(error as NodeJS.ErrnoException).code ?? (error as Error).message})`);
  }
}

const invalid = (problems: readonly string[], hint = 'Nothing was changed.'): Error =>
  usage(problems.map(printable).join('\n'), hint);

function documentOf({ document, errors, where }: YamlFile): Record<string, unknown> {
  const problems = errors.map(({ where: at, message }) => `${at}: ${message}`);
  visit(document, {
    Scalar(_key, { type, value, range }) {
      const wrong = type === 'PLAIN' ? suspiciousCharacter(value) : undefined;
      if (wrong !== undefined) problems.push(`${where(range?.[0])}: a value ${wrong}`);
      // JSON would turn these into null or round them.
      if (typeof value === 'number' && !(Math.abs(value) <= Number.MAX_SAFE_INTEGER))
        problems.push(`${where(range?.[0])}: the number is too large`);
      if (value === '__proto__' && _key === 'key') problems.push(`${where(range?.[0])}: __proto__ cannot be a key`);
    },
  });
  if (problems.length === 0 && !isMap(document.contents))
    problems.push(`${where(undefined)}: must be a map of sections, such as topics; "callboard export" shows the form`);
  if (problems.length > 0) throw invalid(problems);
  try {
    return JSON.parse(JSON.stringify(document.toJS()));
  } catch (error) {
    // An alias that is unknown, circular or repeated too often.
    throw invalid([`${where(undefined)}: ${(error as Error).message.split('\n')[0]}`]);
  }
}

/** The line and the name of a value, such as `cluster.yaml:7: topics[orders].partitions`. A missing value has its parent's line. */
function locate({ document, where }: YamlFile, path: Path): string {
  let node: unknown = document.contents;
  let at: number | undefined;
  let name = '';
  for (const step of path) {
    const pair = isMap(node)
      ? node.items.find(({ key }) => String(isScalar(key) ? key.value : key) === step)
      : undefined;
    node = isSeq(node) ? node.items[Number(step)] : pair?.value;
    const start = pair?.key ?? node;
    if (isNode(start)) at = start.range?.[0] ?? at;
    const label = isMap(node) ? (node.get('name') ?? node.get('vhost') ?? step) : step;
    name += typeof step === 'number' ? `[${label}]` : `${name === '' ? '' : '.'}${step}`;
  }
  return name === '' ? where(at) : `${where(at)}: ${name}`;
}

const describe = (changes: readonly Change[]): string =>
  changes
    .flatMap(({ action, kind, name, details, destroys, impact }) => [
      `${SIGNS[action]} ${kind} ${name}`,
      ...details.map((detail) => `    ${detail}`),
      ...(destroys === undefined ? [] : [`    ! destroys ${destroys}`]),
      ...(impact === undefined ? [] : impactLines(impact).map((line) => `      ${line}`)),
    ])
    .map(printable)
    .join('\n');
