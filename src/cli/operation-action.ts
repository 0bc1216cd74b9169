/** The common shape of the destructive commands: `--dry-run`, one connection, and the printed impact. */
import type { Command } from 'commander';
import type { Client } from '../client/client.ts';
import { conditionOf, type VersionOption } from '../client/network/call.ts';
import type { DestructiveOptions } from '../client/operation.ts';
import { type Impact, NO_IMPACT } from '../model/operations/impact.ts';
import { withTimedClient, withTimeout } from './client.ts';
import type { CommandContext } from './command.ts';
import { type DryRunOption, type Outcome, printOutcome, withDryRun } from './impact.ts';

/** `run` has the options for the client's destructive method, and `impact` then returns what that has reported. */
export type OperationWork = (
  client: Client,
  run: DestructiveOptions,
  impact: () => Impact,
) => Promise<Omit<Outcome, 'impact'> & Partial<Outcome>>;

export const IF_VERSION = ['--if-version <version>', 'refuse if the version is no longer this one'] as const;

/**
 * @param prepare takes the command's arguments and options. It runs before connecting, so usage errors come first. It
 * returns a list for a command that takes several names.
 */
export function operationAction<Arguments extends unknown[]>(
  context: CommandContext,
  self: Command,
  prepare: (...given: Arguments) => OperationWork | OperationWork[] | Promise<OperationWork[]>,
): Command {
  return withTimeout(withDryRun(self)).action(async (...given) => {
    const works = [await prepare(...(given as Arguments))].flat();
    await withTimedClient(self, context, async (client, limits) => {
      const options = self.opts<DryRunOption & VersionOption>();
      for (const work of works) {
        let impact = NO_IMPACT;
        const onImpact = (reported: Impact): void => {
          impact = reported;
        };
        const run = { ...limits, dryRun: options.dryRun, final: options.final, ...conditionOf(options), onImpact };
        const outcome = await work(client, run, () => impact);
        printOutcome(context, self, { impact, ...outcome });
      }
    });
  });
}
