/**
 * Runs Kafka's CLI tools against the broker and checks their output: create a topic, run the producer and consumer
 * performance tools, read with the console consumer, and confirm that the group has no lag.
 */
import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { Unsupported } from './driver.ts';
import type { ScenarioContext } from './stage.ts';

const PARTITIONS = 6;
const MESSAGES = 100_000;
const MESSAGE_BYTES = 1_024;
const TOOL_MS_MAX = 300_000;
/** Idle timeout passed to the tools. */
const QUIET_MS_MAX = 120_000;
/** Only the last characters of a tool's output are kept. */
const CHARS_KEPT = 4_000;

interface Said {
  readonly lines: number;
  readonly text: string;
}

/** Runs a tool and returns its output. Throws on a non-zero exit code. */
async function said([program = '', ...args]: readonly string[]): Promise<Said> {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], timeout: TOOL_MS_MAX });
  let [lines, text, errors] = [0, '', ''];
  child.stdout.on('data', (chunk: Buffer) => {
    for (let at = chunk.indexOf(10); at >= 0; at = chunk.indexOf(10, at + 1)) lines++;
    text = (text + chunk.toString()).slice(-CHARS_KEPT);
  });
  child.stderr.on('data', (chunk: Buffer) => {
    errors = (errors + chunk.toString()).slice(-CHARS_KEPT);
  });
  const code = await new Promise((resolve, reject) => child.once('error', reject).once('close', resolve));
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${text}${errors}`);
  return { lines, text };
}

export async function commandLine({ deployment, client, topic }: ScenarioContext): Promise<void> {
  const { tools } = client;
  if (tools === undefined) throw new Unsupported('this client has no CLI tools');
  const tool = (name: string, ...args: readonly string[]): Promise<Said> =>
    said([...tools, `org.apache.kafka.tools.${name}`, ...args]);
  const server = ['--bootstrap-server', deployment.kafka];
  const count = String(MESSAGES);

  await tool('TopicCommand', ...server, '--create', '--topic', topic, '--partitions', String(PARTITIONS));
  const described = await tool('TopicCommand', ...server, '--describe', '--topic', topic);
  match(described.text, new RegExp(`PartitionCount: ${PARTITIONS}\\b`));

  const sized = ['--num-records', count, '--record-size', String(MESSAGE_BYTES), '--throughput', '-1'];
  const to = ['--producer-props', `bootstrap.servers=${deployment.kafka}`];
  const produced = await tool('ProducerPerformance', '--topic', topic, ...sized, ...to);
  match(produced.text, new RegExp(`^${count} records sent`, 'm'));

  const read = ['--messages', count, '--timeout', String(QUIET_MS_MAX), '--hide-header'];
  const consumed = await tool('ConsumerPerformance', ...server, '--topic', topic, ...read);
  // Columns: start, end, MB, MB/s, records, …
  equal(consumed.text.split(',')[4]?.trim(), count, consumed.text);

  const group = ['--group', `console-of-${topic}`];
  const all = ['--from-beginning', '--max-messages', count];
  const shown = await tool('consumer.ConsoleConsumer', ...server, '--topic', topic, ...group, ...all);
  equal(shown.lines, MESSAGES, 'wrong number of lines from the console consumer');

  const patient = ['--timeout', String(QUIET_MS_MAX)];
  const lag = await tool('consumer.group.ConsumerGroupCommand', ...server, '--describe', ...group, ...patient);
  // Columns: group, topic, partition, committed offset, end offset, lag, …
  const rows = lag.text.split('\n').flatMap((line) => (line.includes(` ${topic} `) ? [line.trim().split(/\s+/)] : []));
  equal(rows.length, PARTITIONS, lag.text);
  const ends = await tool('GetOffsetShell', ...server, '--topic', topic);
  deepEqual(rows.map((cells) => `${topic}:${cells[2]}:${cells[4]}`).sort(), ends.text.trim().split('\n').sort());
  // In a cluster, a new leader's epoch marker can take an offset.
  const offsets = rows.reduce((sum, cells) => sum + Number(cells[4]), 0);
  if (deployment.nodes.length === 1) equal(offsets, MESSAGES, lag.text);
  // The group has read exactly as many records as were sent, so a duplicate would leave a lag.
  equal(rows.map((cells) => cells[5]).join(), Array(PARTITIONS).fill('0').join(), lag.text);

  await tool('TopicCommand', ...server, '--delete', '--topic', topic);
}
