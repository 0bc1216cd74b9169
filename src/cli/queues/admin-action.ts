/** The common shape of the queue commands: one admin call, whose result is printed as text or JSON. */

import type { Command } from 'commander';
import type { Admin } from '../../client/index.ts';
import { isLowerBound } from '../../client/queue/match-count.ts';
import type { Impact } from '../../model/operations/impact.ts';
import { clientAction, type Work } from '../client-action.ts';
import type { CommandContext } from '../command.ts';
import { plain } from '../record.ts';

export type AdminWork = Work<Admin>;

/** Like {@link clientAction}, for work that needs only the client's `admin()`. */
export function adminAction<Arguments extends unknown[]>(
  context: CommandContext,
  self: Command,
  prepare: (...given: Arguments) => AdminWork,
): Command {
  return clientAction(context, self, (...given: Arguments) => {
    const work = prepare(...given);
    return (client, limits) => work(client.admin(), limits);
  });
}

const CELL_CHARS_MAX = 48;

/** Shortens a key, value or header for a table, and quotes control characters. */
export function cell(content: Uint8Array | string | null): string {
  const text = plain(typeof content === 'string' ? Buffer.from(content) : content);
  return text.length > CELL_CHARS_MAX ? `${text.slice(0, CELL_CHARS_MAX - 3)}...` : text;
}

/** Precedes the count of a dry run that has not examined every message. */
export const atLeast = ({ notes }: Impact): string => (isLowerBound(notes) ? 'at least ' : '');
