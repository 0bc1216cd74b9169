/** Entry point of the process that parses, compares and decodes schemas for the admin server. */
import { enforceLimits, saveCompiled } from '../../runtime/processes/limits.ts';
import { performCall, type SchemaCall } from '../schemas/functions.ts';

enforceLimits();
process.on('message', async (request: SchemaCall) => process.send?.(await performCall(request), saveCompiled));
process.send?.({});
