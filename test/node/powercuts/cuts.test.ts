/**
 * Simulated power cuts. A real node runs a mixed load on a disk that records every change and sync. For random points
 * in that trace, the test builds a folder with all synced data and a random subset of the other 512-byte sectors. A
 * node started on it must have everything acknowledged. With syncs disabled, the check must fail.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { parsePackName } from '../../../src/core/log/format/paths.ts';
import { STARTED_FORMAT } from '../../../src/model/features.ts';
import { sized } from '../../support/long.ts';
import {
  checkWithRetries,
  cutAt,
  momentsOf,
  recording,
  resident,
  SEED,
  testSkippedSyncs,
} from '../../support/powercuts/cuts.ts';

/** `test:long -- powercuts` uses ten processes, because hundreds of nodes in one fragment its memory beyond one node's bound. */
const CUTS = sized(6, 50);

test.serial(`nothing acknowledged is lost in ${CUTS} power cuts`, async (t) => {
  let acked = 0;
  await cutAt(momentsOf(CUTS), {}, async (build, moment, index) => {
    const verdict = await checkWithRetries(build, moment, 1 + (index % 2));
    acked += verdict.acked;
    t.deepEqual(verdict.wrong, [], `cut ${moment} of ${recording.trace.now}, seed ${SEED}`);
  });
  t.true(acked > 0, 'some records were acknowledged');
  t.is(JSON.parse(readFileSync(join(recording.folder, 'recorded', 'node.json'), 'utf8')).format, STARTED_FORMAT);
  const changes = recording.trace.events.flatMap((event) => (event.type === 'begun' ? event.changes : []));
  t.true(
    changes.some((change) => change.type === 'names' && change.names.some(([name]) => parsePackName(name))),
    'the node has written a pack',
  );
  t.log(`${CUTS} cuts in ${recording.trace.now} disk events; ${acked} acknowledged records checked`);
});

testSkippedSyncs('files', (kind) => kind === 'file');
testSkippedSyncs('the journal', (kind, path) => kind === 'file' && path.startsWith('journal/'));
testSkippedSyncs('folders', (kind) => kind === 'folder');

test.serial('resident memory stayed below the setting all the time', (t) => resident.judge(t));
