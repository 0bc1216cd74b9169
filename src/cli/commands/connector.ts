/** `callboard connector`: lists, describes, pauses, resumes, reloads and tests the connectors of all nodes. */

import type { Command } from 'commander';
import { printable, printableLines } from '../../base/printable.ts';
import {
  type ConnectorSample,
  type ConnectorStatus,
  SAMPLES_MAX,
  type SampleResult,
} from '../../model/components/connectors.ts';
import { OUTBOX_TABLE, OUTBOX_TABLE_HELP, outboxDefinition, outboxTablesOf } from '../../model/components/outbox.ts';
import { MIB } from '../../model/limits.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, collect, command, printResult } from '../command.ts';
import { usage } from '../exit.ts';
import { sinceText, table } from '../output.ts';
import { parsePair } from '../parse.ts';
import { readLimitedText, TooLargeError } from '../read-limited.ts';
import { replayCommand, setAsideCommand } from './connector-repairs.ts';

const SAMPLE_BYTES_MAX = MIB / 2;
const ERROR_CHARS_SHOWN = 80;
const ABOUT_ONE = {
  describe: ["Show a connector's definition, progress on each node and problems.", 'describeConnector'],
  pause: ['Stop a connector on every node until it is resumed.', 'pauseConnector'],
  resume: ['Continue a paused connector where it stopped.', 'resumeConnector'],
} as const;

export function connectorCommand(context: CommandContext): Command {
  const parent = command('connector', 'List, describe, pause, resume, reload, test and repair connectors.', [
    'callboard connector list',
    `callboard connector test hot-sensors '{"device":"a","temp":35}'`,
  ]);
  const ofAll = (name: string, summary: string, method: 'listConnectors' | 'reloadConnectors'): Command =>
    clientAction(context, command(name, summary, [`callboard connector ${name}`]), () => async (client, limits) => {
      const all = await client.admin()[method](limits);
      return [all, listText(all)];
    });
  parent.addCommand(ofAll('list', "Show each connector's state, lag, rate and last error.", 'listConnectors'));
  for (const [action, [summary, method]] of Object.entries(ABOUT_ONE)) {
    const self = command(action, summary, [`callboard connector ${action} hot-sensors`]);
    clientAction(context, self.argument('<name>', "the connector's name"), (name: string) => async (client, limits) => {
      const status = await client.admin()[method](name, limits);
      const done = `${action === 'pause' ? 'Paused' : 'Resumed'} ${name}.`;
      return [status, action === 'describe' ? describeText(status) : done];
    });
    parent.addCommand(self);
  }
  return parent
    .addCommand(ofAll('reload', "Apply each node's settings file now, and report what it refuses.", 'reloadConnectors'))
    .addCommand(replayCommand(context))
    .addCommand(setAsideCommand(context))
    .addCommand(testCommand(context))
    .addCommand(outboxSqlCommand(context));
}

function outboxSqlCommand(context: CommandContext): Command {
  const self = command('outbox-sql', 'Print the SQL that creates the tables of a PostgreSQL outbox. Needs no node.', [
    'callboard connector outbox-sql',
    'callboard connector outbox-sql shop.outbox',
  ]).argument('[table]', "the table's name", OUTBOX_TABLE);
  return self.action((name: string) => {
    const tables = outboxTablesOf(name);
    if (tables === undefined) throw usage(`the table is "${printable(name)}"; expected ${OUTBOX_TABLE_HELP}`);
    const sql = outboxDefinition(tables);
    printResult(context, self, { sql }, () => sql);
  });
}

interface TestFlags {
  readonly file?: string;
  readonly key?: string;
  readonly topic?: string;
  readonly header: readonly string[];
  readonly base64?: true;
  readonly where?: string;
  readonly map?: string;
}

function testCommand(context: CommandContext): Command {
  const self = withTimeout(
    command('test', "Run a connector's rule on sample messages. Nothing is written.", [
      `callboard connector test hot-sensors '{"device":"a","temp":35}'`,
      `callboard connector test hot-sensors --file samples.jsonl --where '$.temp > 40'`,
    ]),
  )
    .argument('<name>', "the connector's name")
    .argument('[values...]', 'the samples; without any, each line of --file or of the standard input')
    .option('-f, --file <path>', 'read the samples from this file, one on each line')
    .option('-k, --key <key>', 'the key of every sample')
    .option('-H, --header <name=value>', 'a header of every sample (repeatable)', collect, [])
    .option('--topic <name>', "the samples' topic, if not the connector's first")
    .option('--base64', 'the samples are base64, such as of Avro values')
    .option('--where <filter>', "try this instead of the connector's")
    .option('--map <expression>', "try this instead of the connector's");
  return self.action(async (name: string, given: string[], flags: TestFlags) => {
    const { file, header, key, topic, base64, where, map } = flags;
    if (given.length > 0 && file !== undefined) throw usage('give samples as arguments or with --file, not both');
    const values = given.length > 0 ? given : await readLines(file, context);
    if (values.length === 0 || values.length > SAMPLES_MAX)
      throw usage(`there are ${values.length} samples; expected 1 to ${SAMPLES_MAX}`);
    const headers = header.map((pair) => parsePair(pair, 'header')).map(([key, value]) => ({ key, value }));
    const shared = { headers, ...(key !== undefined && { key }), ...(topic && { topic }), ...(base64 && { base64 }) };
    const samples = values.map((value): ConnectorSample => ({ value, ...shared }));
    const test = { samples, ...(where !== undefined && { where }), ...(map !== undefined && { map }) };
    const results = await withTimedClient(self, context, (client, limits) =>
      client.admin().testConnector(name, test, limits),
    );
    printResult(context, self, results, () => results.flatMap(resultLines).join('\n'));
  });
}

