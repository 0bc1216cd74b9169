/** `callboard import rabbitmq`: takes over a definitions file. */

import type { Command } from 'commander';
import type { DefinitionsPlan, Note } from '../../admin/rabbitmq/import-plan.ts';
import { nestsTooDeep } from '../../base/json.ts';
import { parseJsonFile } from '../../base/json-file.ts';
import { decodeText } from '../../base/text-file.ts';
import { MIB } from '../../model/limits.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { readLimitedFile } from '../read-limited.ts';

const FILE_BYTES_MAX = 256 * MIB;
const EXPORT_HINT = 'Write the file with rabbitmqctl export_definitions definitions.json.';

function readJson(path: string): unknown {
  const text = decodeText(readLimitedFile(path, FILE_BYTES_MAX));
  if (nestsTooDeep(text)) throw new Error('it nests too deep');
  return parseJsonFile(text);
}

async function readPlan(path: string, vhost: string | undefined): Promise<DefinitionsPlan> {
  const { planDefinitions } = await import('../../admin/rabbitmq/import-plan.ts');
  try {
    return planDefinitions(readJson(path), vhost);
  } catch (error) {
    throw usage(`cannot import ${path}: ${(error as Error).message}`, EXPORT_HINT);
  }
}

function countsOf({ vhosts, users, permissions, changes }: DefinitionsPlan): Record<string, number> {
  const count = (kind: string): number => changes.filter(({ change }) => change.change === kind).length;
  return {
    vhosts: vhosts.size,
    users: users.length,
    permissions: permissions.length,
    policies: count('policy'),
    exchanges: count('exchange'),
    queues: count('queue'),
    bindings: count('bind'),
  };
}

const section = (title: string, notes: readonly Note[]): string[] =>
  notes.length === 0
    ? []
    : ['', title, ...notes.map(({ at, message }) => `  ${at}: ${message}`.replace(/\p{Cc}/gu, '?'))];

export function rabbitmqImport(context: CommandContext): Command {
  const target = command('rabbitmq', "Import RabbitMQ's virtual hosts, users, permissions, policies and topology.", [
    'callboard import rabbitmq definitions.json --dry-run',
    'callboard import rabbitmq definitions.json',
  ])
    .argument('<file>', 'the output of rabbitmqctl export_definitions')
    .option('--vhost <name>', 'the existing virtual host to import into, for the export of a single one')
    .option('--dry-run', 'report what would be imported; needs no node');
  return withTimeout(target).action(async (path: string) => {
    const { vhost, dryRun = false } = target.opts<{ vhost?: string; dryRun?: boolean }>();
    const plan = await readPlan(path, vhost);
    const { applyDefinitions } = await import('../../admin/rabbitmq/import.ts');
    const { Management } = await import('../../admin/rabbitmq/management.ts');
    const { failures, notes: later } = dryRun
      ? { failures: [], notes: [] }
      : await withTimedClient(target, context, (client, limits) =>
          applyDefinitions(new Management(client, limits), plan),
        );
    const counts = countsOf(plan);
    const notes = [...plan.notes, ...later].map(({ at, message }) => ({ at, message }));
    const listed = Object.entries(counts).map(([kind, count]) => `${kind} ${count}`);
    printResult(context, target, { dryRun, counts, notes, failures }, () =>
      [
        `${dryRun ? 'Would import' : failures.length > 0 ? 'Tried to import' : 'Imported'}: ${listed.join(', ')}.`,
        ...section('Not taken as it was:', notes),
        ...section('Refused by the broker:', failures),
      ].join('\n'),
    );
    if (failures.length > 0)
      throw new CommandError(
        EXIT.failed,
        `the broker has refused ${failures.length} of the definitions`,
        'Remove the causes, and run the import again.',
      );
  });
}
