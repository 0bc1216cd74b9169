/** Leads from the help, the output and the errors of commands to the manual. */
import { existsSync } from 'node:fs';
import type { Command } from 'commander';
import { CallboardError } from '../client/errors.ts';
import { sectionOfError } from '../model/manual/error-sections.ts';
import { citedIn, MANUAL_INDEX, type ManualSection, webPathOf } from '../model/manual/manual.ts';
import { fileUrlOf } from '../model/manual/manual-file.ts';
import { CommandError, EXIT, type Failure } from './exit.ts';
import { DEFAULT_ADMIN_PORT } from './parse.ts';

/** A subcommand that is not listed has the section of its parent. */
export const COMMAND_SECTIONS: Readonly<Record<string, ManualSection>> = {
  start: 'docs/reference/configuration.md#giving-a-setting',
  pub: 'docs/reference/cli.md#pub',
  sub: 'docs/reference/cli.md#sub',
  find: 'docs/guides/trace.md#naming-the-message',
  trace: 'docs/guides/trace.md',
  topic: 'docs/start/getting-started.md#write-and-read-a-topic',
  'topic create': 'docs/reference/topic-settings.md',
  'topic alter': 'docs/reference/topic-settings.md',
  'topic describe': 'docs/reference/dependents.md#dependents',
  'topic delete': 'docs/guides/operations.md#before-you-delete-something',
  group: 'docs/start/getting-started.md#continue-where-you-stopped',
  'group describe': 'docs/guides/troubleshooting.md#a-group-falls-behind',
  'group reset': 'docs/guides/troubleshooting.md#reading-messages-again',
  'group delete': 'docs/guides/mistakes.md#a-reset-or-deleted-group',
  'group pause': 'docs/reference/client.md#retries-and-limits-for-consumer-groups',
  'group resume': 'docs/reference/client.md#retries-and-limits-for-consumer-groups',
  'group limit': 'docs/reference/client.md#retries-and-limits-for-consumer-groups',
  queue: 'docs/guides/queues.md',
  'queue describe': 'docs/guides/troubleshooting.md#a-queue-is-stuck',
  'queue counts': 'docs/reference/queues.md#states-of-messages',
  'queue messages': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue show': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue cancel': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue retry': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue remove': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue clean': 'docs/reference/cli.md#jobs-and-queue-messages',
  'queue alter': 'docs/reference/topic-settings.md#queue-settings',
  'queue purge': 'docs/guides/mistakes.md#a-purged-or-deleted-queue',
  'queue reset': 'docs/guides/mistakes.md#a-purged-or-deleted-queue',
  'queue delete': 'docs/guides/mistakes.md#a-purged-or-deleted-queue',
  'queue unpark': 'docs/guides/queues.md#keeping-order',
  dlq: 'docs/guides/queues.md#dead-letters',
  scheduled: 'docs/guides/delayed-messages.md#delayed-messages',
  repeat: 'docs/guides/delayed-messages.md#repeating-messages',
  undo: 'docs/reference/undo.md#commands-and-api',
  mqtt: 'docs/reference/mqtt.md#administration',
  cluster: 'docs/guides/cluster.md',
  'cluster tree': 'docs/contributing/runtime.md#crashes-and-shutdown',
  'cluster rebalance': 'docs/guides/cluster.md#balance',
  'cluster throttle': 'docs/guides/cluster.md#throttling-moves',
  'cluster recover': 'docs/guides/recovery.md#after-losing-a-majority-for-good',
  'cluster salvage': 'docs/guides/recovery.md#when-a-disk-goes-back-in-time',
  node: 'docs/guides/cluster.md#adding-and-removing-nodes',
  'node drain': 'docs/guides/cluster.md#moving-partitions',
  partition: 'docs/guides/cluster.md#moving-partitions',
  business: 'docs/guides/business-ids.md',
  'business move': 'docs/guides/business-ids.md#moving-the-stream',
  'business retire': 'docs/guides/business-ids.md#retiring-the-former-cluster',
  archive: 'docs/guides/remote-storage.md#the-archive',
  backup: 'docs/guides/backup.md',
  'backup create': 'docs/guides/backup.md#creating-backups',
  'backup verify': 'docs/guides/backup.md#a-nightly-job',
  'backup prune': 'docs/reference/backups.md#pruning',
  'backup restore': 'docs/guides/backup.md#restoring',
  connector: 'docs/reference/connectors.md#commands-and-api',
  'connector reload': 'docs/guides/connectors.md#changing-connectors',
  'connector replay': 'docs/guides/connectors.md#replays',
  'connector set-aside': 'docs/reference/connectors.md#setting-a-message-aside',
  'connector test': 'docs/guides/connectors.md#rules',
  'connector outbox-sql': 'docs/guides/outbox.md',
  mirror: 'docs/reference/mirrors.md#commands',
  'mirror create': 'docs/reference/mirrors.md#options',
  'mirror status': 'docs/reference/mirrors.md#what-a-disaster-would-cost',
  'mirror verify': 'docs/reference/mirrors.md#verification',
  'mirror promote': 'docs/reference/mirrors.md#promotion',
  'mirror reverse': 'docs/reference/mirrors.md#reversal',
  plugin: 'docs/guides/plugins.md#loading-plugins',
  'plugin new': 'docs/guides/plugins.md#examples',
  'plugin test': 'docs/guides/plugins.md#testing-a-plugin',
  actor: 'docs/guides/operating-actors.md#finding-a-stuck-actor',
  'actor ask': 'docs/reference/actor-operations.md',
  'actor set': 'docs/guides/operating-actors.md#repairing-an-actor',
  'actor delete': 'docs/guides/operating-actors.md#erasing-an-actor',
  'actor migrate': 'docs/guides/operating-actors.md#repairing-an-actor',
  app: 'docs/guides/apps.md',
  'app grant': 'docs/guides/apps.md#grants',
  'app revoke': 'docs/guides/apps.md#grants',
  'app alter': 'docs/guides/apps.md#limits',
  'app delete': 'docs/guides/apps.md#deletion',
  user: 'docs/guides/security.md',
  'user alter': 'docs/guides/security.md#changing-a-password-without-an-outage',
  acl: 'docs/guides/security.md#rights',
  'acl delegations': 'docs/reference/rights.md#indirect-access',
  'acl assign': 'docs/reference/rights.md#indirect-access',
  ban: 'docs/guides/security.md#bans',
  audit: 'docs/guides/security.md#audit-log',
  export: 'docs/guides/export-apply.md',
  apply: 'docs/guides/export-apply.md#what-apply-does',
  import: 'docs/README.md#move-in-and-connect-other-systems',
  'import mosquitto': 'docs/guides/from-mosquitto.md',
  'import rabbitmq': 'docs/guides/from-rabbitmq.md#step-1-import-the-definitions',
  log: 'docs/reference/cli.md#log',
  bench: 'docs/reference/cli.md#bench',
  chaos: 'docs/guides/chaos.md',
  status: 'docs/guides/troubleshooting.md',
  health: 'docs/guides/operations.md#health-checks',
  config: 'docs/reference/configuration.md#giving-a-setting',
  'config get': 'docs/reference/configuration.md#live-settings',
  'config set': 'docs/reference/configuration.md#live-settings',
  'config unset': 'docs/reference/configuration.md#live-settings',
  profile: 'docs/reference/cli.md#saved-connections',
  completion: 'docs/reference/cli.md',
};

