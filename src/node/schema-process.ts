/** Entry point of the process that parses, compares and decodes schemas for the admin server. */
import { enforceLimits, saveCompiled } from '../../runtime/processes/limits.ts';
import { type JobRequest, performJob } from '../schemas/jobs.ts';

enforceLimits();
process.on('message', async (request: JobRequest) => process.send?.(await performJob(request), saveCompiled));
process.send?.({});
