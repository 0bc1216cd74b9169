/**
 * Data and programs from release 0.1.0 keep working. The node runs on a folder that the release left after kill -9.
 * A failure here means a breaking change: fix the code instead of recording the fixtures again.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { settingDescriptions } from '../../../src/settings/settings.ts';
import { differences, missingNames, toJson } from '../../support/compatibility/compare.ts';
import { readFixture, startOnRecordedFolder } from '../../support/compatibility/fixtures.ts';
import { decodeFrame, type Exchange, exchangeFrames } from '../../support/compatibility/native-frames.ts';
import { cliNames, exportedNames, httpNames, settingNames } from '../../support/compatibility/public-names.ts';
import { readStoredData } from '../../support/compatibility/stored-data.ts';
import { BIN, type TestNode } from '../../support/node.ts';

/** Response fields that depend on the clock, the machine, the software version, default limits or wording. */
const VOLATILE = [
  'createdAt',
  'startedAt',
  'seconds',
  'folder',
  'direct',
  'freeBytes',
  'totalBytes',
  'software',
  'version',
  'producerId',
  'incarnation',
  'frameBytes',
  'fetchBytes',
  'message',
  'hint',
];

let node: TestNode;
test.before(async () => {
  node = await startOnRecordedFolder(BIN);
});
test.after.always(() => node?.dispose());

test.serial('the folder is raised to format 2, which the release refuses', (t) => {
  t.is(JSON.parse(readFileSync(join(node.data, 'node.json'), 'utf8')).format, 2);
});

// The serial tests run in the order of the recording, because each changes the node's state.
test.serial('records, groups, transactions and configs are recovered from the data folder', async (t) => {
  t.deepEqual(differences(readFixture('stored-data'), await readStoredData(node.kafkaPort)), []);
});

test.serial('recorded native requests get the recorded responses', async (t) => {
  const exchanges = readFixture<Exchange[]>('native-frames');
  const responses = await exchangeFrames(
    node.port,
    exchanges.map(({ request }) => request),
  );
  const decoded = (frame = '') => toJson(decodeFrame(frame), VOLATILE);
  t.deepEqual(
    exchanges.flatMap(({ call, response }, index) => differences(decoded(response), decoded(responses[index]), call)),
    [],
  );
});

test.serial('CLI commands keep their flags, exit codes and JSON keys', async (t) => {
  t.deepEqual(missingNames(readFixture('cli'), await cliNames(BIN, node)), []);
});

test.serial('metrics keep their names, types and labels, and health responses their keys', async (t) => {
  t.deepEqual(missingNames(readFixture('http'), await httpNames(node)), []);
});

test('exports and settings keep their names', async (t) => {
  const actual = {
    callboard: await exportedNames(join(import.meta.dirname, '../../../src/client/index.ts')),
    'callboard/node': await exportedNames(join(import.meta.dirname, '../../../src/node.ts')),
    settings: settingNames(settingDescriptions),
  };
  t.deepEqual(missingNames(readFixture('api'), actual), []);
});

test('the comparison allows additions and reports removals and changes', (t) => {
  const recorded = { parts: [{ end: 1 }] };
  t.deepEqual(differences(recorded, { parts: [{ end: 1, added: 2 }] }), []);
  for (const parts of [[{ renamed: 1 }], [{ end: 2 }], [], null]) t.is(differences(recorded, { parts }).length, 1);
  t.deepEqual(missingNames({ api: ['kept', 'removed'] }, { api: ['kept', 'added'] }), ['api: removed']);
});
