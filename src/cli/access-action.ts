/** The common shape of the `user`, `acl`, `ban` and `audit` commands. */
import type { Command } from 'commander';
import type { Access } from '../client/index.ts';
import { type RequestLimits, withTimedClient, withTimeout } from './client.ts';
import { type CommandContext, globalsOf, print } from './command.ts';

export type AccessWork = (access: Access, limits: RequestLimits) => Promise<readonly [json: unknown, text: string]>;

/** `prepare` reads the arguments before connecting, so that a usage error needs no node. */
export function accessAction(
  context: CommandContext,
  target: Command,
  prepare: (self: Command) => AccessWork | Promise<AccessWork>,
): Command {
  return withTimeout(target).action(async () => {
    const work = await prepare(target);
    const [json, text] = await withTimedClient(target, context, (client, limits) => work(client.access(), limits));
    print(context, globalsOf(target, context).json, json, () => text);
  });
}
