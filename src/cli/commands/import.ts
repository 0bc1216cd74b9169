/** `callboard import`: takes over the settings, accounts and rules of another broker. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import type { Access } from '../../client/index.ts';
import { type RequestLimits, withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { planMosquitto } from '../import/mosquitto.ts';
import type { ImportedUser, ImportPlan, Note } from '../import/plan.ts';
import { counted } from '../output.ts';
import { rabbitmqImport } from './import-rabbitmq.ts';

const RULES_PER_REQUEST = 200;
const USERS_AT_ONCE = 16;

export function importCommand(context: CommandContext): Command {
  return command('import', 'Take over the settings, accounts and rules of another broker.', [
    'callboard import mosquitto /etc/mosquitto/mosquitto.conf --dry-run',
    'callboard import rabbitmq definitions.json --dry-run',
  ])
    .addCommand(mosquitto(context))
    .addCommand(rabbitmqImport(context));
}

function mosquitto(context: CommandContext): Command {
  const target = command('mosquitto', "Import Mosquitto's listeners, password file and ACL file.", [
    'callboard import mosquitto /etc/mosquitto/mosquitto.conf --dry-run',
    'callboard import mosquitto /etc/mosquitto/mosquitto.conf --settings callboard.yaml',
  ])
    .argument('<file>', 'mosquitto.conf')
    .option('--settings <file>', 'write the settings to this new file, instead of printing them')
    .option('--dry-run', 'report what would be imported; needs no node');
  return withTimeout(target).action(async (path: string) => {
    const { settings: file, dryRun = false } = target.opts<{ settings?: string; dryRun?: boolean }>();
    const plan = planMosquitto(path);
    const yaml = Object.entries(plan.settings)
      .map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`)
      .join('');
    if (file !== undefined && existsSync(file) && readFileSync(file, 'utf8') !== yaml)
      throw usage(
        `${file} exists and has other settings`,
        'Give another name, or omit --settings and merge them by hand.',
      );
    if (file !== undefined && !dryRun) writeSettings(file, yaml);
    const isOffline = dryRun || plan.users.length + plan.rules.length === 0;
    const kept = isOffline
      ? []
      : await withTimedClient(target, context, (client, limits) => apply(plan, client.access(), limits));
    const users = plan.users.filter((user) => !kept.includes(user)).map(({ name }) => name);
    const notes = [...plan.notes, ...kept.map(keptNote)];
    printResult(context, target, { dryRun, settings: plan.settings, users, rules: plan.rules, notes }, () =>
      [
        `${dryRun ? 'Would import' : 'Imported'} ${counted(users.length, 'user')} and ${counted(plan.rules.length, 'rule')}.`,
        ...(plan.rules.some(({ user }) => user === '*')
          ? ['Rules for all users also apply to accounts that were not imported.']
          : []),
        ...(notes.length > 0
          ? ['', 'Not taken as it was:', ...notes.map(({ at, message }) => `  ${at}: ${message}`)]
          : []),
        '',
        file === undefined || dryRun
          ? `Settings for the nodes:\n${yaml.trimEnd()}`
          : `Wrote the settings. Restart the nodes with --config ${file}.`,
      ].join('\n'),
    );
  });
}

const keptNote = ({ at, name }: ImportedUser): Note => ({
  at,
  message: `user ${name} already has an account, which keeps its password and gets the imported rules`,
});

function writeSettings(file: string, yaml: string): void {
  try {
    writeFileSync(file, yaml);
  } catch (error) {
    throw new CommandError(EXIT.failed, `cannot write ${file}: ${(error as Error).message}`);
  }
}

/** Safe to repeat. Returns the users whose names belong to accounts that no import has made. */
async function apply({ users, rules }: ImportPlan, access: Access, limits: RequestLimits): Promise<ImportedUser[]> {
  // Denials come first, so that an interrupted import grants no more than a complete one.
  const ordered = ['deny', 'allow'].flatMap((first) => rules.filter(({ effect }) => effect === first));
  for (let at = 0; at < ordered.length; at += RULES_PER_REQUEST)
    await access.addRules(ordered.slice(at, at + RULES_PER_REQUEST), limits);
  const existing = new Map((await access.users(limits)).map((user) => [user.name, user]));
  const kept = users.filter(({ name }) => {
    const account = existing.get(name);
    return account !== undefined && (account.admin || account.hasSigningKey || account.mechanisms.length > 0);
  });
  const pending = users.filter((user) => !kept.includes(user));
  for (let at = 0; at < pending.length; at += USERS_AT_ONCE)
    await Promise.all(
      pending
        .slice(at, at + USERS_AT_ONCE)
        .map(({ name, passwordHash }) =>
          access[existing.has(name) ? 'alterUser' : 'addUser'](name, { passwordHash }, limits),
        ),
    );
  return kept;
}
