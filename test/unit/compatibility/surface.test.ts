/** The exports, commands, routes, settings and metrics of the last release remain, with their defaults. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { currentSurface } from '../../../bin/tools/surface/collect.ts';
import { BREAK_HINT, readRelease, recordRelease } from '../../../bin/tools/surface/record.ts';
import { breakingChanges, documentedDefault, type Surface } from '../../../bin/tools/surface/surface.ts';
import { VERSION } from '../../../src/version.ts';

test('the public surface has no breaking change since the last release', async (t) => {
  t.deepEqual(breakingChanges(readRelease().surface, await currentSurface()), [], BREAK_HINT);
});

test("the recorded surface is that of the package's version", (t) => {
  t.is(readRelease().version, VERSION, 'Record the new release with "npm run generate -- surface".');
});

const pub = { topic: ['required'], '--acks': ['-a', 'default all'], '--key': [] };

test('additions and dropped requirements are compatible', (t) => {
  const current = { pub: { ...pub, topic: [], '--key': ['-k'], '--new': ['default 1'] }, sub: { topic: ['required'] } };
  t.deepEqual(breakingChanges({ pub }, current), []);
});

test('each removal, changed default and new requirement is named', (t) => {
  const recorded: Surface = { pub, sub: {}, Id: { toString: [] } };
  const current = { pub: { '--acks': ['default none'], '--key': ['required'], '--new': ['required'] }, Id: {} };
  t.deepEqual(breakingChanges(recorded, current), [
    'pub: topic was removed',
    'pub: --acks lost "-a"',
    'pub: --acks changed from "default all" to "default none"',
    'pub: --key is now required',
    'pub: --new is now required',
    'sub was removed',
    'Id: toString was removed',
  ]);
});

test('a documented default is read without the rest of its description', (t) => {
  for (const [description, value] of [
    ['how long an id counts (default: 5min); see --dedup-id', '5min'],
    ['The limit; default 1.5\nMiB. At the limit, `send` waits.', '1.5 MiB'],
    ['The selector; default `sticky`, which fills one batch at a time.', 'sticky'],
    ['1 to 9. Default: 30,000.', '30,000'],
    ['Defaults to all partitions.', 'all partitions'],
    ['From 0, the default, to 255.', '0'],
    ['The time zone; UTC by default.', 'UTC'],
  ] as const)
    t.is(documentedDefault(description), `default ${value}`);
  t.is(documentedDefault('Replaces the default partitioning.'), undefined);
});

test('a release is recorded only if it breaks nothing', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-surface-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'released.json');
  const first = { version: '1.0.0', surface: { pub } };
  writeFileSync(file, JSON.stringify(first));
  t.deepEqual(recordRelease({ version: '1.1.0', surface: {} }, file), ['pub was removed']);
  t.deepEqual(readRelease(file), first);
  const second = { version: '1.1.0', surface: { pub, sub: {} } };
  t.deepEqual(recordRelease(second, file), []);
  t.deepEqual(readRelease(file), second);
});
