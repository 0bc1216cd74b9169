/** `--dry-run`, and the output of the commands that delete, purge, reset, restore or promote. */
import type { Command } from 'commander';
import type { Impact } from '../model/operations/impact.ts';
import { impactLines, undoLines } from '../model/operations/impact-text.ts';
import { type CommandContext, printResult } from './command.ts';

export interface DryRunOption {
  readonly dryRun?: boolean;
  readonly final?: boolean;
}

export const withDryRun = (self: Command): Command =>
  self.option('--dry-run', 'show how many messages would be dropped or repeated, and for whom, and change nothing');

/** For the commands that can be undone. */
export const FINAL = ['--final', 'keep nothing for an undo, and free the space at once'] as const;

export interface Outcome {
  /** The fields that `--json` prints beside `impact`. */
  readonly result: object;
  /** Replaces the whole output of `--json`, for a command that has always printed a list. */
  readonly json?: readonly object[];
  /** What a real run says first, such as `Deleted orders.` */
  readonly done: string;
  /** What a dry run says first, such as `Would delete orders.` */
  readonly planned: string;
  readonly impact: Impact;
  /** The first line already states the whole impact. */
  readonly isSelfExplanatory?: true;
}

export function printOutcome(context: CommandContext, invoked: Command, outcome: Outcome): void {
  const { result, json, done, planned, impact } = outcome;
  const { dryRun = false } = invoked.opts<DryRunOption>();
  const lines = (outcome.isSelfExplanatory ? undoLines(impact) : impactLines(impact)).map((line) => `  ${line}`);
  printResult(context, invoked, json ?? { ...result, impact, ...(dryRun && { dryRun }) }, () =>
    (dryRun ? [planned, ...lines, 'Nothing was changed: this was a dry run.'] : [done, ...lines]).join('\n'),
  );
}
