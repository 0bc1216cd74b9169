/** Asks before a deletion, or another change that cannot be taken back. */
import { createInterface } from 'node:readline/promises';
import type { CommandContext } from './command.ts';
import { CommandError, EXIT } from './exit.ts';

export const canConfirm = ({ console }: CommandContext): boolean => !!console.input.isTTY && !!console.errors.isTTY;

/** Asks for confirmation on a terminal. Scripts are not prompted. */
export async function confirm(
  context: CommandContext,
  question: string,
  declined = 'nothing was deleted',
): Promise<void> {
  if (!canConfirm(context)) return;
  const { console, signal } = context;
  const terminal = createInterface({ input: console.input, output: console.errors });
  try {
    const response = await terminal.question(`${question} [y/N] `, { signal });
    if (!/^y(es)?$/i.test(response.trim())) throw new CommandError(EXIT.failed, declined);
  } catch (error) {
    // During a prompt, readline receives Ctrl-C as a key press and throws AbortError; no signal is raised.
    const isKey = error instanceof Error && error.name === 'AbortError';
    throw isKey ? new CommandError(EXIT.interrupted, 'interrupted') : error;
  } finally {
    terminal.close();
  }
}
