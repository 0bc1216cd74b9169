/** A process whose worker exits immediately after logging. */
import { Worker } from 'node:worker_threads';

new Worker(new URL('./logger-thread.ts', import.meta.url)).on('exit', (code) => process.exit(code));