/** The command's path, such as `callboard topic create`. */
export function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}

export function sectionOfCommand(command: Command): ManualSection {
  if (command.parent === null) return MANUAL_INDEX;
  return COMMAND_SECTIONS[fullName(command).replace('callboard ', '')] ?? sectionOfCommand(command.parent);
}

/** The end of a command's help. */
export function manualHelp(command: Command): string {
  const section = sectionOfCommand(command);
  return `
Manual, on the admin port of any running node and in this package:
  http://127.0.0.1:${DEFAULT_ADMIN_PORT}/${webPathOf(section)}
  ${fileUrlOf(section)}`;
}

/** The files of the sections that a text cites. A user's text may cite pages that are not ours. */
export const filesCitedIn = (text: string): URL[] =>
  text.includes('docs/') ? [...new Set(citedIn(text))].map(fileUrlOf).filter(existsSync) : [];

/**
 * The URL of the section that explains a failure. There is none after an interrupt, or if the command has itself found
 * the fault, such as a wrong argument, because its message then has the remedy.
 */
export function manualOfFailure(thrown: unknown, failure: Failure, command: Command): string | undefined {
  const { exitCode, code, message, hint = '' } = failure;
  if (exitCode === EXIT.interrupted) return undefined;
  const [cited] = filesCitedIn(`${message} ${hint}`);
  if (cited !== undefined) return cited.href;
  if (exitCode === EXIT.volumeFailed) return fileUrlOf('docs/reference/node.md#a-failed-volume').href;
  if (code === 'SETTINGS' || (code === 'FAILED' && command.name() === 'start'))
    return fileUrlOf('docs/guides/troubleshooting.md#a-node-does-not-start').href;
  const origin =
    thrown instanceof CommandError ? thrown.origin : thrown instanceof CallboardError ? { code } : undefined;
  if (origin?.code === undefined) return undefined;
  const section = sectionOfError(origin.code) ?? sectionOfCommand(command);
  return origin.portal === undefined ? fileUrlOf(section).href : `${origin.portal}/${webPathOf(section)}`;
}
