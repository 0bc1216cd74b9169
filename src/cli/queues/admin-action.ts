/** The common shape of the queue commands: one admin call, whose result is printed as text or JSON. */
import type { Command } from 'commander';
import type { Admin, MatchCount } from '../../client/index.ts';
import { type RequestLimits, withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, globalsOf, print } from '../command.ts';
import { plain } from '../record.ts';

/** `omission` says that a list is incomplete. It follows the text, and goes to standard error beside JSON. */
export type AdminWork = (
  admin: Admin,
  limits: RequestLimits,
) => Promise<readonly [json: unknown, text: string, omission?: string]>;

/** @param prepare takes the command's arguments and options. It runs before connecting, so usage errors come first. */
export function adminAction<Arguments extends unknown[]>(
  context: CommandContext,
  self: Command,
  prepare: (...given: Arguments) => AdminWork,
): Command {
  return withTimeout(self).action(async (...given) => {
    const work = prepare(...(given as Arguments));
    const [json, text, omission] = await withTimedClient(self, context, (client, limits) =>
      work(client.admin(), limits),
    );
    const isJson = globalsOf(self, context).json;
    print(context, isJson, json, () => (omission ? `${text}\n${omission}` : text));
    if (isJson && omission) context.console.errors.write(`${omission}\n`);
  });
}

const CELL_CHARS_MAX = 48;

/** Shortens a key, value or header for a table, and quotes control characters. */
export function cell(content: Uint8Array | string | null): string {
  const text = plain(typeof content === 'string' ? Buffer.from(content) : content);
  return text.length > CELL_CHARS_MAX ? `${text.slice(0, CELL_CHARS_MAX - 3)}...` : text;
}

/** Precedes the count of a dry run that has not examined every message. */
export const atLeast = ({ count, countMax }: MatchCount): string => (count < countMax ? 'at least ' : '');

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
