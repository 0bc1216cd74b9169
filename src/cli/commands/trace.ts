/** `callboard trace`: shows where a message is stored, and what each group, queue and MQTT session has done with it. */
import type { Command } from 'commander';
import { printable } from '../../base/printable.ts';
import type { Recipient, Whereabouts } from '../../model/queues/trace.ts';
import { delayText, detailsOf, RECIPIENT_KINDS, recipientName, replicaText } from '../../model/queues/trace-text.ts';
import { callAdmin, withAdminUrl } from '../admin-api.ts';
import { type CommandContext, command, globalsOf, print } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { table } from '../output.ts';
import { parseCount } from '../parse.ts';
import { parseInstant } from '../position.ts';

interface Place {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

interface Traced extends Place {
  readonly timestamp: number;
  readonly key: string | null;
  readonly replicas: readonly { readonly node: number; readonly leader: boolean; readonly stored: boolean | null }[];
  readonly recipients: readonly (Recipient & Whereabouts & { readonly copy?: Place })[];
  readonly complete: boolean;
}

interface Traces {
  readonly items: Traced[];
  readonly delayed: (Pick<Traced, 'topic' | 'partition' | 'key'> & { handle: string; deliverAt: number })[];
  more: boolean;
}

const PAGE_MESSAGES = 10;

export function traceCommand(context: CommandContext): Command {
  const self = withAdminUrl(
    command('trace', 'Show where a message is, for every group, queue and MQTT session that should get it.', [
      'callboard trace orders --key A-17',
      'callboard trace orders --id 7f3a91 --json',
      'callboard trace orders --partition 0 --offset 1200',
    ]),
  );
  return self
    .argument('<topic>')
    .option('-k, --key <key>', 'the record key (an MQTT topic name, an AMQP routing key), or a word of the keys header')
    .option('--id <id>', 'the message-id header')
    .option('--since <time>', 'earliest timestamp: a time such as 2026-11-21T08:00Z, or an age such as 15min')
    .option('--until <time>', 'latest timestamp')
    .option('-p, --partition <number>', 'only this partition')
    .option('--offset <number>', 'with --partition: the message at this offset')
    .option('-n, --count <number>', 'most messages to trace', '10')
    .action(async (topic: string) => {
      const traces = await load(self, context, topic);
      const { json } = globalsOf(self, context);
      if (!json && traces.items.length + traces.delayed.length === 0)
        throw new CommandError(
          EXIT.failed,
          `no message in ${topic} matches`,
          'It may have another key or id, be in an open transaction, have been removed by retention or compaction, or never have been stored.',
        );
      print(context, json, traces, () => textOf(traces));
    });
}

async function load(self: Command, context: CommandContext, topic: string): Promise<Traces> {
  const flags = self.opts<Record<string, string | undefined>>();
  const [since, until] = [flags.since, flags.until].map((text) => parseInstant(text, Date.now()));
  const [partition, offset] = (['partition', 'offset'] as const).map((name) =>
    flags[name] === undefined ? undefined : parseCount(flags[name], 0, name),
  );
  const conditions = { key: flags.key, messageId: flags.id, since, until, offset };
  if (Object.values(conditions).every((value) => value === undefined))
    throw usage('no condition is given', 'Give --key, --id, --since, --until, or --partition with --offset.');
  if (offset !== undefined && partition === undefined) throw usage('--offset needs --partition');
  const count = parseCount(flags.count ?? '', 1, 'count');
  const traces: Traces = { items: [], delayed: [], more: true };
  for (let cursor: string | undefined; traces.more && traces.items.length < count; ) {
    const limit = Math.min(PAGE_MESSAGES, count - traces.items.length);
    const path = `/topics/${encodeURIComponent(topic)}/trace`;
    const query = { ...conditions, partition, cursor, limit };
    const page: Traces & { cursor: string } = await callAdmin(self, context, 'GET', path, query);
    traces.items.push(...page.items);
    traces.delayed.push(...page.delayed);
    traces.more = page.more;
    cursor = page.cursor;
  }
  return traces;
}

const showTime = (at: number): string => new Date(at).toJSON() ?? String(at);
const showKey = (key: string | null): string => (key === null ? 'no key' : `key ${printable(JSON.stringify(key))}`);
const showPlace = ({ topic, partition, offset }: Place): string => `${topic}, partition ${partition}, offset ${offset}`;

function textOf({ items, delayed, more }: Traces): string {
  return [
    ...items.map(messageText),
    ...delayed.map(
      ({ topic, partition, key, handle, deliverAt }) =>
        `${topic}, partition ${partition}, ${showKey(key)}\n${delayText(deliverAt, showTime)} (handle ${handle})`,
    ),
    ...(more ? ['More messages may match. Give --since or a higher --count.'] : []),
  ].join('\n\n');
}

function messageText({ timestamp, key, replicas, recipients, complete, ...place }: Traced): string {
  const rows = recipients.map((recipient) => ({
    recipient: RECIPIENT_KINDS[recipient.kind],
    name: recipientName(recipient),
    state: recipient.state,
    details: [detailsOf(recipient, showTime), recipient.copy && `copy in ${showPlace(recipient.copy)}`]
      .filter(Boolean)
      .join('; '),
  }));
  return [
    `${showPlace(place)}, ${showKey(key)}`,
    `timestamp ${showTime(timestamp)}, stored on ${replicas.map(replicaText).join(', ') || 'unknown nodes'}`,
    table(rows) || (complete ? 'No group, queue or session that you may see reads it.' : 'No recipient was found.'),
    ...(complete ? [] : ['Some recipients are missing: a coordinator did not answer, or there are too many.']),
  ].join('\n');
}
