/** The generated pages of docs/reference/api/ match the types. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../support/source.ts';

test('the API reference is up to date, and TypeDoc has no warnings', async (t) => {
  const generator = join(root, 'bin/tools/api-reference/generate.ts');
  t.deepEqual(await promisify(execFile)(process.execPath, [generator, '--check']), { stdout: '', stderr: '' });
});
