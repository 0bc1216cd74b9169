/** The common shape of the commands that run an operation: `--dry-run`, one connection, and the printed impact. */
import type { Command } from 'commander';
import type { Client } from '../client/client.ts';
import type { Run } from '../client/operations/operation.ts';
import { withTimedClient, withTimeout } from './client.ts';
import type { CommandContext } from './command.ts';
import { type DryRunOption, type Outcome, printOutcome, withDryRun } from './impact.ts';

export type OperationWork = (client: Client, run: Run) => Promise<Outcome>;

/** @param prepare takes the command's arguments and options. It runs before connecting, so usage errors come first. */
export function operationAction<Arguments extends unknown[]>(
  context: CommandContext,
  self: Command,
  prepare: (...given: Arguments) => OperationWork,
): Command {
  return withTimeout(withDryRun(self)).action(async (...given) => {
    const work = prepare(...(given as Arguments));
    const { dryRun } = self.opts<DryRunOption>();
    printOutcome(
      context,
      self,
      await withTimedClient(self, context, (client, limits) => work(client, { dryRun, limits })),
    );
  });
}
