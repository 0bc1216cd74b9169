/**
 * A folder of format 1, which release 0.1.0 left after kill -9, keeps opening. A failure here means a breaking change:
 * fix the code instead of recording the folder again.
 */
import { rmSync } from 'node:fs';
import test from 'ava';
import { differences } from '../../support/compatibility/compare.ts';
import { readFixture, restoreFolder, startOnRecordedFolder } from '../../support/compatibility/fixtures.ts';
import { readStoredData } from '../../support/compatibility/stored-data.ts';
import { BIN, callboard } from '../../support/node.ts';

test('records, groups, transactions and configs are recovered from the data folder', async (t) => {
  const node = await startOnRecordedFolder(BIN);
  t.teardown(() => node.dispose());
  t.deepEqual(differences(readFixture('stored-data'), await readStoredData(node.kafkaPort)), []);
});

test('log verify and log dump read the data folder', async (t) => {
  const folder = restoreFolder();
  t.teardown(() => rmSync(folder, { recursive: true }));
  t.like(await callboard(['log', 'verify', folder]), { code: 0 });
  const { code, stdout } = await callboard(['log', 'dump', folder, '--entries', '--records', '--journal', '--json']);
  t.is(code, 0);
  t.regex(stdout, /"row":"record"/);
});

test('the comparison allows additions and reports removals and changes', (t) => {
  const recorded = { parts: [{ end: 1 }] };
  t.deepEqual(differences(recorded, { parts: [{ end: 1, added: 2 }] }), []);
  for (const parts of [[{ renamed: 1 }], [{ end: 2 }], [], null]) t.is(differences(recorded, { parts }).length, 1);
});
