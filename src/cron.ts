/** Evaluates cron expressions for the scheduler. The library loads on first use. */
import { createRequire } from 'node:module';
import { failed, ok } from './model/faults.ts';
import type { CompileCron } from './model/repeat.ts';
import { quoteShort } from './model/text.ts';

export const compileCron: CompileCron = (cron, timezone) => {
  const { Cron }: typeof import('croner') = createRequire(import.meta.url)('croner');
  try {
    new Intl.DateTimeFormat('en', { timeZone: timezone });
  } catch {
    return failed('INVALID_REQUEST', `timeZone is ${quoteShort(timezone)}; expected a name such as Europe/Berlin`);
  }
  try {
    // The library would take this for a single date.
    if (cron.includes(':')) throw new Error('a field contains a colon');
    const pattern = new Cron(cron, { timezone });
    return ok((after) => pattern.nextRun(new Date(after))?.getTime() ?? null);
  } catch (error) {
    const reason = (error as Error).message.replace(/^CronPattern: /, '');
    return failed(
      'INVALID_REQUEST',
      `cron ${quoteShort(cron)} is not an expression such as "0 9 * * MON-FRI": ${reason}`,
    );
  }
};
