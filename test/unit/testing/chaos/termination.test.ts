/** A program gets one SIGTERM behind any wrapper. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ProcessGroup } from '../../../../src/testing/chaos/program/process-group.ts';
import { terminator } from '../../../../src/testing/chaos/program/termination.ts';
import { needs } from '../../../support/optional.ts';

const test = needs('posix');
const PROGRAM = `process.on('SIGTERM', () => { console.log('signal'); setTimeout(process.exit, 400); });
  setInterval(() => {}, 1000); console.log('ready');`;
const START = `const child = require('child_process').spawn(process.execPath, [__dirname + '/program.cjs'], { stdio: 'inherit' });
  child.on('exit', process.exit);`;
const FILES = {
  'program.cjs': PROGRAM,
  'forwards.cjs': `${START} process.on('SIGTERM', () => child.kill());`,
  'yarn.cjs': `${START} process.on('SIGTERM', () => { child.kill(); process.exit(); });`,
  'parent.cjs': `require('child_process').spawn('sleep', ['60'], { stdio: 'inherit' }); ${PROGRAM}`,
};

for (const [name, line] of [
  ['two shells', `sh -c '"$NODE" "$DIR/program.cjs"; true'; true`],
  ['a wrapper that forwards it', '"$NODE" "$DIR/forwards.cjs"; true'],
  ['a package manager that forwards it and ends', 'exec "$NODE" "$DIR/yarn.cjs"'],
  ['no wrapper, with a child of its own', 'exec "$NODE" "$DIR/parent.cjs"'],
] as const)
  test(`one SIGTERM arrives through ${name}`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
    for (const [file, text] of Object.entries(FILES)) writeFileSync(join(folder, file), text);
    const group = new ProcessGroup(line, { NODE: process.execPath, DIR: folder });
    let [output, timer] = ['', undefined as NodeJS.Timeout | undefined];
    t.teardown(() => {
      clearInterval(timer);
      rmSync(folder, { recursive: true });
    });
    group.stdout.on('data', (text) => {
      output += text;
      timer ??= setInterval(terminator(group.pid as number), 20);
    });
    await group.ended;
    t.is(output, 'ready\nsignal\n');
  });
