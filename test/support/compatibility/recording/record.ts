/**
 * Records the compatibility fixtures by running a checkout of release 0.1.0 (commit 2379dfb):
 * `node test/support/compatibility/recording/record.ts CHECKOUT && npm run fix`. Module paths below are that commit's.
 */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { TestNode } from '../../node.ts';
import { toJson } from '../compare.ts';
import { archiveFolder, NODE_FLAGS, startOnRecordedFolder, writeFixture } from '../fixtures.ts';
import { readStoredData } from '../stored-data.ts';
import { populate } from './populate.ts';
import { CATALOG_RECORDS, GROUP_RECORDS, TRANSACTION_RECORDS } from './samples.ts';

const checkout = process.argv[2];
if (checkout === undefined) throw new Error('usage: record.ts CHECKOUT');
const load = (path: string) => import(pathToFileURL(resolve(checkout, path)).href);
const bin = resolve(checkout, 'bin/callboard.js');
const { codec } = await load('test/support/actors/state-world.ts');
const { packSteps, packSnapshot } = await load('actors/state/record.ts');

for (const [name, Machine, records] of [
  ['catalog', (await load('src/catalog/catalog.ts')).Catalog, CATALOG_RECORDS],
  ['group', (await load('src/group/groups.ts')).Groups, GROUP_RECORDS],
  ['transaction', (await load('src/transaction/transactions.ts')).Transactions, TRANSACTION_RECORDS],
] as const) {
  const machine = new Machine();
  const steps = records.map((record) => {
    machine.apply(record);
    return { type: record.type, batch: packSteps([[record]], codec, 0)[0].bytes, state: [...machine.snapshot()] };
  });
  // The last record of each list is a deletion. End with a snapshot that restores the state before it.
  const state = steps.at(-2)?.state;
  writeFixture(
    `${name}-records`,
    toJson([...steps, { type: 'snapshot', batch: packSnapshot(state, codec, 0)[0].bytes, state }]),
  );
}

const original = await TestNode.start({ bin, flags: NODE_FLAGS });
try {
  await populate(original);
  await original.kill();
  archiveFolder(original.data);
} finally {
  await original.dispose();
}

const node = await startOnRecordedFolder(bin);
try {
  writeFixture('stored-data', await readStoredData(node.kafkaPort));
} finally {
  await node.dispose();
}
