/** Evaluates cron expressions for the scheduler. The library loads on first use. */
import { createRequire } from 'node:module';
import type { Cron } from 'croner';
import { quoteShort } from '../../src/base/text.ts';
import { failed, fault, ok } from '../../src/model/faults.ts';
import type { CompileCron } from '../../src/model/queues/repeat.ts';

/** A parsed expression takes 80 KB, so only those used last are kept. */
const PARSED_MAX = 16;
const parsed = new Map<string, Cron>();

function parse(cron: string, timezone: string): Cron {
  const key = `${timezone} ${cron}`;
  const pattern = parsed.get(key) ?? new (library().Cron)(cron, { timezone });
  parsed.delete(key);
  if (parsed.set(key, pattern).size > PARSED_MAX) parsed.delete(parsed.keys().next().value as string);
  return pattern;
}

const library = (): typeof import('croner') => createRequire(import.meta.url)('croner');

export const compileCron: CompileCron = (cron, timezone) => {
  try {
    new Intl.DateTimeFormat('en', { timeZone: timezone });
  } catch {
    return failed('INVALID_REQUEST', `timeZone is ${quoteShort(timezone)}; expected a name such as Europe/Berlin`);
  }
  try {
    // The library would take this for a single date.
    if (cron.includes(':')) throw new Error('a field contains a colon');
    parse(cron, timezone);
    return ok((after) => parse(cron, timezone).nextRun(new Date(after))?.getTime() ?? null);
  } catch (error) {
    const reason = (error as Error).message.replace(/^CronPattern: /, '');
    const message = `cron ${quoteShort(cron)} is not an expression such as "0 9 * * MON-FRI": ${reason}`;
    const hint = 'See docs/guides/delayed-messages.md#repeating-messages.';
    return { ok: false, fault: { ...fault('INVALID_REQUEST', message), hint } };
  }
};
