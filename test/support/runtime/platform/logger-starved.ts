/** A process that logs once without free file descriptors, and again after freeing them. */
import { closeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { createLogger } from '../../../../runtime/platform/logger.ts';
import { takeDescriptors } from '../descriptors.ts';

const log = createLogger({ level: 'info', format: 'json', fields: { shard: 1 } });
const taken = takeDescriptors();
await sleep(1_200);
log.error({ error: new Error('short') }, 'starved');
for (const descriptor of taken) closeSync(descriptor);
log.info({}, 'well again');
