/** The subcommands of `callboard queue` that list, show, cancel, retry and remove messages. */

import { printable } from '../../base/printable.ts';
import type { Admin, CleanState, ListOrder, MessageState, QueueEntry } from '../../client/index.ts';
import type { CallOptions } from '../../client/network/call.ts';
import { limitsOf } from '../../client/operation.ts';
import { CommandError, EXIT, usage } from '../exit.ts';
import type { OperationWork } from '../operation-action.ts';
import { counted, table } from '../output.ts';
import { parseDelay, parseLimit } from '../parse.ts';
import { isoTime, messageJson, plain } from '../record.ts';
import { type AdminWork, atLeast, cell } from './admin-action.ts';

const ENDINGS = {
  cancel: { done: 'Cancelled', key: 'cancelled', hint: 'Only an unfinished message can be cancelled.' },
  remove: { done: 'Removed', key: 'removed', hint: 'A running message can only be cancelled.' },
} as const;

const toJson = (entry: QueueEntry): object => ({ ...entry, message: JSON.parse(messageJson(entry.message)) });
const timeOf = (at: number | undefined): string | undefined => (at === undefined ? undefined : isoTime(at));

export const countMessages =
  (name: string): AdminWork =>
  async (admin, limits) => {
    const counts = await admin.queues.messages.counts(name, limits);
    return [counts, table([counts])];
  };

export function listMessages(
  name: string,
  options: { state: MessageState; limit?: string; cursor?: string; name?: string; order?: ListOrder },
): AdminWork {
  const { state, order } = options;
  const query = { state, order, limit: parseLimit(options.limit), cursor: options.cursor, name: options.name };
  return async (admin, limits) => {
    const { messages, cursor } = await admin.queues.messages.list(name, { ...query, ...limits });
    const rows = messages.map(({ id, job, attempts, finishedAt, dueAt, queuedAt, errors, message }) => ({
      id,
      ...(job && { name: cell(job.name) }),
      time: timeOf(finishedAt ?? dueAt ?? queuedAt) ?? '',
      attempts,
      error: cell(errors.at(-1)?.message ?? null),
      key: cell(message.key),
      value: cell(message.value),
    }));
    const more = cursor && `More may follow; continue with --cursor ${cursor}`;
    return [
      { messages: messages.map(toJson), cursor },
      [table(rows), more].filter(Boolean).join('\n') || `No ${state} messages found.`,
    ];
  };
}

async function find(admin: Admin, name: string, id: string, limits?: CallOptions): Promise<QueueEntry> {
  const entry = await admin.queues.messages.get(name, id, limits);
  if (entry === undefined) throw new CommandError(EXIT.refused, `${name} has no message ${printable(id)}`);
  return entry;
}

/** The text is indented, so that none of its lines can pass for a field or a heading. */
const section = (title: string, text: string): string => `${title}:\n  ${text.split('\n').join('\n  ')}`;

function entryText({ message, job, errors, worker, ...entry }: QueueEntry): string {
  const fields = {
    id: entry.id,
    name: job?.name,
    state: entry.state,
    reason: entry.reason,
    note: entry.mayBeOutdated && 'a later job with this id may have finished and been deleted',
    attempts: entry.attempts,
    worker: worker && `${worker.clientId || '-'} (${worker.protocol}, user ${worker.user}, ${worker.address})`,
    queued: timeOf(entry.queuedAt),
    due: timeOf(entry.dueAt),
    started: timeOf(job?.startedAt),
    finished: timeOf(entry.finishedAt),
    key: message.key === null ? undefined : plain(message.key),
    value: plain(message.value),
    progress: JSON.stringify(job?.progress),
    result: JSON.stringify(job?.result),
  };
  const lines = Object.entries(fields).flatMap(([name, value]) =>
    value === undefined ? [] : printable(`${name}: ${value}`),
  );
  const headers = message.headers.map(({ key, value }) => `${cell(key)}: ${cell(value)}`);
  return [
    lines.join('\n'),
    headers.length > 0 && section('headers', headers.join('\n')),
    job?.log.length && section('log', job.log.join('\n')),
    ...errors.map(({ attempt, message, stack }) =>
      section(`attempt ${attempt}`, stack?.includes(message) ? stack : [message, stack].filter(Boolean).join('\n')),
    ),
  ]
    .filter(Boolean)
    .join('\n\n');
}

export const showMessage =
  (name: string, id: string): AdminWork =>
  async (admin, limits) => {
    const entry = await find(admin, name, id, limits);
    return [toJson(entry), entryText(entry)];
  };

const wrongState = ({ state }: QueueEntry, id: string, hint: string): CommandError =>
  new CommandError(EXIT.refused, `message ${printable(id)} is ${state}`, hint);

export const endMessageWork =
  (action: keyof typeof ENDINGS) =>
  (name: string, id: string): OperationWork =>
  async (client, run) => {
    const { done, key, hint } = ENDINGS[action];
    const admin = client.admin();
    if (!(await admin.queues.messages[action](name, id, run)))
      throw wrongState(await find(admin, name, id, limitsOf(run)), id, hint);
    const what = `${id} in ${name}.`;
    return { result: { name, [key]: id }, done: `${done} ${what}`, planned: `Would ${action} ${what}` };
  };

export function retryMessages(
  name: string,
  id: string | undefined,
  options: { failed?: true; name?: string },
): AdminWork {
  if ((id === undefined) === (options.failed === undefined)) throw usage('give either an id or --failed');
  if (id !== undefined && options.name !== undefined) throw usage('--name needs --failed');
  return async (admin, limits) => {
    const { messages } = admin.queues;
    if (id === undefined) {
      const count = await messages.retryFailed(name, { name: options.name, ...limits });
      return [{ name, count }, `Retried ${counted(count, 'failed message')} in ${name}.`];
    }
    if (await messages.retry(name, id, limits)) return [{ name, retried: id }, `Retried ${id} in ${name}.`];
    const hint = 'Only a delayed, retrying or failed message can be retried.';
    throw wrongState(await find(admin, name, id, limits), id, hint);
  };
}

export function cleanMessages(
  name: string,
  { state, olderThan }: { state: CleanState; olderThan?: string },
): OperationWork {
  if (/^\s*0*[1-9]\d*\s*$/.test(olderThan ?? ''))
    throw usage(`--older-than needs a unit, as in ${olderThan?.trim()}d or ${olderThan?.trim()}h`);
  const olderThanMs = olderThan === undefined ? undefined : parseDelay(olderThan);
  return async (client, run, impact) => {
    const count = await client.admin().queues.messages.clean(name, state, { olderThanMs, ...run });
    const what = `${atLeast(impact())}${counted(count, `${state} message`)} from ${name}.`;
    return { result: { name, count }, done: `Removed ${what}`, planned: `Would remove ${what}` };
  };
}
