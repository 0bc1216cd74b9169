/**
 * An operation is an operator's command that drops or repeats messages, or removes something. Each is one function,
 * which the command line and the admin API share. It returns the impact, and with `dryRun` changes nothing.
 *
 * A dry run sends the real request with `validateOnly`, so that the broker checks the same rights and conditions. The
 * counts come from the calls that describe the subject. A failure to count never stops the command.
 */
import { impactUnknown, OPTIONAL_PREVIEW_MS } from '../../model/operations/dependents.ts';
import { type Effect, type Impact, NO_IMPACT } from '../../model/operations/impact.ts';
import { CallboardError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';

export interface Run {
  readonly dryRun?: boolean | undefined;
  readonly limits?: CallOptions;
}

export type Consumer = Pick<Effect, 'kind' | 'name'>;

/** Spread it into a request. */
export const validating = (run: Pick<Run, 'dryRun'>): { validateOnly?: true } =>
  run?.dryRun ? { validateOnly: true } : {};

/** Returns the error if `read` fails, unless the command was cancelled. */
export async function tryRead<T>(
  { dryRun, limits = {} }: Run,
  read: (limits: CallOptions) => Promise<T>,
): Promise<T | CallboardError> {
  const timeoutMs = dryRun ? limits.timeoutMs : Math.min(limits.timeoutMs ?? OPTIONAL_PREVIEW_MS, OPTIONAL_PREVIEW_MS);
  try {
    return await read({ ...limits, timeoutMs });
  } catch (error) {
    if (error instanceof CallboardError && !limits.signal?.aborted) return error;
    throw error;
  }
}

export const noting = (...notes: string[]): Impact => ({ ...NO_IMPACT, notes });

/** A failure becomes a note. */
export async function tryImpact(run: Run, count: (limits: CallOptions) => Promise<Impact>): Promise<Impact> {
  const impact = await tryRead(run, count);
  return impact instanceof CallboardError ? impactUnknown(impact) : impact;
}

export const dropping = (consumer: Consumer, dropped: number, ...notes: string[]): Impact => ({
  deleted: 0,
  effects: [{ ...consumer, dropped, repeated: 0 }],
  notes,
});

export const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);

/** Spread it into the action's requests. It is empty if the cluster keeps nothing. */
export type UndoField = { readonly undo?: string };

/** Picks the field from the options of a method. */
export const undoing = (options: UndoField | undefined): UndoField => (options?.undo ? { undo: options.undo } : {});
