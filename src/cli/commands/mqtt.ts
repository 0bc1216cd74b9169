/** `callboard mqtt`: searches and deletes MQTT sessions and retained messages. */

import { type Command, Option } from 'commander';
import { printable } from '../../base/printable.ts';
import { deleteRetained } from '../../client/retained.ts';
import {
  MQTT_PAGE_MAX,
  type RetainedReport,
  SESSION_STATES,
  type SessionReport,
  type SessionSelection,
} from '../../model/mqtt/reports.ts';
import { clientAction } from '../client-action.ts';
import { type CommandContext, command } from '../command.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import { operationAction } from '../operation-action.ts';
import { counted, type Row, table } from '../output.ts';

type Page<Item> = { readonly total: number; readonly items: readonly Item[] };

const PAYLOAD_CHARS = 60;

export function mqttCommand(context: CommandContext): Command {
  const group = (name: string, summary: string, example: string, ...makers: (typeof listSessions)[]): Command =>
    makers.reduce(
      (self, make) => self.addCommand(make(context)),
      command(name, summary, [`callboard mqtt ${name} ${example}`]),
    );
  return command('mqtt', 'Manage MQTT sessions and retained messages.', [
    'callboard mqtt session list --state offline',
    "callboard mqtt retained list 'home/#'",
  ])
    .addCommand(
      group('session', 'Search, describe and delete sessions.', 'list', listSessions, describeSession, removeSession),
    )
    .addCommand(group('retained', 'List and delete retained messages.', 'list', listRetained, removeRetained));
}

const withLimit = (target: Command): Command => target.option('--limit <count>', 'show at most this many');

function limitOf(target: Command): number {
  const { limit } = target.opts<{ limit?: string }>();
  if (limit === undefined) return Infinity;
  if (!/^[1-9]\d{0,6}$/.test(limit)) throw usage(`--limit must be a whole number from 1 to 9999999, got "${limit}"`);
  return Number(limit);
}

async function collect<Item>(
  limit: number,
  load: (last: Item | undefined, limit: number) => Promise<Page<Item>>,
): Promise<Page<Item>> {
  const items: Item[] = [];
  for (;;) {
    const page = await load(items.at(-1), Math.min(MQTT_PAGE_MAX, limit - items.length));
    items.push(...page.items);
    if (page.items.length === 0 || items.length >= Math.min(limit, page.total)) return { total: page.total, items };
  }
}

function shown<Item>({ total, items }: Page<Item>, noun: string, rowOf: (item: Item) => Row): string {
  if (items.length === 0) return `No ${noun}.`;
  return (
    table(items.map(rowOf)) + (total > items.length ? `\n${items.length} of ${total} ${noun}; --limit shows more.` : '')
  );
}

const timeOf = (ms: number | null): string => (ms === null ? '' : (new Date(ms).toJSON() ?? ''));
const noSession = (clientId: string): CommandError =>
  new CommandError(EXIT.refused, `there is no MQTT session ${clientId}`, 'See "callboard mqtt session list".');

const sessionRow = ({ connection, ...session }: SessionReport): Row => ({
  client: session.clientId,
  state: connection ? `connected to node ${connection.node}` : 'offline',
  user: connection?.user ?? session.user ?? '',
  address: connection?.address ?? '',
  subscriptions: session.subscriptions,
  queued: session.queued,
  inflight: session.inflight,
  expires: timeOf(session.expiresAt),
});

function listSessions(context: CommandContext): Command {
  const target = command('list', 'List sessions, with the messages that wait for each.', [
    'callboard mqtt session list meter- --state offline',
  ])
    .argument('[text]', 'only sessions with this text in the client id, user, address or a subscription')
    .addOption(new Option('--state <state>', 'only these sessions').choices(SESSION_STATES).default('all'))
    .option('--most-queued', 'list the sessions with the most queued messages first');
  return clientAction(context, withLimit(target), (search: string = '') => {
    const { state, mostQueued } = target.opts<Pick<SessionSelection, 'state'> & { mostQueued?: true }>();
    const most = limitOf(target);
    return async (client, limits) => {
      const page = await collect<SessionReport>(most, (last, limit) => {
        const order = mostQueued && ({ sort: '-queued', ...(last && { afterQueued: last.queued }) } as const);
        return client.call(
          { call: 'mqttSessions', state, search, after: last?.clientId ?? '', limit, ...order },
          limits,
        );
      });
      return [page, shown(page, 'sessions', sessionRow)];
    };
  });
}

function describeSession(context: CommandContext): Command {
  const target = command('describe', "Show a session's subscriptions and backlog.", [
    'callboard mqtt session describe meter-7',
  ]);
  return clientAction(context, target.argument('<client-id>'), (clientId: string) => async (client, limits) => {
    const { session } = await client.call({ call: 'mqttSession', clientId }, limits);
    if (session === null) throw noSession(clientId);
    return [
      session,
      `${table([sessionRow(session)])}\n\n${session.filters.length > 0 ? table(session.filters) : 'No subscriptions.'}`,
    ];
  });
}

function removeSession(context: CommandContext): Command {
  const target = command('delete', 'Disconnect a client, and discard its subscriptions and undelivered messages.', [
    'callboard mqtt session delete meter-7',
  ]);
  return operationAction(context, target.argument('<client-id>'), (clientId: string) => async (client, how) => {
    const { found } = await client.operate({ call: 'deleteMqttSession', clientId }, how);
    if (!found) throw noSession(clientId);
    const what = `the session ${printable(clientId)}.`;
    return { result: { clientId }, done: `Deleted ${what}`, planned: `Would delete ${what}` };
  });
}

const retainedRow = ({ name, qos, bytes, timestamp, expiresAt, payload }: RetainedReport): Row => ({
  name,
  qos,
  bytes: bytes ?? '',
  published: timeOf(timestamp),
  expires: timeOf(expiresAt),
  payload: payload?.slice(0, PAYLOAD_CHARS) ?? '',
});

function listRetained(context: CommandContext): Command {
  const target = command('list', 'List retained messages.', ["callboard mqtt retained list 'home/+/temperature'"]);
  withLimit(target.argument('[filter]', 'an MQTT topic filter', '#'));
  return clientAction(context, target, (filter: string) => {
    const most = limitOf(target);
    return async (client, limits) => {
      const page = await collect<RetainedReport>(most, (last, limit) =>
        client.call({ call: 'mqttRetained', filter, after: last?.name ?? '', limit }, limits),
      );
      return [page, shown(page, 'retained messages', retainedRow)];
    };
  });
}

function removeRetained(context: CommandContext): Command {
  const target = command('delete', 'Delete the retained messages that a filter matches. Subscribers are not told.', [
    "callboard mqtt retained delete 'home/old-lamp/#'",
  ]);
  target.argument('<filter>', 'an MQTT topic filter');
  return operationAction(context, target, (filter: string) => async (client, how) => {
    const impact = await deleteRetained(client, filter, how);
    const { deleted } = impact;
    const what = `${counted(deleted, 'retained message')}.`;
    return {
      result: { deleted },
      done: `Deleted ${what}`,
      planned: `Would delete ${what}`,
      impact,
      isSelfExplanatory: true,
    };
  });
}