async function readLines(file: string | undefined, { console: { input } }: CommandContext): Promise<string[]> {
  if (file === undefined && input.isTTY)
    throw usage('no samples', 'Give them as arguments, with --file, or through a pipe.');
  try {
    const text = await readLimitedText(file ?? input, SAMPLE_BYTES_MAX);
    return text.split(/\r\n?|\n/).filter((line) => line !== '');
  } catch (error) {
    if (error instanceof TooLargeError)
      throw usage(`cannot read the samples: they have more than ${SAMPLE_BYTES_MAX} bytes`);
    throw usage(`cannot read the samples: ${(error as Error).message}`);
  }
}

function resultLines({ outcome, outputs, error }: SampleResult, index: number): string[] {
  const texts = outputs.map(({ value, base64, topic, key }) => {
    const place = topic === undefined ? '' : ` to ${topic}${key === undefined ? '' : ` with key ${key}`}`;
    return `passed${place}: ${base64 ? '(base64) ' : ''}${value ?? '(tombstone)'}`;
  });
  const lines =
    outcome === 'passed'
      ? texts
      : [outcome === 'refused' ? `dead letter: ${error}` : `filtered out${error ? `: ${error}` : ''}`];
  return lines.map((line) => `${index + 1}  ${printable(line)}`);
}

const shortened = (text: string): string =>
  text.length > ERROR_CHARS_SHOWN ? `${text.slice(0, ERROR_CHARS_SHOWN)}…` : text;

function listText(all: readonly ConnectorStatus[]): string {
  if (all.length === 0) return 'No connectors. Define them under "connectors:" in the settings file of each node.';
  const rows = all.map(({ name, state, from, to, lag, rate, deadLetters, lastError, lastErrorAt }) => ({
    ...{
      name,
      state,
      from: from || '-',
      to: to || '-',
      lag: lag ?? '-',
      rate: `${rate}/s`,
      refused: deadLetters,
    },
    'last error': lastError === '' ? '-' : `${new Date(lastErrorAt).toISOString()} ${shortened(lastError)}`,
  }));
  const problems = all.flatMap(({ name, problems, stalledSince }) => [
    ...problems.slice(0, 3).map((text) => `${name}: ${printable(text)}`),
    ...(stalledSince === undefined ? [] : [`${name}: no progress${sinceText(stalledSince)}`]),
  ]);
  return [table(rows), ...problems].join('\n');
}

function describeText(status: ConnectorStatus): string {
  const { name, state, from, to, lag, rate, written, filtered, deadLetters, missed, lastError, lastErrorAt, nodes } =
    status;
  const facts = {
    ...{ connector: name, state, from: from || '-', to: to || '-', lag: lag ?? '-', rate: `${rate}/s` },
    ...(status.stalledSince !== undefined && { 'no progress': sinceText(status.stalledSince).trim() }),
    messages: `${written} written, ${filtered} filtered out${missed > 0 ? `, ${missed} deleted before they were read` : ''}`,
    'dead letters': `${deadLetters} since the nodes started, in ${status.deadLetterTopic}`,
    group: status.group,
    'last error': lastError === '' ? '-' : `${new Date(lastErrorAt).toISOString()} ${lastError}`,
  };
  const rows = nodes.map(({ node, state, partitions, lag, rate, restarts, memoryBytes }) => ({
    ...{ node, state, partitions, lag: lag ?? '-', rate: `${rate}/s`, restarts },
    memory: `${Math.round(memoryBytes / MIB)} MiB`,
  }));
  const definitions = [...new Set(nodes.map(({ definition }) => definition))].filter((json) => json !== '');
  const shown = definitions.map((json) => {
    const ids = nodes.filter(({ definition }) => definition === json).map(({ node }) => node);
    const members = Object.entries(JSON.parse(json)).map(
      ([key, value]) => `  ${key}: ${typeof value === 'string' ? value.trim() : JSON.stringify(value)}`,
    );
    return printableLines(
      [`definition${definitions.length > 1 ? ` on node ${ids.join(', ')}` : ''}`, ...members].join('\n'),
    );
  });
  const lines = Object.entries(facts).map(([fact, value]) => `${fact.padEnd(14)}${printable(String(value))}`);
  const problems = status.problems.map((text) => `${'problem'.padEnd(14)}${printable(text)}`);
  return [[...lines, ...problems].join('\n'), table(rows), ...shown].join('\n\n');
}
