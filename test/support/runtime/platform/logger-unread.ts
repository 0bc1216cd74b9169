/** A process that logs more than a pipe can hold. Using `process.stderr` first makes the pipe non-blocking. */
import { createLogger } from '../../../../runtime/platform/logger.ts';

process.stderr.write('');
const log = createLogger({ level: 'info', format: 'json' });
for (let line = 0; line < 3_000; line += 1) log.info({ line, text: 'x'.repeat(1_000) }, 'unread');
process.exit(7);
