/** The committed response schemas match the handlers. http-rights.test.ts checks real responses against them. */
import test from 'ava';
import { responseSchemas } from '../../../bin/tools/response-schemas.ts';
import { readResponses } from '../../../src/admin/openapi.ts';

test('responses.json is up to date', async (t) => {
  t.deepEqual(await readResponses(), responseSchemas(), 'run "npm run generate -- api"');
});
