/** Runs each file that uses test/support/seeds.ts again, with fresh seeds. A test's title is the command that repeats it. */
import { spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { testFiles } from '../../bin/tools/stages.ts';
import { AVA } from '../../bin/tools/tasks.ts';

const offset = process.env.TEST_SEED_OFFSET ?? String(randomInt(2 ** 30));
const usesSeeds = (file: string): boolean => /^import .*\/support\/seeds\.ts';$/m.test(readFileSync(file, 'utf8'));

for (const file of testFiles().filter(usesSeeds).sort())
  test.serial(`TEST_SEED_OFFSET=${offset} npx ava ${file}`, async (t) => {
    // A file of synchronous tests reports nothing until its last one has ended.
    const args = [AVA, file, '--timeout=20m'];
    const child = spawn(process.execPath, args, { env: { ...process.env, TEST_SEED_OFFSET: offset } });
    const [output, errors, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
    t.is(code, 0, output + errors);
  });
