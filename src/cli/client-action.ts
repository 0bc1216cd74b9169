/** The common shape of most commands: one connection, and a result that is printed as text or JSON. */
import type { Command } from 'commander';
import type { Client } from '../client/client.ts';
import { type RequestLimits, withTimedClient, withTimeout } from './client.ts';
import { type CommandContext, globalsOf, print } from './command.ts';

/** `omission` says that a list is incomplete. It follows the text, and goes to standard error beside JSON. */
export type Work<Subject = Client> = (
  subject: Subject,
  limits: RequestLimits,
) => Promise<readonly [json: unknown, text: string, omission?: string]>;

/** @param prepare takes the command's arguments and options. It runs before connecting, so usage errors come first. */
export function clientAction<Arguments extends unknown[]>(
  context: CommandContext,
  self: Command,
  prepare: (...given: Arguments) => Work | Promise<Work>,
): Command {
  return withTimeout(self).action(async (...given) => {
    const [json, text, omission] = await withTimedClient(self, context, await prepare(...(given as Arguments)));
    const isJson = globalsOf(self, context).json;
    print(context, isJson, json, () => (omission ? `${text}\n${omission}` : text));
    if (isJson && omission) context.console.errors.write(`${omission}\n`);
  });
}
